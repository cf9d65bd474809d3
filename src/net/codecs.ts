/**
 * Codecs for the bodies that consist of more than one flat struct: base rows, manifests, gossip, and a
 * learner's reason.
 */
import { DbError } from '../base/errors.js';
import type { GossipMessage, MemberUpdate, VectorDetails } from '../engine/gossip/types.js';
import { INVALID_LSN } from '../engine/lsn.js';
import type { SlruName } from '../engine/page/slru.js';
import { PACKED_FORK } from '../engine/pages/rows/packed-forks.js';
import type { PackedManifest } from '../engine/pages/types.js';
import type { BaseRow } from '../engine/pages/upkeep/base.js';
import type { LearnerReason } from '../engine/quorum/types.js';
import { decodeLongList, encodeLongList } from './long-list.js';
import { Gossip, isFrameOf, type BodyOf, type Frame } from './messages.js';
import { bytes, foreignLsn, list, lsn, str, struct, u32, u64 } from './wire.js';

const row = struct('BaseRow', { key: bytes, value: bytes });

export function encodeBaseRows(value: readonly BaseRow[]): Promise<Buffer> {
  return encodeLongList(row, value);
}

/** Buffers in the result are views into `buf`. Throws WIRE_*. */
export function decodeBaseRows(buf: Buffer): Promise<BaseRow[]> {
  return decodeLongList(row, buf);
}

/**
 * The body of a GetManifest answer: one struct of lists. Like base rows, it is cut into Part messages by the
 * sender.
 */
const database = struct('ManifestDatabase', { dbOid: u32, spcOid: u32 });
const tablespace = struct('ManifestTablespace', { oid: u32 });
const relmap = struct('ManifestRelmap', { spcOid: u32, dbOid: u32, data: bytes });
const range = struct('ManifestRange', { first: u32, last: u32 });
const slru = struct('ManifestSlru', { slru: str, ranges: list(range) });
const twoPhase = struct('ManifestTwoPhase', { fullXid: u64, data: bytes });
const origin = struct('ManifestOrigin', { id: u32, remoteLsn: foreignLsn });
const file = struct('ManifestFile', { name: str, content: bytes });
const manifest = struct('Manifest', {
  lsn,
  /**
   * Packed, because there may be hundreds of thousands: this takes a tenth of the time of a list of structs.
   */
  relations: bytes,
  databases: list(database),
  tablespaces: list(tablespace),
  relmaps: list(relmap),
  slrus: list(slru),
  twoPhase: list(twoPhase),
  origins: list(origin),
  files: list(file),
});

const SLRU_NAMES: readonly SlruName[] = ['xact', 'multixact_offsets', 'multixact_members', 'commit_ts'];

/** Throws WIRE_BAD_VALUE for a name that is not an SLRU of PostgreSQL. */
export function slruName(name: string): SlruName {
  const found = SLRU_NAMES.find((known) => known === name);
  if (!found) throw new DbError('WIRE_BAD_VALUE', `no SLRU is called "${name}"`);
  return found;
}

export function encodeManifest(value: PackedManifest): Buffer {
  return manifest.encode({
    ...value,
    tablespaces: value.tablespaces.map((oid) => ({ oid })),
    slrus: value.slrus.map(({ slru: name, ranges }) => ({
      slru: name,
      ranges: ranges.map(([first, last]) => ({ first, last })),
    })),
    databases: [...value.databases],
    relmaps: [...value.relmaps],
    twoPhase: [...value.twoPhase],
    origins: [...value.origins],
    files: [...value.files],
  });
}

/** Buffers in the result are views into `buf`. Throws WIRE_*. */
export function decodeManifest(buf: Buffer): PackedManifest {
  const decoded = manifest.decode(buf);
  return {
    ...decoded,
    relations: checkForks(decoded.relations),
    tablespaces: decoded.tablespaces.map(({ oid }) => oid),
    slrus: decoded.slrus.map((entry) => ({
      slru: slruName(entry.slru),
      ranges: entry.ranges.map(({ first, last }) => [first, last] as const),
    })),
  };
}

/** Throws WIRE_BAD_VALUE if the length does not fit packed forks. */
export function checkForks(packed: Buffer): Buffer {
  if (packed.length % PACKED_FORK === 0) return packed;
  throw new DbError('WIRE_BAD_VALUE', `invalid list of relations: ${packed.length} bytes`);
}

const NO_DETAILS: VectorDetails = {
  logStart: INVALID_LSN,
  archivedLsn: INVALID_LSN,
  freeBytes: 0,
  factsHash: '',
};

/** Returns the body of a Gossip frame, in which each member's update is a flat struct. */
export function gossipBody(message: GossipMessage): BodyOf<typeof Gossip> {
  return {
    ...message,
    digest: [...message.digest],
    news: message.news.map(({ vector: { details = NO_DETAILS, ...vector }, ...member }) => ({
      ...vector,
      ...details,
      ...member,
    })),
    wants: message.wants.map((id) => ({ id })),
  };
}

/**
 * Returns the gossip message in a frame; null for any other frame. The receiver checks its bounds
 * (validateMessage).
 */
export function gossipIn(frame: Frame): GossipMessage | null {
  if (!isFrameOf(frame, Gossip)) return null;
  const { body } = frame;
  const news = body.news.map((flat): MemberUpdate => {
    const { id, incarnation, status, logStart, archivedLsn, freeBytes, factsHash, ...vector } = flat;
    const details = { logStart, archivedLsn, freeBytes, factsHash };
    return { id, incarnation, status, vector: factsHash === '' ? vector : { ...vector, details } };
  });
  return { ...body, news, wants: body.wants.map(({ id }) => id) };
}

/** A learner's reason on the wire: its text, '' for a voter. Throws WIRE_BAD_VALUE. */
export function learnerOf(text: string): LearnerReason | null {
  if (text === '') return null;
  if (text === 'amnesia' || text === 'damaged-log') return text;
  throw new DbError('WIRE_BAD_VALUE', `unknown learner reason "${text}"`);
}
