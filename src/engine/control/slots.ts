/**
 * Replication slots as the volume keeps them: one file with the state of each slot, and the snapshot from
 * which its decoding starts. The file is a single WAL record, so a state is never stored without its
 * snapshot.
 *
 *   pg_replslot/NAME/state (replication/slot.c), 200 bytes:
 *     0 magic u32   4 CRC-32C of the bytes from 8 on   8 version u32   12 length u32   16 name, 64 bytes
 *    80 database u32   84 persistency u32   92 catalog_xmin u32   96 restart_lsn u64   104 invalidated u32
 */
import { crc32c } from '../native-crc32c.js';
import { DbError } from '../../base/errors.js';
import { INVALID_LSN, lsn, readForeignLsn, writeLsn, type Lsn } from '../lsn.js';

/** The volume's file with all slots. */
export const SLOTS_FILE = 'aurora.slots';
/** The volume's file with the mappings of rewritten catalogs that logical slots need. */
export const MAPPINGS_FILE = 'aurora.slot-mappings';
/** The volume's file that says whether it may have ordinary standbys. */
export const STANDBYS_FILE = 'aurora.standbys';
/** ReplicationSlotInvalidationCause, replication/slot.h. See also majors.ts. */
export const SlotLoss = { logRemoved: 1 } as const;

/** The beginning of the name of the slot with which a cluster follows a server. */
export const FOLLOWER_SLOT_PREFIX = 'aurora_follower_';
/** The slot that a promotion creates, with which the server that was followed can follow in turn. */
export const FORMER_SOURCE_SLOT = 'former_source';

const FORMAT = 1;
const KEPT_POINTS_MAX = 256;
const STATE_BYTES = 200;
const STATE_MAGIC = 0x1051ca1;
const STATE_VERSION = 5;
const AT = {
  crc: 4,
  version: 8,
  length: 12,
  name: 16,
  database: 80,
  persistency: 84,
  catalogXmin: 92,
  restartLsn: 96,
  invalidated: 104,
};

export interface SlotState {
  readonly name: string;
  readonly isLogical: boolean;
  /** False for a temporary slot, and for one whose creation has not finished. */
  readonly isPersistent: boolean;
  readonly isLost: boolean;
  /** The oldest WAL that the slot needs; 0: none. */
  readonly restartLsn: Lsn;
  /** The file, as PostgreSQL wrote it. */
  readonly bytes: Buffer;
}

export interface StoredSlot extends SlotState {
  /** The file in pg_logical/snapshots for `restartLsn`; null: decoding needs none there. */
  readonly snapshot: Buffer | null;
}

interface SlotsJson {
  format: number;
  volumeId: string;
  /**
   * First LSNs of the WAL segments that slots need. Storage nodes read only this, `followed` and `volumeId`, in every
   * format.
   */
  held: number[];
  /** The positions of the clusters that follow this volume. Absent from older releases. */
  followed?: readonly number[];
  /** The part of `held` that is kept for wal_keep_size. */
  kept?: readonly number[];
  slots: { state: string; snapshot: string | null }[];
}

/** Throws SLOT_BAD. */
export function parseSlotState(bytes: Buffer): SlotState {
  const isWhole =
    bytes.length === STATE_BYTES &&
    bytes.readUInt32LE(0) === STATE_MAGIC &&
    bytes.readUInt32LE(AT.version) === STATE_VERSION &&
    bytes.readUInt32LE(AT.crc) === crc32c(bytes.subarray(AT.version));
  const name = isWhole ? bytes.toString('latin1', AT.name, AT.database).split('\0')[0]! : '';
  if (!/^[a-z0-9_]{1,63}$/.test(name))
    throw new DbError(
      'SLOT_BAD',
      'the state of a replication slot is damaged, or of another version of PostgreSQL',
    );
  const isLost = bytes.readUInt32LE(AT.invalidated) !== 0;
  // A physical slot's position is whatever its consumer reported. One beyond all WAL holds none.
  const position = readForeignLsn(bytes, AT.restartLsn);
  return {
    name,
    isLogical: bytes.readUInt32LE(AT.database) !== 0,
    isPersistent: bytes.readUInt32LE(AT.persistency) === 0,
    isLost,
    restartLsn: isLost || typeof position === 'bigint' ? INVALID_LSN : position,
    bytes,
  };
}

/** The oldest transaction whose deleted catalog rows the slot needs. */
export function catalogXminOf({ bytes }: SlotState): number {
  return bytes.readUInt32LE(AT.catalogXmin);
}

/** A new physical slot that holds the WAL from `restartLsn` on. */
export function physicalSlot(name: string, restartLsn: Lsn): StoredSlot {
  const bytes = Buffer.alloc(STATE_BYTES);
  bytes.writeUInt32LE(STATE_MAGIC);
  bytes.writeUInt32LE(STATE_VERSION, AT.version);
  bytes.writeUInt32LE(STATE_BYTES - AT.name, AT.length);
  bytes.write(name, AT.name, 'latin1');
  writeLsn(bytes, restartLsn, AT.restartLsn);
  bytes.writeUInt32LE(crc32c(bytes.subarray(AT.version)), AT.crc);
  return { ...parseSlotState(bytes), snapshot: null };
}

