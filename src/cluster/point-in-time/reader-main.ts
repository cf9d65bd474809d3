/**
 * The process of a backup reader: restores one moment from backups into a temporary cluster, and is that cluster's only
 * storage node, for one point-in-time compute. Its one argument is its configuration file. It removes all of its files
 * and exits when the process that started it does, for whatever reason, and on SIGTERM.
 */
import { once } from 'node:events';
import { promises as fs, readFileSync, rmSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import type { Logger } from 'pino';
import type { VolumeFacts } from '../../archive/format/volume.js';
import { withAncestors } from '../../archive/inherited.js';
import { openStore, type StorePlace } from '../../archive/stores/open.js';
import { momentOf } from '../../compute/run/moment.js';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { formatLsn } from '../../engine/lsn.js';
import { isoOfMicros, parseMoment } from '../../engine/moment.js';
import type { Configuration } from '../../engine/quorum/index.js';
import { daemonLogger, logCrashes, LogOutput } from '../../base/daemon/daemon-log.js';
import { exitWithoutWriting, holdOwnDirectory } from '../../base/daemon/held-directory.js';
import { writeOwnPid } from '../../base/daemon/pid-file.js';
import { STORAGE_DEFAULTS, storageConfig, type StorageConfigInput } from '../../storage/config.js';
import { loadPageSource } from '../../storage/fetch/source-file.js';
import { openSource } from '../../storage/fetch/source-store.js';
import { StorageNode } from '../../storage/node/node.js';
import { restoreCluster, type RestoredCluster } from '../create/from-backup/restore.js';
import { storageConfig as nodeConfig } from '../daemons/start.js';
import { forgetReader, readerDirectory } from '../records/backup-readers.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout, storageDir } from '../directory/layout.js';
import { freePort } from '../ports.js';
import { sendToParent } from '../../base/daemon/spare.js';

/** The time that an interrupted restore gets to undo its work or the node to stop, and then the removal of the pin. */
const END_MS = 2000;
const CLUSTER = 'cluster';

export interface ReaderConfig {
  readonly place: StorePlace;
  /** In hexadecimal. */
  readonly key: string | null;
  readonly volume: VolumeFacts;
  /** As momentText() writes it. */
  readonly moment: string;
  readonly expiresMs: number;
  readonly pgBindir: string | null;
  readonly runAs: string | null;
}

export interface ReaderReady {
  /** Of the temporary cluster. */
  readonly volumeId: string;
  readonly secretFile: string;
  readonly configuration: Configuration;
  /** The end of its WAL. After `lsn`, that only begins a timeline. */
  readonly endLsn: string;
  /** The moment in the backups. */
  readonly lsn: string;
  /** ISO 8601. */
  readonly committedAt: string | null;
  readonly clockWarning: string | null;
}

/** Returns the exit status. */
export async function run([configFile = '']: readonly string[]): Promise<number> {
  const stopping = new AbortController();
  const stopped = new Promise<never>((_, reject) => {
    const stop = (): void => {
      stopping.abort(new DbError('INTERRUPTED', 'the restore from the backups was stopped'));
      reject(stopping.signal.reason as DbError);
    };
    for (const event of ['SIGTERM', 'SIGINT', 'disconnect']) process.on(event, stop);
    if (!process.connected) stop();
  });
  process.on('SIGHUP', () => undefined);
  writeOwnPid();
  const home = holdOwnDirectory();
  const log = daemonLogger('reader', process.env['AURORA_LOG_LEVEL'] || 'info', {}, new LogOutput());
  logCrashes(log);
  home?.watch((loss) => {
    log.fatal({ code: 'CLUSTER_MOVED' }, `${loss}: this reader exits`);
    exitWithoutWriting();
  });
  const [runDir, name] = [path.dirname(configFile), path.basename(configFile, '.json')];
  const config = JSON.parse(readFileSync(configFile, 'utf8')) as ReaderConfig;
  const serving = serve(config, readerDirectory(runDir, name), stopping.signal, log);
  const err: unknown = await Promise.race([serving, stopped]).catch((reason: unknown) => reason);
  // Neither the replay of WAL nor a request to the destination can be interrupted.
  await Promise.race([Promise.allSettled([serving]), sleep(END_MS)]);
  await unpin(readerDirectory(runDir, name)).catch((cause: unknown) =>
    log.warn(`the pin stays until it expires: ${errorMessage(cause)}`),
  );
  await forgetReader(runDir, name);
  if (err === undefined) return 0;
  const { code = 'INTERNAL', hint } = isDbError(err) ? err : {};
  await sendToParent({ type: 'failed', code, message: errorMessage(err), hint });
  // A restore that is still running may have made its directories again. It gets no further turn.
  rmSync(readerDirectory(runDir, name), { recursive: true, force: true });
  return code === 'INTERRUPTED' ? 0 : 1;
}

/** A node that has stopped has removed its pin, but the pin is written when the restore begins. */
async function unpin(dir: string): Promise<void> {
  const nodes = storageDir(clusterLayout(path.join(dir, CLUSTER)), '');
  for (const node of await unlessAbsent(fs.readdir(nodes), [])) {
    const source = loadPageSource(path.join(nodes, node));
    if (source) await openSource(source, AbortSignal.timeout(END_MS)).delete(source.pin);
  }
}

/** Returns when it has expired or was stopped. */
async function serve(config: ReaderConfig, dir: string, stop: AbortSignal, log: Logger): Promise<void> {
  const expired = AbortSignal.timeout(config.expiresMs);
  const { root, lsn, committedAt, clockWarning } = await restore(config, dir, stop, log);
  const { node, ...served } = await startNode(root, log);
  try {
    const ready: ReaderReady = {
      ...served,
      lsn,
      committedAt: committedAt && isoOf(committedAt),
      clockWarning,
    };
    await sendToParent({ type: 'ready', pid: process.pid, ...ready });
    await Promise.race([node.failure, fired(stop), fired(expired)]);
  } finally {
    await node.stop();
  }
}

async function fired(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) await once(signal, 'abort');
}

