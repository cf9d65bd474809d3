/** Starts a backup reader for a moment that the storage nodes no longer have. */
import path from 'node:path';
import { openStore } from '../../archive/stores/open.js';
import type { ComputeConfig, FromBackups } from '../../compute/config.js';
import { momentText } from '../../compute/run/moment.js';
import { assertNotRefused } from '../../compute/replication/refusal.js';
import { readIfThere } from '../../base/absent-files.js';
import { isDbError, reworded, type DbError } from '../../base/errors.js';
import { parseLsn } from '../../engine/lsn.js';
import { majorOf } from '../../engine/majors.js';
import { IN_BACKUPS, type Moment } from '../../engine/moment.js';
import { homeOf, nameOfRoot } from '../branches/registry/branch-directory.js';
import { startDaemon, type StartedDaemon } from '../daemons/daemon-process.js';
import { interrupted, signalOf, type Operation } from '../operation/operation.js';
import { clearUpReaders, forgetReader, newReaderName, readerDirectory } from '../records/backup-readers.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { findBackups, type BackupSource } from './backup-source.js';
import type { ReaderConfig, ReaderReady } from './reader-main.js';

/** The backups exist, but not of that moment. */
const OUT_OF_REACH = ['BACKUP_NONE', 'BACKUP_TOO_OLD', 'BACKUP_TOO_NEW', 'BACKUP_LOG_GONE'];

export interface ReaderOptions extends Operation {
  readonly expiresMs: number;
  /** Stops the reader before this process ends. */
  readonly done: AbortSignal;
}

/** What a point-in-time compute needs to read from a backup reader. */
export interface Reader {
  readonly config: Pick<
    ComputeConfig,
    'volumeId' | 'secretFile' | 'configuration' | 'tls' | 'postgresMajor' | 'pgBindir'
  >;
  /** The end of the restored volume's WAL. */
  readonly moment: Moment;
  readonly backups: FromBackups;
}

/**
 * `tooOld` is the storage nodes' refusal. The restore has no time limit besides the expiry, because it takes as long as
 * there is WAL to replay. Throws MOMENT_TOO_OLD if the backups lack the moment too, INTERRUPTED, and BACKUP_* if they
 * cannot be read.
 */
export async function startReader(moment: Moment, tooOld: DbError, options: ReaderOptions): Promise<Reader> {
  const { root, warn } = options;
  const source = await findBackups(root, moment).catch((err: unknown) => {
    throw explained(err, tooOld);
  });
  if (!source)
    throw reworded(tooOld, `${tooOld.message}, and there are no backups of that moment`, {
      hint:
        tooOld.hint && tooOld.hint !== IN_BACKUPS
          ? tooOld.hint
          : 'To reach further back in future, see: aurora backup configure --help',
    });
  const { url } = openStore(source.place);
  const whose = source.branch === null ? `volume ${source.volume.volumeId}` : `branch "${source.branch}"`;
  const of = source.branch === nameOfRoot(root) ? '' : ` of ${whose}`;
  warn(`that moment is before the history window; reading the backups${of} in ${url}`);

  const layout = clusterLayout(root);
  const { volume } = Cluster.read(root);
  const { postgresMajor } = majorOf(source.volume);
  const isSameMajor = postgresMajor === majorOf(volume).postgresMajor;
  const pgBindir = isSameMajor ? volume.pgBindir : (volume.pgBindirs?.[postgresMajor] ?? null);
  const ready = await spawnReader(source, { pgBindir, runAs: volume.runAs }, options).catch(
    (err: unknown) => {
      throw explained(err, tooOld);
    },
  );
  const { volumeId, secretFile, configuration, lsn, committedAt } = ready;
  await assertNotRefused(layout.follow, source.volume.volumeId, parseLsn(lsn));
  const clockWarning = source.clockWarning ?? ready.clockWarning;
  return {
    config: { volumeId, secretFile, configuration, tls: null, postgresMajor, pgBindir },
    moment: { kind: 'lsn', lsn: parseLsn(ready.endLsn) },
    backups: { url, lsn, committedAt, clockWarning, clusterSecretFile: layout.secret },
  };
}

async function spawnReader(
  { place, key, volume, moment }: BackupSource,
  postgres: Pick<ReaderConfig, 'pgBindir' | 'runAs'>,
  options: ReaderOptions,
): Promise<ReaderReady> {
  const { root, expiresMs, done } = options;
  const signal = signalOf(options);
  const { run: runDir } = clusterLayout(homeOf(root));
  await clearUpReaders(runDir);
  const name = newReaderName();
  const logFile = path.join(readerDirectory(runDir, name), 'reader.log');
  const config = {
    place,
    key,
    volume,
    moment: momentText(moment),
    expiresMs,
    ...postgres,
  } satisfies ReaderConfig;
  // The check would compare pages that have not been fetched.
  const variables = { AURORA_REDO_VERIFY: 'off' };
  try {
    const spec = { kind: 'reader', name, runDir, logFile, config, variables, isTied: true, done } as const;
    return (await startDaemon(spec, expiresMs, 'ready', signal)) as StartedDaemon & ReaderReady;
  } catch (err) {
    // It is still running, and cleans up by itself.
    if (isDbError(err, 'CLUSTER_TIMEOUT'))
      throw signal?.aborted
        ? interrupted()
        : reworded(err, `the restore did not end within ${expiresMs / 1000} s`, {});
    const lastLine = readIfThere(logFile)?.trim().split('\n').at(-1);
    await forgetReader(runDir, name);
    if (!isDbError(err, 'CLUSTER_DAEMON_DIED')) throw err;
    throw reworded(err, err.message, lastLine ? { hint: `Its log ended with: ${lastLine}` } : {});
  }
}

function explained(err: unknown, tooOld: DbError): unknown {
  if (!isDbError(err) || err.code === 'INTERRUPTED') return err;
  if (err.code === 'BACKUP_OTHER_OWNER')
    return reworded(err, `${tooOld.message}, and ${err.message}`, { hint: err.hint });
  // The hints of those errors are about the options of "aurora restore".
  if (OUT_OF_REACH.includes(err.code))
    return reworded(tooOld, `${tooOld.message}, and the backups do not reach it: ${err.message}`, {
      hint: 'Show the times that they can restore with: aurora backup list',
    });
  return reworded(err, `could not read that moment from the backups: ${err.message}`, {
    reaction: err.reaction,
    hint: err.hint,
  });
}
