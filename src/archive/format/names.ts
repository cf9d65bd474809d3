/**
 * Names of a volume's objects, below its id:
 *
 *   volume.json                            what is needed to read the rest (volume.ts)
 *   timeline-N-ID                          empty: a restore of this volume has taken timeline N (timelines.ts)
 *   wals/0000000100000000/SEGMENT          ordinary WAL segments, as PostgreSQL names them
 *   tail/SEGMENT/BEGIN-END                 parts of the segment that is not complete yet
 *   gaps/BEGIN-END                         WAL that the archive never received
 *   complete                               the time up to which the WAL has every commit (complete-mark.ts)
 *   files/END-END                          ends of records that carry settings files (log-archive.ts)
 *   base/ID/manifest, rows, index-N        the state as of one LSN (page-index.ts)
 *   packs/ID/N                             pages; later base backups reuse those of earlier ones
 *   pins/ID/DAYS-HOLDER                    empty: an instant restore needs that base backup (pins.ts)
 *
 * All but the first two have the suffix of their compression, `.zst` or `.gz`, and then `.sealed` if they are encrypted.
 */
import { randomBytes } from 'node:crypto';
import { formatLsn, lsn, parseLsn, type Lsn } from '../../engine/lsn.js';
import { segmentFileName } from '../../engine/wal/segments.js';
import { GZIP, ZSTD, type Compression } from './compression.js';

export const VOLUME_OBJECT = 'volume.json';
export const CLAIMS = 'timeline-';
export const WALS = 'wals/';
export const TAIL = 'tail/';
export const GAPS = 'gaps/';
export const COMPLETE = 'complete';
export const FILES = 'files/';
export const BASES = 'base/';
export const PACKS = 'packs/';
export const PINS = 'pins/';

const BULK = /^(wals\/|tail\/|packs\/|base\/[^/]+\/(rows|index-\d+)$)/;

/**
 * The compression with which an object is written. The small ones have gzip, as all objects had in format 1. So the mark,
 * which is overwritten, has one name, and a cluster of an earlier release sees the pins on its base backups.
 */
export function compressionOf(name: string): Compression {
  return BULK.test(name) ? ZSTD : GZIP;
}

/** A range of WAL; `end` is exclusive. */
export interface Stretch {
  readonly begin: Lsn;
  readonly end: Lsn;
}

/** How a volume's WAL is divided into segments. */
export interface SegmentForm {
  readonly timeline: number;
  readonly segmentSize: number;
}

export function segmentName(at: Lsn | number, { timeline, segmentSize }: SegmentForm): string {
  return segmentFileName(timeline, Math.floor(at / segmentSize), segmentSize);
}

export function walName(at: Lsn | number, form: SegmentForm): string {
  const name = segmentName(at, form);
  return `${WALS}${name.slice(0, 16)}/${name}`;
}

/** Returns the start LSN of this object's segment; null if the name is not that of a segment. */
export function walStart(name: string, { segmentSize }: SegmentForm): Lsn | null {
  const [, high, low] = /^wals\/[0-9A-F]{16}\/[0-9A-F]{8}([0-9A-F]{8})([0-9A-F]{8})$/.exec(name) ?? [];
  if (high === undefined) return null;
  return lsn(parseInt(high, 16) * 0x1_0000_0000 + parseInt(low!, 16) * segmentSize);
}

export function claimName(timeline: number, id: string): string {
  return `${CLAIMS}${timeline}-${id}`;
}

/** Reads the timeline in the last part of a name; 0 when it has none. */
export function claimedTimeline(name: string): number {
  return Number(/(?:^|\/)timeline-(\d{1,9})-\w+$/.exec(name)?.[1] ?? 0);
}

export function stretchName({ begin, end }: Stretch): string {
  return [begin, end].map((at) => at.toString(16).toUpperCase().padStart(14, '0')).join('-');
}

/** Parses the last part of a name as a WAL range; null if it has another form. */
export function stretchOf(name: string): Stretch | null {
  const [, begin, end] = /(?:^|\/)([0-9A-F]{14})-([0-9A-F]{14})$/.exec(name) ?? [];
  return begin === undefined ? null : { begin: lsn(parseInt(begin, 16)), end: lsn(parseInt(end!, 16)) };
}

/**
 * `20260201T030000Z-0_1A2B3C40_5e0c1f`: sorts by time. Nodes that have not found each other yet may begin in the same
 * second and at the same LSN. The random part, which older ids lack, keeps them from replacing each other's objects.
 */
export function baseId(at: Date, lsnOfBase: Lsn): string {
  const time = at.toISOString().replace(/[-:]|\.\d{3}/g, '');
  return `${time}-${formatLsn(lsnOfBase).replace('/', '_')}_${randomBytes(3).toString('hex')}`;
}

/** Reads the LSN in a base backup's id; 0 when it has none. */
export function baseLsn(id: string): Lsn {
  const [, high = '0', low = '0'] = /-([0-9A-F]{1,5})_([0-9A-F]{1,8})(?:_\w+)?$/.exec(id) ?? [];
  return parseLsn(`${high}/${low}`);
}

/** Reads the time in a base backup's id, in milliseconds since 1970; 0 when it has none. */
export function baseTimeMs(id: string): number {
  return Date.parse(id.replace(/^(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\dZ).*/, '$1-$2-$3:$4:$5')) || 0;
}