/** Invalidates a slot as PostgreSQL does: it stays in the list, holds nothing, and refuses its consumer. */
export function lostSlot(slot: SlotState, cause: number): StoredSlot {
  const bytes = Buffer.from(slot.bytes);
  bytes.writeUInt32LE(cause, AT.invalidated);
  if (cause === SlotLoss.logRemoved) bytes.writeBigUInt64LE(0n, AT.restartLsn);
  bytes.writeUInt32LE(crc32c(bytes.subarray(AT.version)), AT.crc);
  return { ...parseSlotState(bytes), snapshot: null };
}

/** The start of the slot's first WAL segment, whose header every reader checks; 0: it needs no WAL. */
export function firstNeeded({ restartLsn }: SlotState, segmentSize: number): Lsn {
  return lsn(restartLsn - (restartLsn % segmentSize));
}

/**
 * The positions that make storage nodes keep `keepBytes` of WAL before `end`, as wal_keep_size does. There
 * are several, because a node ignores one whose WAL it has removed already: it then keeps all from the next
 * one on.
 */
export function keptForSize(end: Lsn, keepBytes: number, segmentSize: number): number[] {
  if (keepBytes === 0) return [];
  const begin = Math.max(segmentSize, end - keepBytes);
  let step = segmentSize;
  while ((end - begin) / step > KEPT_POINTS_MAX) step *= 2;
  const points: number[] = [];
  for (let at = begin - (begin % step); at <= end; at += step) points.push(Math.max(segmentSize, at));
  return points;
}

/** `kept`: see keptForSize(). */
export function encodeSlots(
  volumeId: string,
  slots: readonly StoredSlot[],
  segmentSize: number,
  kept: readonly number[] = [],
): Buffer {
  const json: SlotsJson = {
    format: FORMAT,
    volumeId,
    held: [
      ...slots.map((slot) => firstNeeded(slot, segmentSize)).filter((at) => at !== INVALID_LSN),
      ...kept,
    ],
    kept,
    followed: slots
      .filter(({ name }) => name.startsWith(FOLLOWER_SLOT_PREFIX) || name === FORMER_SOURCE_SLOT)
      .flatMap(({ restartLsn }) => (restartLsn === INVALID_LSN ? [] : restartLsn)),
    slots: slots.map(({ bytes, snapshot }) => ({
      state: bytes.toString('base64'),
      snapshot: snapshot?.toString('base64') ?? null,
    })),
  };
  return Buffer.from(JSON.stringify(json));
}

/**
 * The slots of this volume. A branch or a restored backup has its origin's file, but no slots: a consumer
 * that is ahead of it would skip changes without noticing. Throws SLOT_BAD.
 */
export function decodeSlots(content: Buffer | undefined, volumeId: string): StoredSlot[] {
  const json = ownJson(content, volumeId);
  if (!json) return [];
  if (json.format !== FORMAT)
    throw new DbError(
      'SLOT_BAD',
      `the replication slots have format ${json.format}, this release reads ${FORMAT}`,
      {
        hint: 'Start the compute with the newer release.',
      },
    );
  return json.slots.map(({ state, snapshot }) => ({
    ...parseSlotState(Buffer.from(state, 'base64')),
    snapshot: snapshot === null ? null : Buffer.from(snapshot, 'base64'),
  }));
}

/** The positions that this volume holds for wal_keep_size. */
export function decodeKept(content: Buffer | undefined, volumeId: string): readonly number[] {
  return ownJson(content, volumeId)?.kept ?? [];
}

/**
 * The oldest WAL that slots of this volume, or its wal_keep_size, need, leaving out those whose WAL is gone
 * before `logStart`; null: none.
 */
export function heldBySlots(content: Buffer | undefined, volumeId: string, logStart: Lsn): Lsn | null {
  const held = ownJson(content, volumeId)?.held.filter((at) => at >= logStart) ?? [];
  return held.length === 0 ? null : lsn(Math.min(...held));
}

/**
 * The LSN from which page history is kept for the clusters that follow this volume; Infinity: there are none. If one
 * of them is promoted by force, this volume returns to its position in order to follow it.
 */
export function heldByFollowers(content: Buffer | undefined, volumeId: string): number {
  return Math.min(...(ownJson(content, volumeId)?.followed ?? []));
}

/** The file is authenticated, so it is as a compute wrote it. */
function ownJson(content: Buffer | undefined, volumeId: string): SlotsJson | null {
  const json = content && (JSON.parse(content.toString()) as SlotsJson);
  return json?.volumeId === volumeId ? json : null;
}
