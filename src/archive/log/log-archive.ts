/**
 * The archived WAL of a volume: its writer (LogArchive), its reader (ArchivedLog) and the markers of settings
 * files.
 *
 * A storage node writes whole segments as they fill, and pieces of the next one every few seconds. Committed
 * WAL has the same bytes on all nodes, so two writers at once do no harm, and a node that takes over finds in
 * the store how far the others got.
 */
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import {
  FILES,
  GAPS,
  segmentName,
  stretchName,
  stretchOf,
  TAIL,
  walName,
  WALS,
  walStart,
  type SegmentForm,
  type Stretch,
} from '../format/names.js';
import type { VolumeStore } from '../format/volume.js';
import { fetchAhead, REQUESTS_AT_ONCE } from '../stores/ahead.js';
import { chainOf, LogListing, type LogRun } from './log-listing.js';

/** The committed WAL of a node. */
export interface CommittedSource {
  /** The first LSN that this node still has. */
  begin(): Lsn;
  /**
   * An empty archive begins here, because no restore needs WAL from before the first base backup. Default:
   * begin().
   */
  wanted?(): Lsn;
  /** The end of the WAL that is committed and stored on this node. */
  end(): Lsn;
  read(begin: Lsn, end: Lsn): Promise<Buffer>;
}

/** The archive may be ahead of this node's commit LSN for this long, while the node catches up. */
const BEHIND_MS = 30_000;
/** This much of the archive's end is compared with our WAL before we continue it. */
const COMPARED_BYTES = 65_536;

export class LogArchive {
  /** WAL that was removed before it could be archived. */
  lastGap: Stretch | null = null;
  private pieces: TailPieces;
  private pushedMs = -Infinity;
  /** True once the archive's end is known to match this node's WAL. */
  private isOurs = false;
  private begunMs: number | null = null;

  private constructor(
    private readonly store: VolumeStore,
    private readonly form: SegmentForm,
    private readonly source: CommittedSource,
    private reached: Lsn,
    stored: readonly Stretch[],
  ) {
    this.pieces = new TailPieces(this.segmentOf(reached), stored);
  }

  /** Finds the end of the archive. Throws the errors of VolumeStore. */
  static async open(store: VolumeStore, form: SegmentForm, source: CommittedSource): Promise<LogArchive> {
    const { segmentSize } = form;
    const first = lsn(Math.ceil(source.begin() / segmentSize) * segmentSize);
    // List from two segments back, so that the segment before our first is included.
    const after = first < 2 * segmentSize ? undefined : walName(first - 2 * segmentSize, form);
    const stored = new Set<number | null>(
      (await store.names(WALS, after)).map((name) => walStart(name, form)),
    );
    const wanted = source.wanted?.() ?? first;
    let reached =
      stored.has(first) || stored.has(first - segmentSize)
        ? first
        : ((await endOfArchive(store, form, first)) ??
          (await beginOfArchive(store, form, stored)) ??
          lsn(Math.max(first, wanted - (wanted % segmentSize))));
    const gap = (await store.names(GAPS)).at(-1);
    const lastGap = gap === undefined ? null : stretchOf(gap);
    // Our WAL may begin anywhere in a gap. After it, the archive may have only pieces so far.
    if (reached < first && lastGap && lastGap.end >= first) {
      const { end } = lastGap;
      if (stored.has(end) || (await storedPieces(store, end, form)).length > 0) reached = end;
    }
    while (stored.has(reached)) reached = lsn(reached + segmentSize);
    const pieces = await storedPieces(store, reached, form);
    const archive = new LogArchive(
      store,
      form,
      source,
      chainOf(reached, pieces).at(-1)?.end ?? reached,
      pieces,
    );
    archive.lastGap = lastGap;
    return archive;
  }

  /** All committed WAL before this LSN is in the store, except for gaps. */
  get archivedLsn(): Lsn {
    return this.reached;
  }

  /** The archive needs the node's WAL from here on. */
  get neededLsn(): Lsn {
    return this.segmentOf(this.reached);
  }

  /** Whether this node no longer has the WAL that the archive needs next. */
  get lacksNextWal(): boolean {
    return this.source.begin() > this.neededLsn;
  }

