/**
 * Runs PostgreSQL's pg_upgrade on a data directory that has a volume's catalogs, and empty files in place of its other
 * relations. With --link, a file that the new directory shares with the old one is a relation that stays as it is.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { ALTERED_FILE } from '../../compute/files/volume-files.js';
import { processOf, signalGroup, signalTo } from '../../base/daemon/signals.js';
import { runInitdb } from '../../postgres/initdb.js';
import { credentials, giveTo, type PgInstall } from '../../postgres/install.js';
import { readIfThere, unlessAbsent } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import type { Major } from '../../engine/majors.js';
import type { RelationFork } from '../../engine/pages/types.js';
import { relationPath } from '../../engine/wal/relation-path.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { serverEnvironment } from '../../base/daemon/environment.js';
import { postmasterOf } from '../../postgres/former.js';
import { exportCluster } from '../export/export.js';
import { cautionOf, type UpgradeCaution } from './cautions.js';
import type { Survey } from './survey.js';

export interface Version extends Major {
  readonly install: PgInstall;
}

export interface Workspace {
  /** An empty directory that PostgreSQL's account owns. */
  readonly dir: string;
  readonly socketDir: string;
  readonly from: Version;
  readonly to: Version;
  readonly survey: Survey;
  readonly signal: AbortSignal;
}

/** Both servers have the user's settings, for their extensions. These would get in the way, or take main's memory. */
const OVERRIDES = `
shared_buffers = 128MB
huge_pages = off
fsync = off
ssl = off
event_triggers = off
statement_timeout = 0
lock_timeout = 0
transaction_timeout = 0
idle_session_timeout = 0
idle_in_transaction_session_timeout = 0
default_transaction_read_only = off
`;
const JOBS_MAX = 4;
const REPORT_LINES = 20;

export const oldDir = ({ dir }: Pick<Workspace, 'dir'>): string => path.join(dir, 'old');
export const newDir = ({ dir }: Pick<Workspace, 'dir'>): string => path.join(dir, 'new');

/** Creates both data directories. `root` is that of a branch whose server is stopped. Throws EXPORT_*, CLUSTER_INITDB. */
export async function makeDataDirs(space: Workspace, root: string, segmentSize: number): Promise<void> {
  const { from, to, survey, signal } = space;
  const surveyed = new Set(survey.databases.map(({ oid }) => oid));
  // File numbers say nothing, since VACUUM FULL gives a catalog a new one.
  const catalogs = new Set(survey.databases.flatMap(({ catalogFiles }) => catalogFiles));
  const leavesEmpty = (fork: RelationFork): boolean =>
    surveyed.has(fork.dbOid) && !catalogs.has(relationPath(fork, ForkNumber.main, from));
  const ignore = (): void => undefined;
  const both = await Promise.allSettled([
    exportCluster({
      root,
      dataDir: oldDir(space),
      moment: null,
      checksums: false,
      forRecovery: false,
      leavesEmpty,
      stop: signal,
      onPages: ignore,
      warn: ignore,
    }),
    // pg_upgrade copies encoding and locale.
    runInitdb(to.install, newDir(space), [
      ...to.withoutChecksums,
      `--username=${survey.installUser}`,
      `--wal-segsize=${segmentSize / 2 ** 20}`,
      '--auth=trust',
      '--no-locale',
      '--no-sync',
    ]),
  ]);
  for (const result of both) if (result.status === 'rejected') throw result.reason;
}

