/**
 * The input of `inspect wal`: its source, pg_waldump's filters, and the start of --follow.
 *
 * The source is a volume, a storage node's directory, a pg_wal directory or one segment file. Each loads only
 * its own modules: a segment file needs neither network nor database.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { DbError, errnoWords, isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { RMGR_RECORD_TYPES, rmgrByName } from '../../engine/wal/describe.js';
import { LONG_PAGE_HEADER } from '../../engine/wal/format.js';
import { parsePageHeader } from '../../engine/wal/page-header.js';
import { WalReader, type WalSource } from '../../engine/wal/reader.js';
import { openWalDirectory, parseSegmentFileName } from '../../engine/wal/segments.js';
import { ForkNumber, type RelFileLocator, type WalRecord } from '../../engine/wal/types.js';
import { logDirectory } from '../../storage/directories.js';
import type { VolumeTool } from '../volume/volume.js';

export interface WalInput {
  readonly source: WalSource;
  /** The default start and end: the bounds of a segment file. */
  readonly start?: Lsn;
  readonly end?: Lsn;
  /** The volume or directory that the source reads. */
  readonly place: WalPlace;
  /** Why the WAL does not continue, if the source knows (a torn write); shown after the last record. */
  readonly tornTail?: string;
}

/**
 * A running volume, a storage node's directory, or the directory with the segment files of some PostgreSQL.
 */
export type WalPlace =
  | { readonly kind: 'volume'; readonly volume: VolumeTool }
  | { readonly kind: 'node'; readonly dir: string }
  | { readonly kind: 'directory'; readonly dir: string };

/** What the command line names. */
export interface WalTarget {
  /** A directory, or the first segment file. */
  path?: string | undefined;
  lastSegment?: string | undefined;
  /** --path: the directory to read, or to find those segments in. */
  directory?: string | undefined;
  timeline?: number | undefined;
  start?: Lsn | undefined;
}

/**
 * `cluster` returns the directory of the cluster to read if nothing else is named. Throws USAGE_*, CLUSTER_MISSING,
 * INSPECT_NO_NODE, LOG_*, WAL_NOT_PG18.
 */
export async function openWalInput(named: WalTarget, cluster: () => string): Promise<WalInput> {
  const { path: first, directory } = named;
  if (first !== undefined) {
    const file = directory === undefined ? first : segmentIn(directory, first);
    const stat = await fs.stat(file).catch(cannotRead(file));
    if (stat.isFile()) return openSegments(file, named);
    if (named.lastSegment !== undefined) throw notSegment(first);
  }
  const target = first ?? directory;
  const input = await (target === undefined ? openVolume(cluster()) : openDirectory(target, named));
  if (named.timeline === undefined || input.place.kind === 'directory') return input;
  await input.source.close?.();
  throw new DbError('USAGE_WAL_FILTER', 'option --timeline applies only to a directory of segment files');
}

/** As in pg_waldump, `directory` may be a data directory. */
function segmentIn(directory: string, file: string): string {
  const places = [directory, path.join(directory, 'pg_wal')].map((dir) =>
    path.join(dir, path.basename(file)),
  );
  return places.find((place) => existsSync(place)) ?? places[0]!;
}

async function openDirectory(target: string, { timeline }: WalTarget): Promise<WalInput> {
  if (existsSync(path.join(target, 'cluster.db'))) return openVolume(target);
  if (existsSync(path.join(target, 'identity.db'))) {
    const above = path.resolve(target, '..', '..');
    const isBranch = existsSync(path.join(above, 'identity.db'));
    return openNodeLog(logDirectory(target, isBranch ? above : target));
  }
  const names = await fs.readdir(target).catch(cannotRead(target));
  if (names.some((name) => /^\d{8}\.log$/.test(name))) return openNodeLog(target);
  const source = await openWalDirectory(target, { timeline });
  // The source would fall back to older timelines alone.
  const isOwn = (name: string): boolean =>
    parseSegmentFileName(name, source.segmentSize)?.timeline === timeline;
  if (timeline !== undefined && !(await fs.readdir(source.dir)).some(isOwn))
    throw new DbError('USAGE_WAL_DIRECTORY', `no WAL segment files of timeline ${timeline} in ${source.dir}`);
  return { source, place: { kind: 'directory', dir: source.dir } };
}

