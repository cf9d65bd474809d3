/** Reads WAL, filters it and prints it line by line, as pg_waldump does. */
import { DbError } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../../engine/lsn.js';
import { jsonText, printable } from '../../base/printable.js';
import { describeRecord, descriptionOf, imageBytes, lineWith } from '../../engine/wal/describe.js';
import { WalReader, type WalEnd } from '../../engine/wal/reader.js';
import { forkName } from '../../engine/wal/relation-path.js';
import { WalStats } from '../../engine/wal/stats.js';
import type { RelFileLocator, WalRecord } from '../../engine/wal/types.js';
import { tailStart, type WalInput } from './input.js';
import { ownMessageText } from './own-messages.js';
import type { SavePages } from './saved-pages.js';
import type { Names, WalSummary } from './summary.js';

const BATCH_RECORDS = 256;

export interface DumpOptions {
  start?: Lsn | undefined;
  end?: Lsn | undefined;
  /** Without `start`: from the end of the WAL on, as `tail -f`. */
  follow?: boolean;
  /**
   * Maximum number of records to show. When following from the end of the WAL, the number of earlier records
   * to show.
   */
  limit?: number | undefined;
  matches: (rec: WalRecord) => boolean;
  /** Table instead of lines. */
  stats?: 'rmgr' | 'record' | undefined;
  /** Another table instead of lines. */
  summary?: WalSummary | undefined;
  json?: boolean;
  quiet?: boolean;
  /** A line for each block reference. */
  hasDetails?: boolean;
  names?: Names | undefined;
  savePages?: SavePages | undefined;
  signal: AbortSignal;
  /** Standard output; resolves when more may be written, to false when the reader has gone. */
  write(text: string): Promise<boolean>;
  /** Standard error. */
  printNotice(line: string): void;
}

/**
 * Returns when the requested end is reached, the reader is told to stop, or all committed WAL has been shown.
 * Throws INSPECT_WAL_END if the WAL ends in invalid bytes or in the middle of a record, where pg_waldump
 * fails too.
 */
export async function dumpWal(input: WalInput, options: DumpOptions): Promise<void> {
  const { source } = input;
  if (options.follow && !source.waitForMore)
    throw new DbError('USAGE_FOLLOW', "a storage node's directory cannot be followed", {
      hint: 'Follow the volume instead: aurora inspect wal -D DIR --follow',
    });
  const fromEnd = options.follow && options.start === undefined && options.end === undefined;
  const reader = new WalReader(source, {
    start: fromEnd ? await tailStart(source, options) : (options.start ?? input.start),
    end: options.end ?? (options.follow ? undefined : input.end),
    isEndStrict: true,
    follow: options.follow ?? false,
    signal: options.signal,
    batchRecords: BATCH_RECORDS,
  });
  const shown = await show(reader, source.segmentSize, fromEnd ? { ...options, limit: undefined } : options);
  const end = shown.full ? null : reader.end;
  if (options.summary)
    await options.write(
      options.json
        ? `${JSON.stringify(options.summary.json(), null, 2)}\n`
        : `${options.summary.text(process.stdout.columns || 80)}\n`,
    );
  else if (shown.stats && !options.quiet) await options.write(statsText(shown.stats, options));
  if (end === null || end.kind === 'limit' || end.kind === 'aborted') return;
  const torn =
    input.tornTail ?? (end.kind === 'invalid' || !endsAtRecord(source.end, end) ? end.reason : null);
  if (torn === null) return;
  const at = shown.lastLsn === INVALID_LSN ? end.lsn : shown.lastLsn;
  throw new DbError(
    'INSPECT_WAL_END',
    shown.lastLsn === INVALID_LSN
      ? `could not find a valid record after ${formatLsn(at)}: ${torn}`
      : `error in WAL record at ${formatLsn(at)}: ${torn}`,
    { details: { lsn: end.lsn } },
  );
}

/** A source that knows its end stops there without an error, unless a record continues beyond it. */
function endsAtRecord(sourceEnd: Lsn | null, end: WalEnd): boolean {
  return sourceEnd !== null && end.lsn >= sourceEnd;
}

interface Shown {
  /** Start of the last record read. */
  lastLsn: Lsn;
  /** The limit was reached, or the reader of the output has gone. */
  full: boolean;
  stats: WalStats | null;
}

