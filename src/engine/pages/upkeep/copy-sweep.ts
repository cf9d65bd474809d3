/**
 * Garbage collection's work on the deferred copies that the horizon has passed (rows/deferred-copies.ts). A copy that
 * no read can see any more is forgotten. Any other keeps its source's pages, as a point would. One that still exists
 * then gets its images, which frees the source. A test's database is dropped long before, so it never costs any.
 */
import { INVALID_LSN, type Lsn } from '../../lsn.js';
import { BLCKSZ } from '../../page/constants.js';
import { ChangeList } from '../rows/changes.js';
import { placeName, type DeferredCopy } from '../rows/deferred-copies.js';
import { OLDEST, PageVersionKey, REL_PREFIX } from '../rows/keys.js';
import type { RelationFork } from '../types.js';
import { oldestVisible } from '../versions/forks.js';
import { putDeferredImage } from '../writing/database-copy.js';
import { pointsOf, type Pass, type Sweep } from './pass.js';

const ROWS_PER_STEP = 256;
const PAGES_PER_STEP = 32;
/** A pass writes at most 128 MiB of images, so that many large copies do not keep it from removing garbage. */
const PAGES_PER_PASS = 16_384;
/** Copies stay deferred unless the disk would keep this much free, and room for a compaction of their images. */
const SPARE_BYTES = 512 * 1024 * 1024;
/** Enough for one entry of the change list. */
const ENTRY_BYTES = 64;
const NEWEST = Number.MAX_SAFE_INTEGER as Lsn;

export class CopySweeps {
  /** The pass has left images for the next one. */
  isUnfinished = false;
  /** The oldest first. */
  private readonly existing: DeferredCopy[] = [];
  private readonly page = Buffer.alloc(BLCKSZ);

  constructor(
    private readonly pass: Pass,
    private readonly freeBytes: () => number,
  ) {}

  /** Must run before any version is removed. */
  get first(): Sweep {
    return sweepOf(this.findNeeded());
  }

  get last(): Sweep {
    return sweepOf(this.writeCopies());
  }

  private *findNeeded(): Generator<void, void> {
    const { parts, horizon, points, pointsBySource } = this.pass;
    const passed: DeferredCopy[] = [];
    // The horizon may lie within a copy's record.
    for (let more = true; more; yield) {
      const some = parts.copies.between(passed.at(-1)?.at ?? INVALID_LSN, NEWEST, ROWS_PER_STEP);
      const before = some.filter(({ from }) => from < horizon);
      passed.push(...before);
      more = before.length === ROWS_PER_STEP;
    }
    // A copy is a reader of its source, which may be an older copy.
    for (const [i, copy] of passed.toReversed().entries()) {
      const { at, droppedAt = NEWEST } = copy;
      const readers = pointsBySource.get(placeName(copy.target)) ?? points;
      if (horizon < droppedAt || readers.some((point) => at <= point && point < droppedAt)) {
        const source = placeName(copy.source);
        pointsBySource.set(
          source,
          [...(pointsBySource.get(source) ?? points), copy.from].sort((a, b) => b - a),
        );
        if (droppedAt === NEWEST && at <= horizon) this.existing.unshift(copy);
      } else {
        parts.copies.remove(this.pass.batch, copy);
        this.write();
      }
      if (i % PAGES_PER_STEP === 0) yield;
    }
  }

  private *writeCopies(): Generator<void, void> {
    const { parts, batch } = this.pass;
    let left = PAGES_PER_PASS;
    for (const { target, source, from, at, next = [0, 0] as const } of this.existing) {
      const forks = yield* parts.forks.listInSteps(from, source.spcOid, source.dbOid);
      const blocks = forks.slice(next[0]).reduce((sum, { nblocks }) => sum + nblocks, -next[1]);
      if (this.freeBytes() < 2 * blocks * BLCKSZ + SPARE_BYTES) continue;
      for (let [fork, first] = next; ; yield) {
        // Ingest may have dropped the copy between two steps.
        const copy = parts.copies.current(target);
        if (copy?.at !== at) break;
        if (left <= 0) return void (this.isUnfinished = true);
        const rel = forks[fork];
        if (rel) {
          const end = Math.min(rel.nblocks, first + PAGES_PER_STEP);
          this.putImages(copy, { ...rel, ...target }, first, end);
          left -= end - first;
          [fork, first] = end < rel.nblocks ? [fork, end] : [fork + 1, 0];
          parts.copies.put(batch, { ...copy, next: [fork, first] });
        } else parts.copies.remove(batch, copy);
        this.write();
      }
    }
  }

  /** Each image goes below all that ingest has added, so it changes the result of no read. */
  private putImages(copy: DeferredCopy, rel: RelationFork, first: number, end: number): void {
    const { parts, batch, horizon, counters } = this.pass;
    if (first === end) return;
    const key = new PageVersionKey().setPage(rel, rel.fork, end - 1);
    const after = Buffer.from(key.endOf(OLDEST));
    // Drops and truncations only ever hide more, so the horizon and the points before it decide.
    const readers = [horizon, ...pointsOf(this.pass, key.bytes).filter((point) => point >= copy.at)];
    const seen = readers.flatMap((at) => {
      const version = parts.forks.rowAt(rel, rel.fork, at)?.version;
      return version?.exists ? { at, version } : [];
    });
    const isChanged = parts.db.keys(key.setBlock(first).newest(NEWEST), after, 1).length > 0;
    const isReadAt = ({ at, version }: (typeof seen)[number], blkno: number): boolean =>
      oldestVisible(version, blkno) <= copy.at &&
      (!isChanged ||
        parts.uncached.forChildren.versions(key.setBlock(blkno), at, copy.at).at(-1)?.lsn === copy.at);
    // An image that only a point reads must be visited, so that it goes with that point.
    if (readers.length > 1) {
      const changes = new ChangeList(ENTRY_BYTES);
      changes.pages(key.bytes, REL_PREFIX, first, end - 1);
      changes.append(parts.db, batch, horizon + 1);
    }
    const bulk = { rows: parts.uncached.chainReader(after, end - first), page: this.page };
    for (let blkno = first; blkno < end; blkno++) {
      if (!seen.some((reader) => isReadAt(reader, blkno))) continue;
      if (putDeferredImage(parts, batch, copy, { ...rel, blkno }, bulk)) counters.pagesCopied++;
    }
  }

  private write(): void {
    this.pass.batch.write(false);
    this.pass.parts.copies.written();
  }
}

function sweepOf(steps: Generator<void, void>): Sweep {
  return { step: () => !steps.next().done };
}
