/** Writes the WAL that takes a volume to another major version. */
import type { BegunEpoch } from '../../compute/primary/epoch.js';
import { appendRecord, pageIdentity, passRecords, type NewRecord } from '../../engine/control/append.js';
import type { ControlFile, ControlState } from '../../engine/control/index.js';
import { majorChangeRecord } from '../../engine/control/major-change.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import { XLOG_SWITCH } from '../../engine/wal/format.js';
import { Rmgr } from '../../engine/wal/types.js';
import { encodeRecord, placeRecord } from '../../engine/wal/writer.js';
import { unlessAborted } from '../../base/time/waiting.js';

/** The most WAL that is sent before some of it is committed. */
const AHEAD_BYTES = 4 * 1024 * 1024;
const ZEROS = Buffer.alloc(1024 * 1024);

/**
 * Appends `records`, which are of the old version, and begins a segment of the new one. A branch of this volume copies
 * no earlier segment, so all of its WAL has one version.  The state that `records` gets follows each
 * record. Returns the committed end. Throws as VolumeWriter.committed().
 */
export async function changeMajor(
  epoch: BegunEpoch,
  records: (state: ControlState) => AsyncIterable<NewRecord>,
  control: ControlFile,
  { timeoutMs, signal }: { readonly timeoutMs: number; readonly signal: AbortSignal },
): Promise<Lsn> {
  const { writer } = epoch;
  const state = structuredClone(epoch.state);
  passRecords(state, epoch.recoveryLsn, epoch.point.checkpoint.bytes);
  const send = (bytes: Buffer): void => writer.sendLog(writer.endLsn, bytes);
  const commit = async (): Promise<void> => {
    signal.throwIfAborted();
    await unlessAborted(writer.committed(writer.endLsn, timeoutMs), signal);
  };
  for await (const record of records(state)) {
    signal.throwIfAborted();
    send(appendRecord(state, writer.endLsn, record).bytes);
    if (writer.uncommittedBytes > AHEAD_BYTES) await commit();
  }
  const change = majorChangeRecord(state, control);
  const end = { rmid: Rmgr.XLOG, info: XLOG_SWITCH, xid: 0, mainData: Buffer.alloc(0) };
  const placed = placeRecord(
    encodeRecord({ ...end, prevLsn: state.lastRecordLsn }),
    writer.endLsn,
    pageIdentity(state),
  );
  send(placed.bytes);
  const next = lsn(Math.ceil(placed.endLsn / state.segmentSize) * state.segmentSize);
  while (writer.endLsn < next) send(ZEROS.subarray(0, next - writer.endLsn));
  const changed = { ...state, lastRecordLsn: placed.startLsn, postgresMajor: control.postgresMajor };
  send(appendRecord(changed, next, change).bytes);
  await commit();
  return writer.endLsn;
}