/** Returns pg_upgrade's warnings. Throws UPGRADE_FAILED with its report, and the reason of the signal. */
export async function runPgUpgrade(space: Workspace): Promise<UpgradeCaution[]> {
  const { dir, socketDir, from, to, survey, signal } = space;
  await prepare(space);
  const args = [
    ...['--link', '--no-sync', '--retain', `--jobs=${Math.min(JOBS_MAX, os.availableParallelism())}`],
    ...[`--username=${survey.installUser}`, `--socketdir=${socketDir}`],
    ...[`--old-bindir=${from.install.bindir}`, `--new-bindir=${to.install.bindir}`],
    ...[`--old-datadir=${oldDir(space)}`, `--new-datadir=${newDir(space)}`],
  ];
  // With a file, not a pipe, it runs to its end and stops its servers if this process is killed.
  const output = path.join(dir, 'pg_upgrade.out');
  const file = await fs.open(output, 'w');
  try {
    signal.throwIfAborted();
    const child = spawn(path.join(to.install.bindir, 'pg_upgrade'), args, {
      ...credentials(to.install),
      cwd: dir,
      env: { ...serverEnvironment(), HOME: dir, LANGUAGE: 'C' },
      stdio: ['ignore', file.fd, file.fd],
      detached: true,
    });
    const leader = processOf(child.pid);
    const interrupt = (): void => signalGroup(leader, 'SIGTERM');
    signal.addEventListener('abort', interrupt);
    const [status] = await once(child, 'exit').finally(() => signal.removeEventListener('abort', interrupt));
    signal.throwIfAborted();
    const said = await fs.readFile(output, 'utf8');
    if (status !== 0) throw await failure(space, said);
    return await unicodeCautions(space);
  } finally {
    await file.close();
    for (const dataDir of [oldDir(space), newDir(space)]) endServer(dataDir);
  }
}

async function unicodeCautions(space: Workspace): Promise<UpgradeCaution[]> {
  const [, ...parts] = (await reportsOf(space, 'unicode_dependent_rels.txt')).split(/^In database: /m);
  return parts.flatMap((part) => {
    const [database, ...lines] = part.trimEnd().split('\n');
    return cautionOf('unicode', database!, lines.map((line) => line.replace(/^ +\(oid=\d+\) /, '')).sort());
  });
}

/** The text of the files that pg_upgrade has left, and whose names have this end. */
async function reportsOf(space: Workspace, suffix: string): Promise<string> {
  const reports = path.join(newDir(space), 'pg_upgrade_output.d');
  const names = await unlessAbsent(fs.readdir(reports, { recursive: true }), []);
  return names
    .flatMap((name) => (name.endsWith(suffix) ? (readIfThere(path.join(reports, name)) ?? []) : []))
    .join('\n');
}

async function prepare(space: Workspace): Promise<void> {
  const old = oldDir(space);
  // Only PostgreSQL's account can reach the sockets.
  await fs.writeFile(path.join(old, 'pg_hba.conf'), 'local all all trust\n');
  await fs.appendFile(path.join(old, ALTERED_FILE), OVERRIDES);
  const includes = ['postgresql.conf', ALTERED_FILE].map((name) => `include '../old/${name}'\n`);
  await fs.appendFile(path.join(newDir(space), 'postgresql.conf'), includes.join(''));
  // pg_upgrade cannot handle tablespaces that lie inside the data directory. Catalogs do not record where they are.
  for (const oid of await fs.readdir(path.join(old, 'pg_tblspc'))) {
    const [inside, outside] = [path.join(old, 'pg_tblspc', oid), path.join(space.dir, `tablespace-${oid}`)];
    await fs.rename(inside, outside);
    await fs.symlink(outside, inside);
  }
  await giveTo(space.from.install, path.join(old, ALTERED_FILE));
}

/** Its message points to files that are about to be removed, so their errors are quoted instead. */
async function failure(space: Workspace, said: string): Promise<DbError> {
  const linesOf = async (suffix: string): Promise<string[]> => (await reportsOf(space, suffix)).split('\n');
  const own = said.split('\n');
  const lines = [
    ...own
      .slice(own.findLastIndex((line) => / ok$/.test(line)) + 1)
      .filter((line) => !line.includes(space.dir)),
    ...(await linesOf('.txt')),
    ...(await linesOf('.log')).filter((line) => /\b(ERROR|FATAL): |^Command was: /.test(line)),
  ].filter(
    (line) =>
      line.trim() !== '' && !/^(Consult the last|the probable cause|Failure, exiting|\*failure\*)/.test(line),
  );
  const report = [...new Set(lines)]
    .slice(0, REPORT_LINES)
    .map((line) => `\n  ${line.replace(/ {2,}/g, ' ')}`);
  return new DbError('UPGRADE_FAILED', `pg_upgrade failed:${report.join('')}`, {
    hint: 'Nothing was changed. Remove the cause, and run the command again.',
  });
}

/** A pg_upgrade that was interrupted leaves its server running. */
function endServer(dataDir: string): void {
  signalTo(postmasterOf(path.join(dataDir, 'postmaster.pid')), 'SIGQUIT');
}
