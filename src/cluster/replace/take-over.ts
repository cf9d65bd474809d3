/**
 * The WAL that a restore writes into the two volumes that change places, by a writer without PostgreSQL. The
 * one that takes over begins a timeline. Neither runs subscriptions until the user says which of them is to.
 */
import { BRIEFLY } from '../../archive/stores/check.js';
import { openStore, type StorePlace } from '../../archive/stores/open.js';
import { claimTimeline } from '../../archive/timelines.js';
import { ALTERED_FILE } from '../../compute/files/volume-files.js';
import { decodeKept, encodeSlots, SLOTS_FILE } from '../../engine/control/slots.js';
import { earlierWalFile } from '../../engine/copies/earlier-wal.js';
import { fileMessageRecord, inheritedNotice, isolatingRecords } from '../../engine/copies/inherited.js';
import {
  continuesFormer,
  historyFile,
  nextTimeline,
  timelineNotice,
  timelineOf,
  type Timeline,
} from '../../engine/copies/timeline.js';
import { writeOn } from '../../compute/primary/write-on.js';
import type { BegunEpoch } from '../../compute/primary/epoch.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { lsn, parseLsn, type Lsn } from '../../engine/lsn.js';
import { majorOf, type Major } from '../../engine/majors.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import { loadFileSecret } from '../../net/security/secret.js';
import { whileWritten } from '../computes/own-writer.js';
import { readNodeSettings, untilAnswered } from '../branches/backups/node-settings.js';
import type { Operation } from '../operation/operation.js';
import { formerStates } from './former-states.js';
import { changeVolume } from '../branches/registry/hosts.js';
import { directoryOf, readRegistry, type Branch } from '../branches/registry/registry.js';
import { newest, readCopy } from '../branches/copy-notice.js';
import { withNodes, type NodeClients } from '../connections/node-clients.js';

const CLIENT = 'restore';
/** How long a volume that is put aside has to apply its last WAL. */
const APPLIED_MS = 15_000;

export interface TakeOverOptions {
  /** The branch that is about to take the other's place. No compute of it runs. */
  readonly next: Branch;
  readonly replacedId: string;
  /** It has all that the replaced volume has committed, so its subscriptions and jobs continue. */
  readonly isContinued?: boolean;
  /** It lacks the rows of its source's unlogged relations, even if the server of its set-up has stored those relations. */
  readonly lacksUnlogged?: boolean | undefined;
}

export interface TakenOver {
  readonly timeline: number;
  /** Lines for the user, once the restore is done. */
  readonly notice: readonly string[];
}

/**
 * Begins a timeline in `next`, disables what it has inherited, and drops its replication slots: a consumer
 * that has followed the replaced volume would skip changes. To be called before the names change, so that no
 * client sees `next` without all this. Throws QUORUM_LOST, INSPECT_NO_NODE, CLUSTER_*.
 */
export async function takeOver(
  { root: home, timeoutMs }: Operation,
  options: TakeOverOptions,
): Promise<TakenOver> {
  const { next, replacedId, isContinued } = options;
  const [root, registry] = [directoryOf(home, next), readRegistry(home)];
  const { volumes } = registry;
  const { nearestId, earlier } = formerStates(registry, next.volumeId, replacedId);
  const replaced = await readState(home, replacedId);
  const former = nearestId === null || nearestId === replacedId ? null : await readState(home, nearestId);
  return withWriter(root, timeoutMs, async (nodes, epoch) => {
    const copy = await readCopy(
      nodes,
      epoch.point.lsn,
      options.lacksUnlogged ? {} : { volumeId: next.volumeId },
    );
    const { segmentSize } = copy.state;
    const secret = loadFileSecret(nodes.layout.secret);
    const own = timelineOf(copy.state, copy.files);
    const forked = former && continuesFormer(own, former.timeline, replaced.timeline) ? former : replaced;
    const shared =
      forked.volumeId === next.volumeId
        ? epoch.point.lsn
        : sharedUpTo(volumes, next.volumeId, forked.volumeId);
    const newestHere = Math.max(own.id, replaced.timeline.id, ...volumes.map(({ timeline = 0 }) => timeline));
    const { timeline: id, warning } = replaced.place
      ? await claimTimeline(openStore(replaced.place, BRIEFLY), replacedId, newestHere + 1)
      : { timeline: newestHere + 1, warning: null };
    await changeVolume(home, next.volumeId, { timeline: id });
    const timeline = { ...nextTimeline(own, forked.timeline, shared), id };
    const slotsBefore = slotsFileOf(copy.files);
    // The WAL for wal_keep_size stays. The first checkpoint says anew how much that is.
    const kept = [
      ...decodeKept(slotsBefore, next.volumeId),
      ...(replaced.keepsWal ? [epoch.point.lsn - (epoch.point.lsn % segmentSize)] : []),
    ];
    const slots = { name: SLOTS_FILE, content: encodeSlots(next.volumeId, [], segmentSize, kept) };
    const files = [
      historyFile(timeline),
      ...(earlier.length > 0 ? [earlierWalFile(next.volumeId, earlier)] : []),
      ...(slotsBefore || kept.length > 0 ? [slots] : []),
      ...(isContinued ? replaced.files.filter(({ name }) => name === ALTERED_FILE) : []),
    ];
    const records = [
      ...(isContinued ? [] : await isolatingRecords(copy, secret)),
      ...files.map((file) => fileMessageRecord(secret, file)),
    ];
    const { point } = writeOn(epoch, records, timeline.id);
    await epoch.writer.committed(point.lsn, timeoutMs);
    // A replica starts from the newest checkpoint that a node has applied, and cannot follow a switch.
    await nodes.askOne((node) => node.waitApplied({ lsn: point.lsn, timeoutMs }));
    const notice = [
      majorOf(copy.state) === replaced.major
        ? timelineNotice(id)
        : `timeline ${id} begins with another major version: every standby outside the cluster needs a new base backup`,
      ...(warning === null ? [] : [warning]),
      ...(isContinued ? [] : await inheritedNotice(copy)),
    ];
    return { timeline: id, notice };
  });
}