function isoOf(time: string): string | null {
  const moment = parseMoment(time, new Date());
  return moment.kind === 'time' ? isoOfMicros(moment.micros) : null;
}

/** Throws what restoreCluster() throws. */
async function restore(
  { place, key, volume, moment, pgBindir, runAs }: ReaderConfig,
  dir: string,
  signal: AbortSignal,
  log: Logger,
): Promise<RestoredCluster> {
  const store = await withAncestors(openStore(place), volume, key === null ? null : Buffer.from(key, 'hex'));
  const restored = await restoreCluster({
    root: path.join(dir, CLUSTER),
    scratchIn: dir,
    port: await freePort(),
    storageNodes: 1,
    catalog: { volume, store, isNamed: true },
    target: momentOf(moment),
    isTrial: true,
    instant: 'on-demand',
    pgBindir: pgBindir ?? undefined,
    runAs: runAs ?? undefined,
    signal,
    progress: (line) => log.info(line),
  });
  // The compute runs in the directories of the real cluster. Those of this one may lie outside of `dir`.
  const sockets = Cluster.use(restored.root, ({ manifest }) => path.dirname(manifest.volume.socketDir));
  if (sockets !== restored.root) await fs.rm(sockets, { recursive: true, force: true });
  return restored;
}

/** The node listens on the loopback interface, and serves only those who have the temporary cluster's secret. */
function startNode(
  root: string,
  log: Logger,
): Promise<
  { node: StorageNode } & Pick<ReaderReady, 'volumeId' | 'secretFile' | 'configuration' | 'endLsn'>
> {
  return Cluster.use(root, async ({ layout, manifest }) => {
    // Another program may have taken its port during the restore.
    manifest.setNodePort(manifest.storageNodes[0]!.id, await freePort());
    const { volume, configuration, storageNodes } = manifest;
    const config = storageConfig({
      ...(nodeConfig({ layout, manifest }, storageNodes[0]!, null) as unknown as StorageConfigInput),
      pool: { bytes: 0 },
      fabric: { provider: null },
      vacuum: { enabled: false },
      // It may share a disk with the cluster's nodes, and must run out of space before they do.
      disk: { reserveBytes: 4 * STORAGE_DEFAULTS.disk.reserveBytes },
    });
    const node = await StorageNode.start(config, log);
    const endLsn = formatLsn(node.status().appliedLsn);
    return { node, volumeId: volume.volumeId, secretFile: layout.secret, configuration, endLsn };
  });
}

if (process.argv[1] && import.meta.url === pathToFileURL(process.argv[1]).href)
  void run(process.argv.slice(2)).then((status) => process.exit(status));
