/** Helpers that the record descriptions share, worded as PostgreSQL's rmgrdesc files word them. */
import { formatLsn, readForeignLsn } from '../../lsn.js';
import { lsnTextOf } from '../../majors.js';
import type { RelFileLocator, WalRecord } from '../types.js';

/** One record type: its name as pg_waldump prints it, and what follows the name. */
export interface RecordDesc {
  readonly name: string;
  readonly text?: (rec: WalRecord) => string;
}

/** Descriptions of one resource manager, keyed by xl_info & opMask. */
export interface RmgrDesc {
  readonly name: string;
  readonly opMask: number;
  readonly ops: Readonly<Record<number, RecordDesc>>;
}

const UNIX_EPOCH_2000_MS = 946_684_800_000;
const INFINITY = 2n ** 63n - 1n;
/** The Gregorian calendar repeats after 400 years, which have 146,097 days. */
const CYCLE_YEARS = 400;
const CYCLE_MICROS = 146_097n * 86_400_000_000n;

export function readRel(data: Buffer, at: number): RelFileLocator {
  return {
    spcOid: data.readUInt32LE(at),
    dbOid: data.readUInt32LE(at + 4),
    relNumber: data.readUInt32LE(at + 8),
  };
}

/** `1663/5/1259`. */
export function relText(data: Buffer, at: number): string {
  const rel = readRel(data, at);
  return `${rel.spcOid}/${rel.dbOid}/${rel.relNumber}`;
}

export function lsnAt(rec: WalRecord, at: number): string {
  return lsnTextOf(rec, formatLsn(readForeignLsn(rec.mainData, at)));
}

/** `epoch:xid` of a FullTransactionId. */
export function fullXidAt(data: Buffer, at: number): string {
  return `${data.readUInt32LE(at + 4)}:${data.readUInt32LE(at)}`;
}

/**
 * A TimestampTz (microseconds since 2000-01-01 UTC) as SQL prints it in UTC, e.g. `2026-02-03
 * 04:05:06.07+00`.
 */
export function timestampAt(data: Buffer, at: number): string {
  const micros = data.readBigInt64LE(at);
  if (micros === INFINITY) return 'infinity';
  if (micros === -INFINITY - 1n) return '-infinity';
  // An origin's time may lie beyond the range of Date, so only its offset within a 400-year cycle is passed
  // to Date.
  const inCycle = ((micros % CYCLE_MICROS) + CYCLE_MICROS) % CYCLE_MICROS;
  const date = new Date(UNIX_EPOCH_2000_MS + Number(inCycle / 1000n));
  const year = date.getUTCFullYear() + CYCLE_YEARS * Number((micros - inCycle) / CYCLE_MICROS);
  const shownYear = String(year > 0 ? year : 1 - year).padStart(4, '0');
  const rest = date.toISOString().slice(4, 19).replace('T', ' ');
  const decimals = `.${String(inCycle % 1_000_000n).padStart(6, '0')}`.replace(/\.?0+$/, '');
  return `${shownYear}${rest}${decimals}+00${year > 0 ? '' : ' BC'}`;
}

export function flag(value: number | boolean): 'T' | 'F' {
  return value ? 'T' : 'F';
}

const hexTexts: string[] = [];

/** `0x0C`. */
export function hex2(value: number): string {
  return (hexTexts[value] ??= `0x${value.toString(16).toUpperCase().padStart(2, '0')}`);
}

/** u32 list, each after a space. */
export function u32List(data: Buffer, at: number, count: number): string {
  let out = '';
  for (let i = 0; i < count; i++) out += ` ${data.readUInt32LE(at + 4 * i)}`;
  return out;
}

/** ` [a, b]`, ` []` when empty: rmgrdesc_utils.c array_desc. */
export function list(count: number, element: (index: number) => string): string {
  const parts: string[] = [];
  for (let i = 0; i < count; i++) parts.push(element(i));
  return ` [${parts.join(', ')}]`;
}

export function offsetList(data: Buffer, at: number, count: number): string {
  return list(count, (i) => String(data.readUInt16LE(at + 2 * i)));
}

/** %g of PostgreSQL's printf: six significant digits, no trailing zeros, exponent of two digits or more. */
export function formatG(value: number): string {
  if (!Number.isFinite(value)) return String(value); // NaN, Infinity, -Infinity, as in PostgreSQL's own printf
  if (value === 0) return Object.is(value, -0) ? '-0' : '0';
  const [mantissa, exponent] = value.toExponential(5).split('e') as [string, string];
  const power = Number(exponent);
  if (power < -4 || power >= 6) {
    const digits = String(Math.abs(power)).padStart(2, '0');
    return `${trimZeros(mantissa)}e${power < 0 ? '-' : '+'}${digits}`;
  }
  return trimZeros(value.toFixed(5 - power));
}

function trimZeros(decimal: string): string {
  return decimal.includes('.') ? decimal.replace(/\.?0+$/, '') : decimal;
}

/** Shared invalidation messages (sinval.h), 16 bytes each: `; inval msgs: ...`, empty without messages. */
export function invalidations(
  data: Buffer,
  at: number,
  count: number,
  inval: { dbOid: number; tsOid: number; initFile: boolean },
): string {
  if (count <= 0) return '';
  let out = inval.initFile ? `; relcache init file inval dbid ${inval.dbOid} tsid ${inval.tsOid}` : '';
  out += '; inval msgs:';
  for (let i = 0; i < count; i++) out += ` ${invalidation(data, at + 16 * i)}`;
  return out;
}

function invalidation(data: Buffer, at: number): string {
  const id = data.readInt8(at);
  if (id >= 0) return `catcache ${id}`;
  if (id === -1) return `catalog ${data.readUInt32LE(at + 8)}`;
  if (id === -2) return `relcache ${data.readUInt32LE(at + 8)}`;
  if (id === -3) return 'smgr';
  if (id === -4) return `relmap db ${data.readUInt32LE(at + 4)}`;
  if (id === -5) return `snapshot ${data.readUInt32LE(at + 8)}`;
  if (id === -6) return `relsync ${data.readUInt32LE(at + 8)}`;
  return `unrecognized id ${id}`;
}

/** BlockIdData: high word, then low word. */
export function blockIdAt(data: Buffer, at: number): number {
  return data.readUInt16LE(at) * 0x1_0000 + data.readUInt16LE(at + 2);
}

/** NUL-terminated text; to the end of the data when no NUL comes. */
export function cstringAt(data: Buffer, at: number): string {
  const nul = data.indexOf(0, at);
  return data.toString('utf8', at, nul < 0 ? data.length : nul);
}
