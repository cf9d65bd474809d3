/**
 * Upgrades the init volume of a new branch (branches/set-up.ts), which no client can reach. Its users' relations stay
 * shared with the parent, so time and space depend on the catalogs alone.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { confEntries } from '../../compute/files/named-files.js';
import { giveTo, postgresOf } from '../../compute/postgres/install.js';
import { inventoryOf } from '../../compute/postgres/inventory.js';
import { isProgram } from '../../compute/postgres/machine.js';
import { readSettings } from '../../compute/settings/check.js';
import { trySettings } from '../../compute/settings/trial.js';
import type { NewRecord } from '../../engine/control/append.js';
import { parseControlFile } from '../../engine/control/index.js';
import { decodeSlots, SLOTS_FILE } from '../../engine/control/slots.js';
import { fileMessageRecord } from '../../engine/copies/inherited.js';
import { DbError } from '../../engine/errors.js';
import { parseLsn } from '../../engine/lsn.js';
import { majorOf, requestedMajor } from '../../engine/majors.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import { loadFileSecret } from '../../net/secret.js';
import { readCopy } from '../branches/copy-notice.js';
import { rollBackPrepared } from '../branches/init-sql/run.js';
import { withPrivateServer } from '../branches/private-server.js';
import type { VolumeUpgrade } from '../branches/set-up.js';
import { whileWritten } from '../computes/own-writer.js';
import { templateFor } from '../create/templates.js';
import { Cluster } from '../directory/cluster.js';
import { withNodes } from '../status/node-clients.js';
import { catalogRecords } from './catalog-records.js';
import { changeMajor } from './change-major.js';
import { askOtherHosts } from './hosts.js';
import {
  assertNoObstacles,
  changedCollations,
  icuLocales,
  installObstacles,
  stateObstacles,
} from './obstacles.js';
import { makeDataDirs, newDir, oldDir, runPgUpgrade, type Version, type Workspace } from './pg-upgrade.js';
import { surveyOf } from './survey.js';

export interface VolumeUpgradeOptions {
  /** The cluster's directory. */
  readonly home: string;
  readonly postgresMajor: number;
  /** The programs of that version, for this cluster from now on. Default: those named before, or the first that are found. */
  readonly pgBindir?: string | undefined;
  /** A rehearsal checks all that main needs. The upgrade of main follows one, and checks only what clients can change. */
  readonly purpose: 'branch' | 'rehearsal' | 'main';
  readonly ignoresCollations?: boolean | undefined;
  readonly timeoutMs: number;
  readonly progress: (line: string) => void;
  readonly warn: (line: string) => void;
}

const CLIENT = 'upgrade';

/** Finds the programs, or fetches them. Throws USAGE_PG_VERSION, and as findPostgres(). */
export async function volumeUpgrade(options: VolumeUpgradeOptions): Promise<VolumeUpgrade> {
  const { home, pgBindir, progress } = options;
  const major = requestedMajor(options.postgresMajor);
  const { postgresMajor } = major;
  const { runAs, pgBindirs } = Cluster.use(home, ({ manifest }) => manifest.volume);
  const bindir = pgBindir === undefined ? (pgBindirs?.[postgresMajor] ?? null) : path.resolve(pgBindir);
  const install = await postgresOf({ postgresMajor, pgBindir: bindir, runAs }, { progress });
  if (pgBindir !== undefined) Cluster.use(home, ({ manifest }) => manifest.cluster.setBindir(major, bindir));
  return {
    postgresMajor,
    run: ({ root, branch }, signal) =>
      upgradeVolume(
        { root, parentId: branch.parentId, lsn: branch.lsn },
        { ...major, install },
        options,
        signal,
      ),
  };
}

