/**
 * A writer without PostgreSQL, for a volume that has no server. A configuration holds only once a writer has committed
 * in it, and a few commands write WAL of their own.
 */
import { StorageLinks } from '../../compute/nodes/links.js';
import {
  beginEmptyEpoch,
  beginEpoch,
  beginStandInEpoch,
  type BegunEpoch,
  type EmptyEpoch,
  type EpochContext,
} from '../../compute/primary/epoch.js';
import { finalStatistics, type StartPoint } from '../../compute/primary/start-point.js';
import { appendRecord, passRecords } from '../../engine/control/append.js';
import { isDbError } from '../../base/errors.js';
import { Rmgr } from '../../engine/wal/types.js';
import { votersOf, type WriterKind } from '../../engine/quorum/index.js';
import { daemonLogger } from '../../base/daemon/daemon-log.js';
import { untilStopped } from '../../base/time/waiting.js';
import { loadSecret } from '../../net/security/secret.js';
import { TlsCredentials } from '../../net/security/tls.js';
import { whileAwake } from './sleep.js';
import { Cluster } from '../records/cluster.js';
import { computePid } from '../directory/running.js';
import { memberTls } from '../tls/access.js';

/** The writer logs nothing: its command reports errors. */
const SILENT = daemonLogger('branch', 'silent', {}, { write: () => undefined });
const STATISTICS_MS = 3000;

export interface OwnWriter<Epoch extends EmptyEpoch = EmptyEpoch> {
  readonly epoch: Epoch;
  close(): Promise<void>;
}

/** A writer connects as the compute `clientId`; the nodes remember `name` as the compute that wrote last. */
interface WriterNames {
  readonly clientId: string;
  readonly name: string;
}

type Begin<Epoch> = (context: EpochContext, onFailure: (step: () => void) => void) => Promise<Epoch>;

/**
 * Runs `work` while the branch has a writer. Unless this host's compute of it runs, that is a writer of the command's
 * own. `work` gets its epoch, or null when a server writes already. Throws CLUSTER_*, QUORUM_LOST, VOLUME_FOLLOWING.
 */
export function whileWritten<T>(
  root: string,
  timeoutMs: number,
  work: (epoch: BegunEpoch | null) => Promise<T>,
): Promise<T> {
  return whileBegun(root, timeoutMs, beginEpoch, work);
}

/** As whileWritten(), for work that needs an epoch but no records. The volume may follow another server. */
export function whileElected<T>(root: string, timeoutMs: number, work: () => Promise<T>): Promise<T> {
  return whileBegun(root, timeoutMs, beginStandInEpoch, work);
}

async function whileBegun<Epoch extends EmptyEpoch, T>(
  root: string,
  timeoutMs: number,
  begin: Begin<Epoch>,
  work: (epoch: Epoch | null) => Promise<T>,
): Promise<T> {
  return Cluster.use(root, async (cluster) => {
    const [compute] = cluster.manifest.computes;
    if (!compute || computePid(cluster.layout, compute.name) !== null)
      return whileAwake(root, () => work(null));
    const writer = await open(cluster, { clientId: compute.name, name: compute.name }, timeoutMs, begin);
    try {
      return await work(writer.epoch);
    } finally {
      await writer.close();
    }
  });
}

/** Wins an election, which fences any other writer, and keeps the volume's mode. Throws CLUSTER_*, QUORUM_LOST. */
export function openStandIn(cluster: Cluster, names: WriterNames, timeoutMs: number): Promise<OwnWriter> {
  return open(cluster, names, timeoutMs, beginStandInEpoch);
}

/** As openStandIn(), for a writer of any kind that begins without a record. See beginEmptyEpoch(). */
export function openEmptyWriter(
  cluster: Cluster,
  names: WriterNames,
  kind: WriterKind,
  timeoutMs: number,
): Promise<OwnWriter> {
  return open(cluster, names, timeoutMs, (context, onFailure) => beginEmptyEpoch(context, kind, onFailure));
}

async function open<Epoch extends EmptyEpoch>(
  { layout, manifest }: Cluster,
  { clientId, name }: WriterNames,
  timeoutMs: number,
  begin: Begin<Epoch>,
): Promise<OwnWriter<Epoch>> {
  const { volume, configuration } = manifest;
  const { members, writeQuorum: write, readQuorum: read } = configuration;
  const storage = members.map(({ id, host, port }) => ({ id, host, port }));
  const tls = await memberTls(layout, volume, `compute:${clientId}`);
  const links = new StorageLinks(
    storage,
    {
      secret: loadSecret(layout.secret),
      tls: tls === null ? null : TlsCredentials.load(tls),
      volumeId: volume.volumeId,
      clientId,
      log: SILENT,
    },
    configuration,
  );
  const quorum = { voters: votersOf(configuration).length, write, read };
  const config = { name, storage, quorum, electTimeoutMs: timeoutMs };
  const undo: (() => void)[] = [];
  const close = async (): Promise<void> => {
    for (const step of undo.reverse()) step();
    await links.close();
  };
  links.open();
  try {
    const epoch = await begin({ config, links, log: SILENT }, (step) => undo.push(step));
    undo.push(
      () => epoch.writer.close(),
      () => epoch.lease.close(),
    );
    return { epoch, close: () => keepStatistics(epoch).finally(close) };
  } catch (err) {
    await close();
    throw err;
  }
}

/**
 * The statistics of a clean stop are valid only as the WAL's last record, so they are repeated if nothing but this
 * writer's checkpoint follows them. If that fails they are lost, as after a crash, which must not fail the command.
 */
async function keepStatistics(epoch: EmptyEpoch & { point?: StartPoint | null }): Promise<void> {
  const { writer, state, point, recoveryLsn } = epoch;
  if (!point || writer.endLsn !== point.lsn || writer.fencedBy) return;
  try {
    const reading = finalStatistics((begin, end) => writer.readLog(begin, end), state, recoveryLsn);
    const mainData = await untilStopped(reading, AbortSignal.timeout(STATISTICS_MS));
    if (!mainData) return;
    const after = structuredClone(state);
    passRecords(after, recoveryLsn, point.checkpoint.bytes);
    const placed = appendRecord(after, point.lsn, { rmid: Rmgr.LogicalMessage, info: 0, xid: 0, mainData });
    writer.sendLog(point.lsn, placed.bytes);
    await writer.committed(placed.endLsn, STATISTICS_MS);
  } catch (err) {
    if (!isDbError(err)) throw err;
  }
}