async function show(reader: WalReader, segmentSize: number, options: DumpOptions): Promise<Shown> {
  const { matches, limit = Infinity, json = false } = options;
  const { summary } = options;
  const stats = options.stats && !summary ? new WalStats() : null;
  let count = 0;
  let firstLsn = INVALID_LSN;
  let lastLsn = INVALID_LSN;
  for await (const batch of reader.batches()) {
    if (firstLsn === INVALID_LSN) firstLsn = reportSkipped(batch[0]!, segmentSize, options);
    let lines = '';
    let failure: unknown = null;
    for (const rec of batch) {
      lastLsn = rec.startLsn;
      const isMatch = matches(rec);
      // The range ends with the last record that counts, if there is one.
      if (stats && (isMatch || count === 0)) stats.endLsn = rec.endLsn;
      if (!isMatch) continue;
      count += 1;
      try {
        if (summary) summary.add(rec);
        else if (stats) stats.add(rec);
        else if (!options.quiet)
          lines += `${json ? jsonText(recordJson(rec, options)) : recordLine(rec, options)}\n`;
        options.savePages?.(rec, reader.timeline);
      } catch (err) {
        failure = err; // shown after the records before it
        break;
      }
      if (count >= limit) break;
    }
    if (stats) stats.startLsn = firstLsn;
    const heard = lines === '' || (await options.write(lines));
    if (failure !== null) throw failure;
    if (!heard || count >= limit) return { lastLsn, full: true, stats };
  }
  return { lastLsn, full: false, stats };
}

/** Says, as pg_waldump does, that the first record comes later than asked for. At a segment's start it always does. */
function reportSkipped(first: WalRecord, segmentSize: number, { start, printNotice }: DumpOptions): Lsn {
  if (start !== undefined && first.startLsn > start && start % segmentSize !== 0) {
    const bytes = first.startLsn - start;
    printNotice(
      `first record is after ${formatLsn(start)}, at ${formatLsn(first.startLsn)}, skipping over ${bytes} byte${bytes === 1 ? '' : 's'}`,
    );
  }
  return first.startLsn;
}

function statsText(stats: WalStats, { stats: per = 'rmgr', json }: DumpOptions): string {
  if (!json) return `${stats.format(per)}\n`;
  const rows = per === 'rmgr' ? stats.byRmgr() : stats.byRecordType();
  const { startLsn, endLsn } = stats;
  return `${JSON.stringify({ start: formatLsn(startLsn), end: formatLsn(endLsn), rows, total: stats.total() }, null, 2)}\n`;
}

/** A WAL record for `inspect wal --json`: one object per line. */
export interface RecordJson {
  lsn: string;
  endLsn: string;
  prevLsn: string;
  rmgr: string;
  type: string;
  xid: number;
  /** Length of the record in bytes, with and without its page images. */
  totalLength: number;
  recordLength: number;
  description: string;
  blocks: {
    id: number;
    relation: string;
    /** With --names, if PostgreSQL knows it. */
    name?: string;
    fork: string;
    block: number;
    init: boolean;
    image: 'apply' | 'verify' | null;
  }[];
}

const numbersOf = (ref: RelFileLocator): string => `${ref.spcOid}/${ref.dbOid}/${ref.relNumber}`;

function recordJson(rec: WalRecord, { names }: DumpOptions): RecordJson {
  const { rmgr, name, desc } = describeRecord(rec);
  return {
    lsn: formatLsn(rec.startLsn),
    endLsn: formatLsn(rec.endLsn),
    prevLsn: formatLsn(rec.prevLsn),
    rmgr,
    type: name,
    xid: rec.xid,
    totalLength: rec.raw.length,
    recordLength: rec.raw.length - imageBytes(rec),
    description: ownMessageText(rec) ?? desc,
    blocks: rec.blocks.map((ref) => ({
      id: ref.id,
      relation: numbersOf(ref),
      name: names?.get(numbersOf(ref)),
      fork: forkName(ref.fork),
      block: ref.blkno,
      init: ref.willInit,
      image: ref.hasImage ? (ref.applyImage ? 'apply' : 'verify') : null,
    })),
  };
}

/** Formats a record as pg_waldump does, except for our own messages. Throws the same errors as formatRecord. */
function recordLine(rec: WalRecord, { hasDetails, names }: DumpOptions): string {
  const line = lineWith(rec, printable(ownMessageText(rec) ?? descriptionOf(rec)), hasDetails);
  return names
    ? line.replaceAll(/(?<=\brel )\d+\/\d+\/\d+/g, (numbers) => printable(names.get(numbers) ?? numbers))
    : line;
}