  /**
   * Whether there is WAL to archive after a gap. Until then a gap gains nothing, and the archive would claim WAL that
   * does not exist yet.
   */
  get hasWalAfterGap(): boolean {
    return this.source.end() > this.firstSegment;
  }

  /** Whether the archive's end is known to match this node's WAL. */
  get isContinued(): boolean {
    return this.isOurs;
  }

  /** Whether step() has an object to write. */
  isDue(nowMs: number, tailMs: number): boolean {
    const end = this.source.end();
    if (end >= this.neededLsn + this.form.segmentSize) return true;
    return end > this.reached && nowMs >= this.pushedMs + tailMs;
  }

  /**
   * Writes at most one object: a whole segment, or else the new WAL if the last piece is `tailMs` old.
   * Returns false if there is nothing to do. Can be called again after an error.
   */
  async step(nowMs: number, tailMs: number): Promise<boolean> {
    this.begunMs ??= nowMs;
    if (!this.isOurs && !(await this.continues(nowMs - this.begunMs))) return false;
    if (this.lacksNextWal) {
      if (!this.hasWalAfterGap) return false;
      await this.skip();
    }
    const begin = this.neededLsn;
    const segmentEnd = lsn(begin + this.form.segmentSize);
    const end = this.source.end();
    if (end >= segmentEnd) {
      await this.store.write(walName(begin, this.form), await this.source.read(begin, segmentEnd), {
        ifAbsent: true,
      });
      const parts = this.pieces.all;
      this.pieces = new TailPieces(segmentEnd);
      this.reached = segmentEnd;
      await this.remove(begin, parts);
      return true;
    }
    if (!this.isDue(nowMs, tailMs)) return false;
    const { piece, replaced, written } = this.pieces.next(this.reached, end);
    const bytes = await this.source.read(piece.begin, piece.end);
    await this.store.write(pieceName(begin, piece, this.form), bytes, { ifAbsent: true });
    written();
    this.reached = end;
    this.pushedMs = nowMs;
    await this.remove(begin, replaced);
    return true;
  }

  /**
   * Uploads WAL that has disappeared from the store, if this node still has it: from `from` on, and what the
   * next base backup needs. Returns the ranges written. May run concurrently with step(), because pieces may
   * overlap.
   */
  async refill(from: Lsn | null): Promise<Stretch[]> {
    const { source, store, form, reached } = this;
    if (!this.isOurs) return [];
    const first = this.segmentOf(lsn(Math.min(from ?? reached, source.wanted?.() ?? reached)));
    const listing = await LogListing.read(store, form, { from: first });
    const written: Stretch[] = [];
    for (let run = listing.from(first); run.end < reached;) {
      const begin = run.wholeUpTo;
      const next = lsn(begin + form.segmentSize);
      const stretch = { begin, end: lsn(Math.min(next, reached)) };
      if (begin >= source.begin()) {
        const name = next <= reached ? walName(begin, form) : pieceName(begin, stretch, this.form);
        await store.write(name, await source.read(begin, stretch.end));
        written.push(stretch);
      }
      run = listing.from(next);
    }
    return written;
  }

  /**
   * Checks that our WAL continues the archive. A cluster that was reverted to an old copy of its directories
   * writes different WAL at the same LSNs, and no restore could use the mixture. Throws BACKUP_OTHER_HISTORY.
   */
  private async continues(waitedMs: number): Promise<boolean> {
    const { source, reached, store, form } = this;
    if (source.end() < reached) {
      if (waitedMs < BEHIND_MS) return false;
      throw otherHistory(store, reached);
    }
    const from = lsn(Math.max(source.begin(), reached - COMPARED_BYTES));
    const segment = this.segmentOf(lsn(Math.max(0, reached - 1)));
    const archived = await ArchivedLog.open(store, form, segment);
    for (let at = lsn(Math.max(from, segment)); at < Math.min(reached, archived.end);) {
      const bytes = (await archived.read(at)).subarray(0, reached - at);
      if (!bytes.equals(await source.read(at, lsn(at + bytes.length)))) throw otherHistory(store, reached);
      at = lsn(at + bytes.length);
    }
    return (this.isOurs = true);
  }

