/**
 * The replication slots that were created on a replica. As on any standby, they are in its own files, and the next run takes
 * them from there together with the WAL that they hold. That run must replay every record from where the last one ended: its
 * consumers need that WAL, and a record may invalidate a logical slot.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbState, parseControlFile, type ControlFile } from '../../engine/control/index.js';
import {
  firstNeeded,
  lostSlot,
  parseSlotState,
  SlotLoss,
  type SlotState,
} from '../../engine/control/slots.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import { INVALID_LSN, lsn } from '../../engine/lsn.js';
import { replaceFile } from '../../base/replace-file.js';
import { syncPath } from '../../base/sync-path.js';
import { parseSegmentFileName } from '../../engine/wal/segments.js';
import { SLOTS_CONTROL_FILE, type RunDirs } from '../dirs.js';
import { writeFiles } from '../files/file-bundle.js';
import { entriesIn, linkEntries } from '../files/other-files.js';
import { readControlFile } from '../postgres/standby-limits.js';
import type { RunContext } from '../run/context.js';
import type { ReplicaPoint, Resumption } from './start-point.js';

const SLOTS = 'pg_replslot';
const DECODING = ['pg_logical/snapshots', 'pg_logical/mappings'];
const OF_STANDBY: readonly number[] = [DbState.shutdownedInRecovery, DbState.inArchiveRecovery];

export interface LastSlots extends Resumption {
  readonly slots: readonly SlotState[];
}

/** The slots in the compute's last data directory; null if it has none, or was a primary's. Throws the file system's error. */
export async function lastSlots({ dirs, log }: Pick<RunContext, 'dirs' | 'log'>): Promise<LastSlots | null> {
  const slots: SlotState[] = [];
  const files = await entriesIn(dirs.current, SLOTS, (name) => /^\w+\/\w+(\/state)?$/.test(name));
  const states = files.filter(({ name }) => name.endsWith('/state'));
  const control = states.length === 0 ? null : await standbyControl(dirs.current);
  if (!control) return null;
  for (const { name } of states)
    try {
      slots.push(parseSlotState(await fs.readFile(path.join(dirs.current, name))));
    } catch (err) {
      if (!isDbError(err, 'SLOT_BAD')) throw err;
      log.error({ file: name, err: errorMessage(err) }, 'a replication slot of the replica is lost');
    }
  const persistent = slots.filter(({ isPersistent }) => isPersistent);
  if (persistent.length === 0) return null;
  return {
    slots: persistent,
    replayed: lsn(Math.max(control.minRecoveryPoint, control.checkpointLsn)),
    systemId: control.systemIdentifier,
    timeline: Math.max(control.minRecoveryPointTli, control.checkpoint.thisTimeLineId),
  };
}

/**
 * A start may take the directory "global" for its cache and then fail, so pg_control is copied to the slots. A link would
 * change its inode's time, by which the cache is known to be untouched.
 */
async function standbyControl(dataDir: string): Promise<ControlFile | null> {
  const kept = path.join(dataDir, SLOTS_CONTROL_FILE);
  const earlier = await unlessAbsent(fs.readFile(kept), null);
  if (earlier) return parseControlFile(earlier);
  const control = readControlFile(dataDir);
  if (!control || !OF_STANDBY.includes(control.dbState)) return null;
  await replaceFile(kept, await fs.readFile(path.join(dataDir, 'global/pg_control')));
  return control;
}

/**
 * Puts the slots into the new data directory, and returns them. If the start has skipped WAL, they are invalidated as PostgreSQL
 * does that. After a restore there are none, as on the primary. Throws the file system's error.
 */
export async function addSlots(
  { install, log }: Pick<RunContext, 'install' | 'log'>,
  { current, data }: RunDirs,
  last: LastSlots,
  { redo, state, timeline }: ReplicaPoint,
): Promise<SlotState[]> {
  if (last.systemId !== state.systemIdentifier || last.timeline !== timeline.id) {
    log.warn('the replication slots of the replica are dropped, because a new timeline has begun');
    return [];
  }
  const { segmentSize } = state;
  const wal = await entriesIn(current, 'pg_wal', (name) => beginOf(name, segmentSize) !== null);
  const begins = new Set(wal.map(({ name }) => beginOf(name, segmentSize)));
  // The segments from here on are received again.
  const end = redo - (redo % segmentSize);
  const canContinue = (slot: SlotState): boolean => {
    for (let at: number = firstNeeded(slot, segmentSize); at < end; at += segmentSize)
      if (!begins.has(at)) return false;
    return redo <= last.replayed;
  };
  const slots = last.slots.map((slot) => {
    if (slot.restartLsn === INVALID_LSN || canContinue(slot)) return slot;
    log.error(
      { slot: slot.name },
      'a replication slot of the replica is invalidated, because its WAL is gone',
    );
    return lostSlot(slot, SlotLoss.logRemoved);
  });
  const needed = Math.min(...slots.map((slot) => firstNeeded(slot, segmentSize) || Infinity));
  const entries = wal.filter(({ name }) => {
    const begin = beginOf(name, segmentSize)!;
    return begin >= needed && begin < end;
  });
  for (const directory of DECODING) entries.push(...(await entriesIn(current, directory)));
  await linkEntries(current, data, entries, install.runAs);
  const states = slots.map(({ name, bytes }) => ({ name: `${SLOTS}/${name}/state`, content: bytes }));
  await writeFiles(data, states, install.runAs, true);
  return slots;
}

/** Makes the slots of a replica that has stopped survive a power failure. PostgreSQL syncs nothing here. */
export async function syncSlots({ data, root }: RunDirs): Promise<void> {
  if ((await unlessAbsent(fs.readdir(path.join(data, SLOTS)), [])).length === 0) return;
  const names = ['global/pg_control', 'global', 'pg_logical', SLOTS, 'pg_wal', ...DECODING];
  for (const directory of [SLOTS, 'pg_wal', ...DECODING])
    names.push(...(await entriesIn(data, directory)).map(({ name }) => name));
  for (const file of [...names.map((name) => path.join(data, name)), data, path.dirname(data), root])
    await syncPath(file);
}

function beginOf(file: string, segmentSize: number): number | null {
  const segment = parseSegmentFileName(path.basename(file), segmentSize);
  return segment && segment.segmentNumber * segmentSize;
}