async function openVolume(root: string): Promise<WalInput> {
  const { VolumeTool } = await import('../volume/volume.js');
  const { VolumeLogSource } = await import('./volume-log.js');
  const volume = await VolumeTool.open(root);
  try {
    return { source: await VolumeLogSource.open(volume), place: { kind: 'volume', volume } };
  } catch (err) {
    volume.close();
    throw err;
  }
}

async function openNodeLog(dir: string): Promise<WalInput> {
  const { NodeLogSource } = await import('./node-log.js');
  const source = await NodeLogSource.open(dir);
  const { tornTail } = source.log;
  const place = { kind: 'node', dir: path.dirname(path.resolve(dir)) } as const;
  if (!tornTail) return { source, place };
  return { source, place, tornTail: `incomplete write in ${tornTail.file} at offset ${tornTail.offset}` };
}

/** Reads from `file` to the last segment, which is in the same directory and determines the timeline. */
async function openSegments(file: string, named: WalTarget): Promise<WalInput> {
  const dir = path.dirname(path.resolve(file));
  const last = path.join(dir, path.basename(named.lastSegment ?? file));
  await fs.stat(last).catch(cannotRead(last));
  for (const name of [file, last]) if (!/^[0-9A-F]{24}$/.test(path.basename(name))) throw notSegment(name);
  const source = await openWalDirectory(dir, { timeline: parseInt(path.basename(last).slice(0, 8), 16) });
  const { segmentSize } = source;
  const startOf = (name: string): Lsn => {
    const parsed = parseSegmentFileName(path.basename(name), segmentSize);
    if (!parsed) throw new DbError('USAGE_WAL_FILE', `"${name}" is not a segment of ${segmentSize} bytes`);
    return (parsed.segmentNumber * segmentSize) as Lsn;
  };
  try {
    const [start, end] = [startOf(file), (startOf(last) + segmentSize) as Lsn];
    if (end <= start) throw new DbError('USAGE_WAL_FILE', `ENDSEG ${last} is before STARTSEG ${file}`);
    if (named.start !== undefined && (named.start < start || named.start >= start + segmentSize))
      throw new DbError(
        'USAGE_WAL_START',
        `start WAL location ${formatLsn(named.start)} is not inside file "${path.basename(file)}"`,
        { hint: `To read from there, name the directory: "${dir}".` },
      );
    return { source, place: { kind: 'directory', dir }, start, end };
  } catch (err) {
    await source.close();
    throw err;
  }
}

function notSegment(file: string): DbError {
  return new DbError('USAGE_WAL_FILE', `"${file}" is not a WAL segment file`, {
    hint: 'Segment files have 24 hexadecimal digits as name, e.g. 000000010000000000000001.',
  });
}

function cannotRead(target: string): (cause: unknown) => never {
  return (cause) => {
    throw new DbError('USAGE_PATH', `could not open "${target}": ${errnoWords(cause)}`, { cause });
  };
}

export interface WalFilterOptions {
  rmgrs?: readonly string[] | undefined;
  relation?: string | undefined;
  block?: number | undefined;
  fork?: string | undefined;
  xid?: number | undefined;
  fullPage?: boolean | undefined;
}

/**
 * Builds a filter for records. All conditions on blocks must hold for the same block reference. Throws
 * USAGE_WAL_FILTER.
 */
export function walFilter(options: WalFilterOptions): (rec: WalRecord) => boolean {
  const { block, xid, fullPage = false } = options;
  const rmids = options.rmgrs && options.rmgrs.length > 0 ? new Set(options.rmgrs.map(rmgrId)) : null;
  const rel = options.relation === undefined ? null : parseRelation(options.relation);
  const fork = options.fork === undefined ? null : parseFork(options.fork);
  if (block !== undefined && rel === null)
    throw new DbError('USAGE_WAL_FILTER', 'option --block requires option --relation to be specified');
  const onBlocks = rel !== null || fork !== null;
  return (rec) => {
    if (rmids !== null && !rmids.has(rec.rmid)) return false;
    if (xid !== undefined && rec.xid !== xid) return false;
    if (fullPage && !rec.blocks.some((ref) => ref.hasImage)) return false;
    if (!onBlocks) return true;
    return rec.blocks.some(
      (ref) =>
        (rel === null ||
          (ref.spcOid === rel.spcOid && ref.dbOid === rel.dbOid && ref.relNumber === rel.relNumber)) &&
        (block === undefined || ref.blkno === block) &&
        (fork === null || ref.fork === fork),
    );
  };
}

