/**
 * Upgrades the init volume of a new branch (branches/create/set-up.ts), which no client can reach. Its users' relations stay
 * shared with the parent, so time and space depend on the catalogs alone.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { confEntries } from '../../compute/files/named-files.js';
import { giveTo, postgresOf } from '../../postgres/install.js';
import { inventoryOf } from '../../postgres/inventory.js';
import { isProgram } from '../../postgres/machine.js';
import { readSettings } from '../../compute/settings/check.js';
import { trySettings } from '../../compute/settings/trial.js';
import type { NewRecord } from '../../engine/control/append.js';
import { parseControlFile, type ControlState } from '../../engine/control/index.js';
import { storedUnlogged, unloggedFile } from '../../engine/copies/unlogged-file.js';
import { decodeSlots, SLOTS_FILE } from '../../engine/control/slots.js';
import { fileMessageRecord } from '../../engine/copies/inherited.js';
import { DbError } from '../../base/errors.js';
import { parseLsn } from '../../engine/lsn.js';
import { majorOf, requestedMajor } from '../../engine/majors.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import { loadFileSecret } from '../../net/security/secret.js';
import { readCopy } from '../branches/copy-notice.js';
import { rollBackPrepared } from '../branches/init-sql/run.js';
import { withPrivateServer } from '../branches/private-server.js';
import type { CreatedBranch } from '../branches/create/create.js';
import { inheritUnlogged } from '../branches/create/inherit-unlogged.js';
import type { VolumeUpgrade } from '../branches/create/set-up.js';
import { whileWritten } from '../computes/own-writer.js';
import { templateFor } from '../create/templates.js';
import type { Operation } from '../operation/operation.js';
import { Cluster } from '../records/cluster.js';
import { withNodes } from '../connections/node-clients.js';
import { catalogRecords } from './catalog-records.js';
import { cautionText, type UpgradeCaution } from './cautions.js';
import { changeMajor } from './change-major.js';
import { computeSettings, refusedSettings } from './compute-settings.js';
import { askOtherHosts } from './hosts.js';
import { addLeftOut } from './left-out.js';
import {
  assertNoObstacles,
  changedCollations,
  collationCautions,
  icuLocales,
  installObstacles,
  nameObstacles,
  sessionObstacles,
  stateObstacles,
} from './obstacles.js';
import { makeDataDirs, newDir, oldDir, runPgUpgrade, type Version, type Workspace } from './pg-upgrade.js';
import { surveyOf } from './survey.js';

/** `root` is the cluster's directory. */
export interface VolumeUpgradeOptions extends Operation {
  readonly postgresMajor: number;
  /** The programs of that version, for this cluster from now on. Default: those named before, or the first that are found. */
  readonly pgBindir?: string | undefined;
  /** A rehearsal checks all that main needs. The upgrade of main follows one, and checks only what clients can change. */
  readonly purpose: 'branch' | 'rehearsal' | 'main';
  readonly ignoresCollations?: boolean | undefined;
  /** Each caution that is not in this list is added to it, and is a warning. */
  readonly cautions?: UpgradeCaution[];
}

const CLIENT = 'upgrade';
/** The server of an interrupted pg_upgrade may still be writing. */
const REMOVAL_RETRIES = 5;
/** The default limit of replication origins. */
const DEFAULT_ORIGINS = 10;

/** Finds the programs, or fetches them. Throws USAGE_PG_VERSION, and as findPostgres(). */
export async function volumeUpgrade(options: VolumeUpgradeOptions): Promise<VolumeUpgrade> {
  const { root: home, pgBindir, progress } = options;
  const major = requestedMajor(options.postgresMajor);
  const { postgresMajor } = major;
  const { runAs, pgBindirs } = Cluster.use(home, ({ manifest }) => manifest.volume);
  const bindir = pgBindir === undefined ? (pgBindirs?.[postgresMajor] ?? null) : path.resolve(pgBindir);
  const install = await postgresOf({ postgresMajor, pgBindir: bindir, runAs }, { progress });
  if (pgBindir !== undefined) Cluster.use(home, ({ manifest }) => manifest.cluster.setBindir(major, bindir));
  return {
    postgresMajor,
    run: (init, signal) => upgradeVolume(init, { ...major, install }, options, signal),
  };
}

