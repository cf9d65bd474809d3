/**
 * `inspect wal --verify`: replays WAL on top of a base, and compares every page with PostgreSQL's image of
 * it.
 */
import path from 'node:path';
import { DbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { formatMismatch, MemoryPages, RedoVerifier, type TypeCount } from '../../engine/verify/index.js';
import { LONG_PAGE_HEADER } from '../../engine/wal/format.js';
import { probeLongHeader } from '../../engine/wal/page-header.js';
import { WalReader, type WalEnd, type WalSource } from '../../engine/wal/reader.js';
import type { WalRecord } from '../../engine/wal/types.js';
import { recordStartAt } from '../../engine/wal/writer.js';
import type { WalInput } from '../wal/input.js';
import { controlFileOf, openDataDirBase, type VerifyBase } from './base.js';
import { openNodeBase, openVolumeBase } from './store.js';

export interface VerifyOptions {
  /** The range of records to check. Replay itself begins at the base's LSN. */
  start?: Lsn | undefined;
  end?: Lsn | undefined;
  /** Maximum number of records to check. */
  limit?: number | undefined;
  /** Selects the records to check. All records are replayed. */
  matches: (rec: WalRecord) => boolean;
  /** A copy of the data directory from before the WAL was written. */
  base?: string | undefined;
  signal: AbortSignal;
  /** Standard error. */
  printNotice(line: string): void;
  /**
   * Called after each batch of records with the bytes of WAL replayed; `total` is null when the end is
   * unknown.
   */
  onProgress?(doneBytes: number, totalBytes: number | null): void;
}

export interface VerifyReport {
  /** Start of the first record checked, and end of the last; null if there were none. */
  start: Lsn | null;
  end: Lsn | null;
  /** Name of the base; null without one. */
  base: string | null;
  records: number;
  types: ReadonlyMap<string, TypeCount>;
  compared: number;
  mismatched: number;
  /** The first mismatches, as text; see formatMismatch(). */
  mismatches: string[][];
  failed: number;
  /** Messages of the first records that could not be replayed. */
  failures: string[];
  /** Why the WAL cannot be read further, when that is not simply its end. */
  problem: string | null;
}

const SHOWN = 10;

/**
 * Reads the WAL up to the requested end, or its own. Throws USAGE_VERIFY_* if the base and the WAL do not
 * belong together, and VERIFY_NOTHING if there was no page to compare.
 */
export async function verifyWal(input: WalInput, options: VerifyOptions): Promise<VerifyReport> {
  const base = await openBase(input, options);
  try {
    if (base !== null) checkBase(base, input, options);
    const report = await new VerifyRun(input, base, options).run();
    if (report.compared === 0 && report.failed === 0 && report.problem === null && !options.signal.aborted)
      throw nothingCompared(report);
    return report;
  } finally {
    await base?.close();
  }
}

export function isVerified(report: VerifyReport): boolean {
  return report.mismatched === 0 && report.failed === 0 && report.problem === null;
}

async function openBase(input: WalInput, options: VerifyOptions): Promise<VerifyBase | null> {
  if (options.base !== undefined) return openDataDirBase(options.base);
  const { place, source } = input;
  if (place.kind === 'directory') return null;
  const base =
    place.kind === 'node'
      ? await openNodeBase(place.dir, source, options.start)
      : await openVolumeBase(place.volume, source, options.start);
  if (typeof base !== 'string') return base;
  options.printNotice(`verifying without a base: ${base}`);
  return null;
}

function checkBase(base: VerifyBase, { source, end: inputEnd }: WalInput, options: VerifyOptions): void {
  const fault = (message: string, hint: string): DbError =>
    new DbError('USAGE_VERIFY_BASE', message, { hint });
  if (source.systemId !== undefined && source.systemId.toString() !== base.systemIdentifier)
    throw fault(
      `the WAL was written by a different cluster (${source.systemId}) than the base (${base.systemIdentifier})`,
      'Specify a copy of the data directory from before this WAL was written.',
    );
  const end = options.end ?? inputEnd ?? source.end ?? Infinity;
  if (base.from < source.start || base.from >= end)
    throw fault(
      `the base is ${base.name}, but the WAL to verify runs from ${formatLsn(source.start)}` +
        (end === Infinity ? '' : ` to ${formatLsn(end)}`),
      'Replay begins where the base was stopped: keep the WAL from there on (wal_keep_size), and copy the base before the WAL is written.',
    );
  if (options.start !== undefined && options.start < base.from)
    options.printNotice(`the base is as of ${formatLsn(base.from)}: records before it cannot be verified`);
}

class VerifyRun {
  private readonly verifier: RedoVerifier;
  private readonly report: VerifyReport;
  private failed = 0;

  constructor(
    private readonly input: WalInput,
    private readonly base: VerifyBase | null,
    private readonly options: VerifyOptions,
  ) {
    const report: VerifyReport = {
      start: null,
      end: null,
      base: base?.name ?? null,
      records: 0,
      types: new Map(),
      compared: 0,
      mismatched: 0,
      mismatches: [],
      failed: 0,
      failures: [],
      problem: null,
    };
    this.report = report;
    this.verifier = new RedoVerifier(new MemoryPages(base?.pages ?? null), {
      redo: base?.redo ?? { walLogHints: false, checksums: false },
      followParameters: true,
      onMismatch: (mismatch) => {
        if (report.mismatches.length < SHOWN) report.mismatches.push(formatMismatch(mismatch));
      },
      onFailure: (err) => {
        if (this.failed++ < SHOWN) report.failures.push(err.message);
      },
    });
  }

  async run(): Promise<VerifyReport> {
    const { input, base, options, report, verifier } = this;
    const start = options.start ?? input.start;
    const end = options.end ?? input.end;
    const reader = new WalReader(input.source, {
      start: base?.from ?? start,
      end,
      signal: options.signal,
    });
    const finished = await this.replay(reader, start ?? (0 as Lsn));
    if (!finished && reader.end !== null) report.problem = await logProblem(input, reader.end);
    return Object.assign(report, {
      records: verifier.records,
      types: verifier.types,
      compared: verifier.compared,
      mismatched: verifier.mismatched,
      failed: this.failed,
    });
  }

  /** True when the limit was reached. */
  private async replay(reader: WalReader, start: Lsn): Promise<boolean> {
    const { base, options, report, verifier } = this;
    const end = options.end ?? this.input.end ?? this.input.source.end;
    let first: Lsn | null = null;
    for await (const batch of reader.batches()) {
      await base?.prepare?.(batch);
      first ??= batch[0]!.startLsn;
      options.onProgress?.(batch[0]!.startLsn - first, end === null ? null : end - first);
      for (const rec of batch) {
        const judged = rec.startLsn >= start && options.matches(rec);
        verifier.record(rec, judged);
        if (!judged) continue;
        report.start ??= rec.startLsn;
        report.end = rec.endLsn;
        if (verifier.records === options.limit) return true;
      }
    }
    return false;
  }
}

function nothingCompared({ records, types, base }: VerifyReport): DbError {
  if (records === 0)
    return new DbError('VERIFY_NOTHING', 'nothing was verified: the WAL contains no such record', {
      hint: 'List its records with: aurora inspect wal.',
    });
  let adopted = 0;
  for (const count of types.values()) adopted += count.adopted;
  if (base === null && adopted > 0)
    return new DbError(
      'VERIFY_NOTHING',
      `nothing was verified: without a base the first image of a page cannot be checked, and each of the ${adopted} pages has only one`,
      { hint: 'Specify a copy of the data directory from before this WAL was written: --base DATADIR.' },
    );
  return new DbError(
    'VERIFY_NOTHING',
    `nothing was verified: the ${records} records hold no page images to compare with`,
    {
      hint: "Write the WAL with wal_consistency_checking = all (ALTER SYSTEM SET wal_consistency_checking = 'all'; SELECT pg_reload_conf()).",
    },
  );
}

/** Distinguishes the end of a WAL from damage: null when the writer stopped at `end`, else a description. */
async function logProblem(input: WalInput, end: WalEnd): Promise<string | null> {
  if (end.kind === 'limit' || end.kind === 'aborted') return null;
  const at = `the WAL cannot be read beyond ${formatLsn(end.lsn)}`;
  if (input.tornTail !== undefined) return `${at}: ${input.tornTail}`;
  const { source, place } = input;
  if (source.end !== null) return end.lsn >= source.end ? null : `${at}: ${end.reason}`;
  if (end.kind === 'invalid' && !(await isUnused(source, end))) return `${at}: ${end.reason}`;
  const later = await laterSegment(source, end.lsn);
  if (later !== null) return `${at}: ${end.reason}; there is more at ${formatLsn(later)}`;
  if (place.kind !== 'directory') return null;
  const control = await controlFileOf(path.dirname(place.dir));
  const isTheirs = control !== null && source.systemId?.toString() === control.systemIdentifier;
  if (!isTheirs || control.checkpointLsn < end.lsn) return null;
  return `${at}: ${end.reason}; the cluster's last checkpoint is at ${formatLsn(control.checkpointLsn)}`;
}

/**
 * Checks whether the WAL is unwritten at `end`: zeros after the last record, or a page of a recycled segment
 * file.
 */
async function isUnused(source: WalSource, end: WalEnd): Promise<boolean> {
  if (end.code === 'WAL_BAD_PAGE') return true;
  if (end.code !== 'WAL_BAD_LENGTH') return false;
  const start = recordStartAt(end.lsn, source.segmentSize);
  const bytes = await source.read(start, (start + 8) as Lsn);
  return bytes.every((byte) => byte === 0);
}

/** Start of the next segment if it has been written. */
async function laterSegment(source: WalSource, at: Lsn): Promise<Lsn | null> {
  const next = ((Math.floor(at / source.segmentSize) + 1) * source.segmentSize) as Lsn;
  const header = probeLongHeader(await source.read(next, (next + LONG_PAGE_HEADER) as Lsn));
  return header?.pageLsn === next ? next : null;
}