async function upgradeVolume(
  { root, parentId, lsn }: { root: string; parentId: string; lsn: string },
  to: Version,
  options: VolumeUpgradeOptions,
  signal: AbortSignal,
): Promise<void> {
  const { purpose, timeoutMs, progress, warn } = options;
  const { volume, computes } = Cluster.use(root, ({ manifest: { volume, computes } }) => ({
    volume,
    computes,
  }));
  const from = { ...majorOf(volume), install: await postgresOf(volume, { progress }) };
  const { state, files } = await withNodes(root, CLIENT, (nodes) => readCopy(nodes, parseLsn(lsn)));
  progress('reading the catalogs');
  const survey = await withPrivateServer(root, { timeoutMs, signal }, async (server) => {
    if (purpose === 'branch') await rollBackPrepared(server);
    return surveyOf(server);
  });
  // In the branch's directory, so that it is removed with the branch if this process is killed.
  const dir = path.join(computes[0]!.dir, 'upgrade');
  await fs.mkdir(dir, { mode: 0o700 });
  await giveTo(to.install, dir);
  const space: Workspace = { dir, socketDir: volume.socketDir, from, to, survey, signal };
  await makeDataDirs(space, root, state.segmentSize);

  const slots = decodeSlots(files.find(({ name }) => name === SLOTS_FILE)?.content, parentId);
  const obstacles = [
    ...(purpose === 'branch'
      ? []
      : stateObstacles(
          survey,
          slots.flatMap(({ name, isPersistent }) => (isPersistent ? name : [])),
        )),
    ...(purpose === 'main' ? [] : await programObstacles(space, options)),
    ...(await settingObstacles(space)),
  ];
  assertNoObstacles(obstacles, to.postgresMajor);
  progress(`running pg_upgrade ${to.install.version}`);
  const warnings = await runPgUpgrade(space);
  if (purpose !== 'main') warnings.forEach((line) => warn(line));
  progress('storing the new catalogs');
  await store(root, space, timeoutMs);
  await fs.rm(dir, { recursive: true, force: true });
}

async function programObstacles({ to, survey }: Workspace, options: VolumeUpgradeOptions): Promise<string[]> {
  const { home, purpose, ignoresCollations, warn } = options;
  const locales = icuLocales(survey);
  const [own, others] = await Promise.all([
    inventoryOf(to.install, locales),
    purpose === 'branch' ? null : askOtherHosts(home, to.postgresMajor, locales, warn),
  ]);
  const missing = ['pg_upgrade', 'pg_dump', 'pg_dumpall', 'pg_restore', 'psql', 'vacuumdb']
    .filter((name) => !isProgram(path.join(to.install.bindir, name)))
    .map((name) => `there is no ${name} in ${to.install.bindir}: install PostgreSQL's client programs`);
  const obstacles = [...missing, ...(others?.obstacles ?? [])];
  for (const [where, inventory] of [['on this host', own] as const, ...(others?.inventories ?? [])]) {
    obstacles.push(...installObstacles(survey, inventory, where));
    for (const change of changedCollations(survey, inventory, where))
      if (purpose === 'branch' || ignoresCollations)
        warn(`warning: ${change}: REINDEX the indexes that use it`);
      else
        obstacles.push(
          `${change}: use programs with the same ICU, or give --ignore-collations and REINDEX afterwards`,
        );
  }
  return obstacles;
}

async function settingObstacles(space: Workspace): Promise<string[]> {
  const { config, named } = await readSettings(oldDir(space), {});
  const files = [...config, ...named.files];
  const { failure } = await trySettings({
    install: space.to.install,
    dataDir: newDir(space),
    settings: {},
    files,
    beside: true,
  });
  if (failure === null) return [];
  return [
    `PostgreSQL ${space.to.install.version} refuses the settings: ${failure.replaceAll(`${newDir(space)}/`, '')}`,
  ];
}

async function store(root: string, space: Workspace, timeoutMs: number): Promise<void> {
  const control = parseControlFile(await fs.readFile(path.join(newDir(space), 'global', 'pg_control')));
  await withNodes(root, CLIENT, (nodes) =>
    whileWritten(root, timeoutMs, async (epoch) => {
      if (!epoch) throw new DbError('CLUSTER_BUSY', `a server was started in "${root}" during the upgrade`);
      const { state, point } = epoch;
      const manifest = await nodes.askOne(
        (node) => node.manifest({ lsn: point.lsn }),
        () => true,
      );
      async function* records(): AsyncGenerator<NewRecord> {
        yield* catalogRecords(space, { state, manifest }, control);
        const settings = await withNewSettings(manifest.files, space);
        if (settings) yield fileMessageRecord(loadFileSecret(nodes.layout.secret), settings);
      }
      await changeMajor(epoch, records(), control, { timeoutMs, signal: space.signal });
    }),
  );
}

/** Adds to postgresql.conf the lines of our template that the old version did not know. Null: it does not have the template. */
async function withNewSettings(
  files: DataDirFrame['files'],
  { from, to }: Workspace,
): Promise<DataDirFrame['files'][number] | null> {
  const name = 'postgresql.conf';
  const content = files.find((file) => file.name === name)?.content;
  if (!content?.includes('\n# OPENAURORA\n')) return null;
  const own = confEntries(content.toString()).map((entry) => entry.name);
  const template = await templateFor(to, name);
  const lines = template.split('\n');
  const added = confEntries(template)
    .filter((entry) => from.unknownSettings.includes(entry.name) && !own.includes(entry.name))
    .map(({ index }) => `\n${lines[index]}`);
  return { name, content: Buffer.concat([content, Buffer.from(`${added.join('')}\n`)]) };
}