  /**
   * Records a gap for WAL that was dropped before it was archived, and continues with the first whole
   * segment.
   */
  private async skip(): Promise<void> {
    const next = this.firstSegment;
    const gap = { begin: this.reached, end: next };
    await this.store.write(GAPS + stretchName(gap), Buffer.from('{}'), { ifAbsent: true });
    this.lastGap = gap;
    this.pieces = new TailPieces(next);
    this.reached = next;
  }

  /**
   * Removes replaced pieces. Pieces left by a crash or an error are duplicates; retention removes them with
   * their segment.
   */
  private async remove(segment: Lsn, pieces: readonly Stretch[]): Promise<void> {
    for (const piece of pieces) await this.store.delete(pieceName(segment, piece, this.form));
  }

  /** The first segment whose beginning this node has. */
  private get firstSegment(): Lsn {
    return this.segmentOf(lsn(this.source.begin() + this.form.segmentSize - 1));
  }

  private segmentOf(at: Lsn): Lsn {
    return lsn(at - (at % this.form.segmentSize));
  }
}

export function otherHistory({ objects }: VolumeStore, end: Lsn): DbError {
  return new DbError(
    'BACKUP_OTHER_HISTORY',
    `${objects.url} has different WAL for this volume, up to ${formatLsn(end)}: another copy of the cluster has written it, or this one was reverted to an older copy`,
    { hint: 'Send backups to another destination: aurora backup configure --to' },
  );
}

export interface LogComparison {
  /** behind: the archive has more WAL. unknown: they have no WAL at the same LSNs. */
  readonly verdict: 'continues' | 'differs' | 'behind' | 'unknown';
  /** The end of the archive. */
  readonly end: Lsn;
}

/** Compares the last segment that both have. Any WAL continues an empty archive. Throws the errors of VolumeStore. */
export async function compareLog(
  store: VolumeStore,
  form: SegmentForm,
  source: CommittedSource,
): Promise<LogComparison> {
  const listing = await LogListing.read(store, form, {});
  const end = listing.farthest;
  if (end === 0) return { verdict: 'continues', end };
  const upTo = Math.min(end, source.end());
  const from = lsn(Math.max(source.begin(), upTo - 1 - ((upTo - 1) % form.segmentSize)));
  const isComparable = from < upTo && listing.from(from).end >= upTo;
  const archived = await ArchivedLog.open(store, form, from);
  for (let at = from; isComparable && at < upTo;) {
    const bytes = (await archived.read(at)).subarray(0, upTo - at);
    const next = lsn(at + bytes.length);
    if (!bytes.equals(await source.read(at, next))) return { verdict: 'differs', end };
    at = next;
  }
  if (upTo < end) return { verdict: 'behind', end };
  return { verdict: isComparable ? 'continues' : 'unknown', end };
}

/**
 * Returns the first segment of an archive that another node began later than our WAL begins; null if there is
 * none.
 */
async function beginOfArchive(
  store: VolumeStore,
  { segmentSize }: SegmentForm,
  stored: ReadonlySet<number | null>,
): Promise<Lsn | null> {
  // The first segment may still be incomplete.
  const tails = (await store.names(TAIL)).map((name) => stretchOf(name)?.begin ?? null);
  const begins = [...stored, ...tails].filter((at) => at !== null);
  return begins.length === 0 ? null : lsn(Math.min(...begins.map((at) => at - (at % segmentSize))));
}

/** Returns the last segment of an archive that has no WAL from `before` on; null if there is none. */
async function endOfArchive(store: VolumeStore, form: SegmentForm, before: Lsn): Promise<Lsn | null> {
  let last: Lsn | null = null;
  const extend = (at: Lsn | null): void => {
    if (at !== null && at < before && at > (last ?? -1)) last = at;
  };
  for await (const page of store.list(WALS))
    for (const { name } of page) {
      const begin = walStart(name, form);
      extend(begin === null ? null : lsn(begin + form.segmentSize));
    }
  // The first segment may be incomplete.
  for (const name of await store.names(TAIL)) {
    const begin = stretchOf(name)?.begin;
    extend(begin === undefined ? null : lsn(begin - (begin % form.segmentSize)));
  }
  return last;
}

interface Piece extends Stretch {
  /** The number of uploads merged into this piece. */
  readonly pushes: number;
}