async function upgradeVolume(
  init: CreatedBranch,
  to: Version,
  options: VolumeUpgradeOptions,
  signal: AbortSignal,
): Promise<void> {
  const { root } = init;
  const { parentId, lsn } = init.branch;
  const { purpose, cautions = [], timeoutMs, progress, warn } = options;
  const { volume, computes } = Cluster.read(root);
  const from = { ...majorOf(volume), install: await postgresOf(volume, { progress }) };
  const { state, files } = await withNodes(root, CLIENT, (nodes) => readCopy(nodes, parseLsn(lsn)));
  if (purpose === 'main') await inheritUnlogged(init, timeoutMs);
  progress('reading the catalogs');
  const survey = await withPrivateServer({ root, timeoutMs, signal }, async (server) => {
    if (purpose === 'branch') await rollBackPrepared(server);
    return surveyOf(server, from, to);
  });
  // In the branch's directory, so that it is removed with the branch if this process is killed.
  const dir = path.join(computes[0]!.dir, 'upgrade');
  await fs.mkdir(dir, { mode: 0o700 });
  await giveTo(to.install, dir);
  const space: Workspace = { dir, socketDir: volume.socketDir, from, to, survey, signal };
  try {
    await makeDataDirs(space, root, state.segmentSize);
    const slots = decodeSlots(files.find(({ name }) => name === SLOTS_FILE)?.content, parentId);
    const persistent = slots.flatMap(({ name, isPersistent }) => (isPersistent ? name : []));
    const programs = purpose === 'main' ? null : await checkPrograms(space, options);
    const obstacles = [
      ...(purpose === 'branch' ? [] : stateObstacles(survey, persistent)),
      ...nameObstacles(survey),
      ...sessionObstacles(survey, to),
      ...(programs?.obstacles ?? []),
      ...(await settingObstacles(space, options)),
    ];
    assertNoObstacles(obstacles, to.postgresMajor);
    progress(`running pg_upgrade ${to.install.version}`);
    const unicode = await runPgUpgrade(space);
    await addLeftOut(survey.leftOut, to, newDir(space), signal);
    progress('storing the new catalogs');
    await store(root, volume.volumeId, space, timeoutMs);
    for (const caution of [...(programs?.cautions ?? []), ...survey.cautions, ...unicode]) {
      // The rehearsal has named most of them.
      if (cautions.some((one) => isDeepStrictEqual(one, caution))) continue;
      cautions.push(caution);
      warn(`warning: ${cautionText(caution)}`);
    }
  } finally {
    // On a full disk, this makes the room that is needed to remove the branch and to start main again.
    await fs.rm(dir, { recursive: true, force: true, maxRetries: REMOVAL_RETRIES });
  }
}

async function checkPrograms(
  { to, survey }: Workspace,
  options: VolumeUpgradeOptions,
): Promise<{ obstacles: string[]; cautions: UpgradeCaution[] }> {
  const { root: home, purpose, ignoresCollations, warn } = options;
  const locales = icuLocales(survey);
  const [own, others] = await Promise.all([
    inventoryOf(to.install, locales),
    purpose === 'branch' ? null : askOtherHosts(home, to.postgresMajor, locales, warn),
  ]);
  const missing = ['pg_upgrade', 'pg_dump', 'pg_dumpall', 'pg_restore', 'psql', 'vacuumdb']
    .filter((name) => !isProgram(path.join(to.install.bindir, name)))
    .map((name) => `there is no ${name} in ${to.install.bindir}: install PostgreSQL's client programs`);
  const obstacles = [...missing, ...(others?.obstacles ?? [])];
  const inventories = new Map([['on this host', own], ...(others?.inventories ?? [])]);
  for (const [where, inventory] of inventories) {
    obstacles.push(...installObstacles(survey, inventory, where));
    for (const change of changedCollations(survey, inventory, where))
      if (purpose === 'branch' || ignoresCollations) warn(`warning: ${change}`);
      else
        obstacles.push(
          `${change}: use programs with the same ICU, or give --ignore-collations and REINDEX afterwards`,
        );
  }
  return { obstacles, cautions: collationCautions(survey, [...inventories.values()]) };
}