/** A volume as of the newest WAL that a node has applied. */
interface VolumeState {
  readonly volumeId: string;
  readonly major: Major;
  readonly timeline: Timeline;
  readonly files: DataDirFrame['files'];
  /** It keeps WAL for wal_keep_size. */
  readonly keepsWal: boolean;
  /** Where its backups go; null: it has none. */
  readonly place: StorePlace | null;
}

function readState(home: string, volumeId: string): Promise<VolumeState> {
  return withNodes(home, { clientId: CLIENT, volumeId }, async (nodes) => {
    const { state, files } = await readCopy(nodes, await newest(nodes, 'appliedLsn'));
    return {
      volumeId,
      major: majorOf(state),
      timeline: timelineOf(state, files),
      files,
      keepsWal: decodeKept(slotsFileOf(files), volumeId).length > 0,
      place: (await readNodeSettings(nodes)).backups?.place ?? null,
    };
  });
}

function slotsFileOf(files: DataDirFrame['files']): Buffer | undefined {
  return files.find(({ name }) => name === SLOTS_FILE)?.content;
}

/**
 * Disables the subscriptions and jobs of a replaced volume that is kept as a branch, whose computes are
 * stopped. A failure is a warning: a restore must also get away from a volume that cannot be read or written
 * any more. A kept state may connect to no other server, and destinations.ts keeps it so until they are disabled.
 */
export async function putAside({ timeoutMs, progress }: Operation, root: string): Promise<void> {
  try {
    const needsWriter = await withNodes(root, CLIENT, (nodes) =>
      untilAnswered(timeoutMs, async () => {
        const copy = await readCopy(nodes, await newest(nodes, 'commitLsn'), { timeoutMs: APPLIED_MS });
        return (await isolatingRecords(copy, loadFileSecret(nodes.layout.secret))).length > 0;
      }),
    );
    if (!needsWriter) return;
    await withWriter(root, timeoutMs, async (nodes, epoch) => {
      const copy = await readCopy(nodes, epoch.point.lsn);
      const { point } = writeOn(epoch, await isolatingRecords(copy, loadFileSecret(nodes.layout.secret)));
      await epoch.writer.committed(point.lsn, timeoutMs);
    });
    progress("the previous state's subscriptions and pg_cron jobs are disabled");
  } catch (err) {
    progress(
      `warning: any subscriptions of the previous state are still enabled, but cannot connect: ${errorMessage(err)}`,
    );
  }
}

/**
 * The LSN up to which two volumes of a cluster have the same WAL: where the first of them left their common
 * origin.
 */
export function sharedUpTo(
  volumes: readonly Pick<Branch, 'volumeId' | 'parentId' | 'lsn'>[],
  oneId: string,
  otherId: string,
): Lsn {
  const origins = (volumeId: string): Map<string, number> => {
    const upTo = new Map([[volumeId, Infinity]]);
    for (let id = volumeId; ;) {
      const branch = volumes.find((one) => one.volumeId === id);
      if (!branch?.parentId) return upTo;
      upTo.set(branch.parentId, Math.min(upTo.get(id)!, parseLsn(branch.lsn)));
      id = branch.parentId;
    }
  };
  const [one, other] = [origins(oneId), origins(otherId)];
  const common = [...one.keys()].find((id) => other.has(id));
  return lsn(
    common === undefined
      ? Math.min(...one.values(), ...other.values())
      : Math.min(one.get(common)!, other.get(common)!),
  );
}

function withWriter<T>(
  root: string,
  timeoutMs: number,
  work: (nodes: NodeClients, epoch: BegunEpoch) => Promise<T>,
): Promise<T> {
  return withNodes(root, CLIENT, (nodes) =>
    whileWritten(root, timeoutMs, (epoch) => {
      if (epoch) return work(nodes, epoch);
      throw new DbError('CLUSTER_BUSY', `a server was started in "${root}" during the restore`, {
        hint: 'Run the command again.',
      });
    }),
  );
}