/**
 * The pieces of the unfinished segment. A new piece absorbs the preceding ones that are no larger, like
 * carries in a binary counter. So a segment that takes a week to fill has about a dozen pieces at any time,
 * and each byte is uploaded about as many times.
 */
export class TailPieces {
  private pieces: readonly Piece[] = [];

  constructor(begin: Lsn, stored: readonly Stretch[] = []) {
    this.pieces = chainOf(begin, stored).map((stretch) => ({ ...stretch, pushes: 1 }));
  }

  get all(): readonly Stretch[] {
    return this.pieces;
  }

  /** Plans the next piece, up to `end`, and the pieces that it replaces once it is written. */
  next(begin: Lsn, end: Lsn): { piece: Stretch; replaced: readonly Stretch[]; written(): void } {
    const kept = [...this.pieces];
    const replaced: Piece[] = [];
    let piece: Piece = { begin, end, pushes: 1 };
    for (let last = kept.at(-1); last && last.pushes <= piece.pushes; last = kept.at(-1)) {
      piece = { begin: last.begin, end, pushes: piece.pushes + last.pushes };
      replaced.push(kept.pop()!);
    }
    return { piece, replaced, written: () => (this.pieces = [...kept, piece]) };
  }
}

/**
 * Attempts to read a piece that is replaced right after it was listed. Each replacement takes at least a
 * second.
 */
const ATTEMPTS_MAX = 5;
/** Four segments of the usual size. */
const AHEAD_BYTES = 64 * 1024 * 1024;
/** A replay downloads again what a search has read beyond this amount. */
const SEARCHED_BYTES_MAX = 128 * 1024 * 1024;

/** The first WAL that the last search of a store has read, until a replay takes it. */
const searched = new WeakMap<VolumeStore, { begin: Lsn; end: Lsn; parts: Buffer[] }>();

/** Reads the archived WAL from an LSN up to the first gap. */
export class ArchivedLog {
  private constructor(
    private readonly store: VolumeStore,
    private readonly form: SegmentForm,
    private readonly run: LogRun,
  ) {}

  /** Lists the WAL from the segment of `from` on. Throws the same errors as VolumeStore. */
  static async open(store: VolumeStore, form: SegmentForm, from: Lsn): Promise<ArchivedLog> {
    return new ArchivedLog(store, form, (await LogListing.read(store, form, { from })).from(from));
  }

  /** The first gap, or the end of the archive. */
  get end(): Lsn {
    return this.run.end;
  }

  /**
   * Returns the WAL from `at` to the end of the object that contains it. Throws BACKUP_LOG_GONE at the end of
   * the archive.
   */
  async read(at: Lsn): Promise<Buffer> {
    let newer: ArchivedLog | null = null;
    for (let attempts = 1; ; attempts++)
      try {
        const bytes = await (newer ?? this).readListed(at);
        return newer ? bytes.subarray(0, this.end - at) : bytes;
      } catch (err) {
        // The archive grows meanwhile: the piece may have become part of a larger one, or of a whole segment.
        if (!isDbError(err, 'BACKUP_NO_OBJECT') || attempts === ATTEMPTS_MAX) throw err;
        newer = await ArchivedLog.open(this.store, this.form, at);
        if (newer.end <= at) throw err;
      }
  }

  /**
   * Yields the WAL from `from` to the end of the object that reaches `until`. Objects are fetched ahead, but the error
   * of one is thrown only when the caller asks for its WAL. Throws like read().
   */
  stream(from: Lsn, until: number): AsyncGenerator<Buffer, void> {
    return fetchAhead(
      this.stretches(from, until),
      (stretch) => this.readStretch(stretch),
      AHEAD_BYTES,
      ({ begin, end }) => Math.max(end - begin, AHEAD_BYTES / REQUESTS_AT_ONCE),
    );
  }

  /** Like stream() to the end, for the search for a restore's target. It keeps the first WAL for replay(). */
  async *search(from: Lsn): AsyncGenerator<Buffer, void> {
    const kept = { begin: from, end: from, parts: [] as Buffer[] };
    searched.set(this.store, kept);
    for await (const bytes of this.stream(from, this.end)) {
      if (kept.end - kept.begin < SEARCHED_BYTES_MAX) {
        kept.parts.push(bytes);
        kept.end = lsn(kept.end + bytes.length);
      }
      yield bytes;
    }
  }