function rmgrId(name: string): number {
  const id = rmgrByName(name);
  if (id >= 0) return id;
  throw new DbError('USAGE_WAL_FILTER', `resource manager "${name}" does not exist`, {
    hint: `There are: ${RMGR_RECORD_TYPES.map((rmgr) => rmgr.name).join(', ')}.`,
  });
}

/** `SPC/DB/REL`, as in pg_waldump and in block references. Throws USAGE_WAL_FILTER. */
export function parseRelation(text: string): RelFileLocator {
  const match = /^(\d{1,10})\/(\d{1,10})\/(\d{1,10})$/.exec(text);
  const [spcOid, dbOid, relNumber] = (match?.slice(1) ?? []).map(Number);
  if (spcOid === undefined || dbOid === undefined || !spcOid || !relNumber)
    throw new DbError('USAGE_WAL_FILTER', `invalid relation specification: "${text}"`, {
      hint: 'Expecting "tablespace OID/database OID/relation filenode". A name needs a running cluster.',
    });
  return { spcOid, dbOid, relNumber };
}

/** A fork's name or number. Throws USAGE_WAL_FILTER. */
export function parseFork(text: string): number {
  const named = (ForkNumber as Record<string, number>)[text];
  const fork = named ?? (/^[0-3]$/.test(text) ? Number(text) : undefined);
  if (fork !== undefined) return fork;
  throw new DbError('USAGE_WAL_FILTER', `invalid fork name: "${text}"`, {
    hint: `Valid fork names are ${Object.keys(ForkNumber).join(', ')}.`,
  });
}

/** Names of all resource managers, one a line. */
export function rmgrList(): string {
  return RMGR_RECORD_TYPES.map((rmgr) => rmgr.name).join('\n');
}

/**
 * Bytes of WAL that are read first to find the last records; each further attempt reads four times as many.
 */
const FIRST_WINDOW = 256 * 1024;

/**
 * Finds where --follow begins without --start, as `tail -f`: at the end of the WAL, or `limit` records before
 * it.
 */
export async function tailStart(
  source: WalSource,
  {
    limit = 0,
    matches,
    signal,
  }: { limit?: number | undefined; matches: (rec: WalRecord) => boolean; signal: AbortSignal },
): Promise<Lsn> {
  const end = source.end ?? (await findEnd(source, signal));
  if (limit === 0) return end;
  for (let window = FIRST_WINDOW; ; window *= 4) {
    const start = Math.max(source.start, end - window) as Lsn;
    const last: Lsn[] = [];
    for await (const batch of new WalReader(source, { start, end, signal }).batches())
      for (const rec of batch)
        if (matches(rec)) {
          last.push(rec.startLsn);
          if (last.length > limit) last.shift();
        }
    if (last.length === limit || start === source.start || signal.aborted) return last[0] ?? end;
  }
}

/**
 * Segment files exist before they are written. The WAL ends in the last one whose first page has the right
 * address.
 */
async function findEnd(source: WalSource, signal: AbortSignal): Promise<Lsn> {
  let start = source.start;
  for (let next = start; await hasBegun(source, next); next = (next + source.segmentSize) as Lsn)
    start = next;
  const reader = new WalReader(source, { start, signal });
  for await (const batch of reader.batches()) void batch;
  return reader.position;
}

async function hasBegun(source: WalSource, segment: Lsn): Promise<boolean> {
  const { segmentSize, systemId } = source;
  const bytes = await source.read(segment, (segment + LONG_PAGE_HEADER) as Lsn);
  if (bytes.length < LONG_PAGE_HEADER) return false;
  try {
    parsePageHeader(bytes, segment, { segmentSize, systemId, timeline: 0 });
    return true;
  } catch (err) {
    if (isDbError(err, 'WAL_BAD_PAGE')) return false;
    throw err;
  }
}