/** Tries the volume's settings, and then those of each of main's computes on top of them. */
async function settingObstacles(
  space: Workspace,
  { root: home, purpose }: VolumeUpgradeOptions,
): Promise<string[]> {
  const { install } = space.to;
  const failureWith = async (settings: Record<string, string>): Promise<string | undefined> => {
    const { config, named } = await readSettings(oldDir(space), settings);
    const files = [...config, ...named.files];
    const { failure } = await trySettings({ install, dataDir: newDir(space), settings, files, beside: true });
    return failure?.replaceAll(`${newDir(space)}/`, '');
  };
  const ofVolume = await failureWith({});
  const obstacles = ofVolume ? [`PostgreSQL ${install.version} refuses the settings: ${ofVolume}`] : [];
  for (const [name, settings] of purpose === 'rehearsal' ? computeSettings(home) : []) {
    const failure = await failureWith(settings);
    if (failure && failure !== ofVolume) obstacles.push(refusedSettings(install.version, name, failure));
  }
  return obstacles;
}

async function store(root: string, volumeId: string, space: Workspace, timeoutMs: number): Promise<void> {
  const control = parseControlFile(await fs.readFile(path.join(newDir(space), 'global', 'pg_control')));
  await withNodes(root, CLIENT, (nodes) =>
    whileWritten(root, timeoutMs, async (epoch) => {
      if (!epoch) throw new DbError('CLUSTER_BUSY', `a server was started in "${root}" during the upgrade`);
      const { state, point } = epoch;
      const manifest = await nodes.askOne((node) => node.manifest({ lsn: point.lsn }));
      const secret = loadFileSecret(nodes.layout.secret);
      const unlogged = storedUnlogged(manifest.files, volumeId, state);
      async function* records(now: ControlState): AsyncGenerator<NewRecord> {
        yield* catalogRecords(space, { state, manifest }, control);
        const settings = await withNewSettings(manifest.files, space);
        if (settings) yield fileMessageRecord(secret, settings);
        if (unlogged)
          yield fileMessageRecord(secret, unloggedFile({ ...unlogged, nextXid: now.checkpoint.nextXid }));
      }
      await changeMajor(epoch, records, control, { timeoutMs, signal: space.signal });
    }),
  );
}

/**
 * Adds to postgresql.conf the lines of our template that the old version did not know, if it has the template, and the
 * limit of replication origins, if another setting has become that. Removes the template's lines that the new version
 * does not know; a user's own were obstacles. Null: nothing changes.
 */
async function withNewSettings(
  files: DataDirFrame['files'],
  { from, to, survey }: Workspace,
): Promise<DataDirFrame['files'][number] | null> {
  const name = 'postgresql.conf';
  const content = files.find((file) => file.name === name)?.content;
  if (!content) return null;
  const text = content.toString('latin1');
  const entries = confEntries(text);
  const own = entries.map((entry) => entry.name);
  const removed = entries.flatMap((entry) => (to.unknownSettings.includes(entry.name) ? entry.index : []));
  const template = content.includes('\n# OPENAURORA\n') ? await templateFor(to, name) : '';
  const lines = template.split('\n');
  const added = confEntries(template)
    .filter((entry) => from.unknownSettings.includes(entry.name) && !own.includes(entry.name))
    .map(({ index }) => `\n${lines[index]}`);
  const { originsMax } = survey.leftOut;
  if (from.originsSetting !== to.originsSetting && originsMax > DEFAULT_ORIGINS)
    added.push(`\n${to.originsSetting} = ${originsMax}`);
  if (added.length + removed.length === 0) return null;
  const kept = text.split('\n').filter((_, index) => !removed.includes(index));
  return { name, content: Buffer.from(`${kept.join('\n')}${added.join('')}\n`, 'latin1') };
}