  /** Like stream(), but does not download what search() has kept. */
  async *replay(from: Lsn, until: number): AsyncGenerator<Buffer, void> {
    const kept = searched.get(this.store);
    searched.delete(this.store);
    const parts = kept?.begin === from && kept.end <= this.end ? kept.parts : [];
    let at = from;
    for (let bytes = parts.shift(); bytes && at < until; bytes = parts.shift()) {
      yield bytes;
      at = lsn(at + bytes.length);
    }
    yield* this.stream(at, until);
  }

  /** Divides the WAL at the ends of its objects. */
  private *stretches(from: Lsn, until: number): Generator<Stretch, void> {
    const { segmentSize } = this.form;
    const { wholeUpTo, pieces } = this.run;
    for (let begin = from; begin < until;) {
      const end = lsn(
        begin < wholeUpTo
          ? begin - (begin % segmentSize) + segmentSize
          : (pieces.find((piece) => begin < piece.end)?.end ?? until),
      );
      yield { begin, end };
      begin = end;
    }
  }

  /** The object that was listed may have been replaced by others, with other ends. */
  private async readStretch({ begin, end }: Stretch): Promise<Buffer> {
    const bytes = (await this.read(begin)).subarray(0, end - begin);
    const reached = lsn(begin + bytes.length);
    return reached < end ? Buffer.concat([bytes, await this.readStretch({ begin: reached, end })]) : bytes;
  }

  private async readObject(name: string, offset: number): Promise<Buffer> {
    const bytes = await this.store.read(name);
    if (bytes.length <= offset) throw this.store.damaged(name, `it has only ${bytes.length} bytes of WAL`);
    return bytes.subarray(offset);
  }

  private async readListed(at: Lsn): Promise<Buffer> {
    if (at < this.run.wholeUpTo) return this.readObject(walName(at, this.form), at % this.form.segmentSize);
    const piece = this.run.pieces.find(({ begin, end }) => begin <= at && at < end);
    if (!piece)
      throw new DbError(
        'BACKUP_LOG_GONE',
        `the archived WAL ends at ${formatLsn(this.end)}, before ${formatLsn(at)}`,
      );
    return this.readObject(pieceName(at, piece, this.form), at - piece.begin);
  }
}

function pieceName(segment: Lsn, piece: Stretch, form: SegmentForm): string {
  return `${TAIL}${segmentName(segment, form)}/${stretchName(piece)}`;
}

/** Pieces of the segment that begins at `segment`. */
async function storedPieces(store: VolumeStore, segment: Lsn, form: SegmentForm): Promise<Stretch[]> {
  const names = await store.names(`${TAIL}${segmentName(segment, form)}/`);
  return names.map(stretchOf).filter((piece) => piece !== null);
}

const nameOf = (at: Lsn): string => FILES + stretchName({ begin: at, end: at });

/**
 * Marks the records of the archived WAL that carry genuine settings files. Any SQL user can write such a
 * record; only a code made with the cluster's secret proves it. Unencrypted backups lack the secret, so a
 * storage node records the LSNs of the records that it has verified.
 */
export class FileMarkers {
  private constructor(
    private readonly store: VolumeStore,
    private readonly noted: Set<Lsn>,
  ) {}

  /** Throws the same errors as VolumeStore. */
  static async open(store: VolumeStore): Promise<FileMarkers> {
    const names = await store.names(FILES);
    return new FileMarkers(store, new Set(names.flatMap((name) => stretchOf(name)?.end ?? [])));
  }

  /** Whether the record that ends at this LSN carries one of the volume's files. */
  has(endOfRecord: Lsn): boolean {
    return this.noted.has(endOfRecord);
  }

  /** Throws the same errors as VolumeStore; the caller then passes the same records again. */
  async add(endsOfRecords: readonly Lsn[]): Promise<void> {
    for (const at of endsOfRecords) {
      if (this.noted.has(at)) continue;
      await this.store.write(nameOf(at), Buffer.from('{}'), { ifAbsent: true });
      this.noted.add(at);
    }
  }
}
