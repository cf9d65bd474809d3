/**
 * Reads a volume's pages as of one LSN for a base backup, with pauses while clients need the node. In a spread
 * cluster, the stripes that this node cannot read come from their holders (holder-pages.ts).
 */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import type { BaseSource } from '../../../archive/base/base-writer.js';
import { DbError, isDbError } from '../../../base/errors.js';
import type { Lsn } from '../../../engine/lsn.js';
import { BLCKSZ } from '../../../engine/page/constants.js';
import { baseRowsInSteps, type BaseImage, type BaseRow } from '../../../engine/pages/upkeep/base.js';
import { contentsInSteps } from '../../../engine/pages/upkeep/base-contents.js';
import type { RebuildStep } from '../../../engine/pages/upkeep/rebuild.js';
import type { PageStore } from '../../../engine/pages/store.js';
import { isStriped, stripesOf } from '../../../engine/placement/striping.js';
import type { PageRun } from '../../../net/storage-client.js';
import { retrying } from '../../../base/time/waiting.js';
import type { BaseService } from '../pages/page-service.js';
import { clientReads } from '../giving-way.js';
import { takeSteps } from '../take-steps.js';
import type { HolderPages } from './holder-pages.js';

/**
 * A timer takes at least a millisecond, ten times the work on a small table, so small tables share a pause.
 */
const PAUSE_MS_MIN = 2;
/** Clients count as writing for this long after the WAL has grown. */
const WRITING_MS = 200;
/** How long one step waits for the backups of an instant restore. Its lease holds back garbage collection meanwhile. */
const FETCH_MS = 3_600_000;
const FETCH_AGAIN_MS = 500;

export interface NodeStateOptions {
  readonly committedAt: number;
  readonly fileSecret: string | null;
  readonly copies?: number | undefined;
  readonly request?: BaseSource['request'];
  readonly holders: Pick<HolderPages, 'fetch'>;
  archived(): Promise<void>;
  /** The end of the committed WAL. Default: it does not grow. */
  committedLsn?(): Lsn;
  /** Called at each step. Throws if the base backup is no longer wanted. */
  onStep(): void;
}

export class NodeState implements BaseSource {
  readonly control: BaseSource['control'];
  readonly committedAt: number;
  readonly fileSecret: string | null;
  readonly copies: number | undefined;
  readonly request: BaseSource['request'];
  readonly archived: () => Promise<void>;
  /** For the images of one step. */
  private memory = Buffer.alloc(0);
  private owedMs = 0;
  private seenLsn: Lsn | undefined;
  private grownAtMs = -Infinity;
  private listed: readonly RebuildStep[] | null = null;

  /** `lsn` must be applied, leased, and the last of its batch. Throws NODE_NO_PAGES. */
  constructor(
    private readonly pages: PageStore,
    private readonly base: BaseService,
    readonly lsn: Lsn,
    private readonly options: NodeStateOptions,
  ) {
    const snapshot = pages.controlSnapshot(lsn);
    if (snapshot?.lsn !== lsn) throw new DbError('NODE_NO_PAGES', 'this node has no pages yet');
    this.control = structuredClone(snapshot.state);
    this.committedAt = options.committedAt;
    this.fileSecret = options.fileSecret;
    this.copies = options.copies;
    this.request = options.request;
    this.archived = options.archived;
    this.seenLsn = options.committedLsn?.();
  }

  isBusy(): boolean {
    const [committed, nowMs] = [this.options.committedLsn?.(), performance.now()];
    if (committed !== this.seenLsn) this.grownAtMs = nowMs;
    this.seenLsn = committed;
    return nowMs - this.grownAtMs < WRITING_MS || clientReads.areFrequent;
  }

  async rows(): Promise<readonly BaseRow[]> {
    const rows = await this.inSteps(baseRowsInSteps(this.pages, this.lsn));
    this.listed = (await this.inSteps(contentsInSteps(rows))).parts;
    return rows;
  }

  /** They come from the rows, so the pages that are copied are those that a restore expects. */
  async parts(): Promise<readonly RebuildStep[]> {
    if (this.listed === null) await this.rows();
    return this.listed!;
  }

  images(step: RebuildStep, known: readonly Lsn[]): Promise<readonly BaseImage[]> {
    const run = { blkno: step.first, count: step.count, lsn: this.lsn };
    const read = (): Promise<readonly BaseImage[]> =>
      this.paced(() =>
        step.kind === 'slru'
          ? this.base.slru({ ...run, slru: step.slru }, known)
          : this.relation({ ...run, ...step.rel }, known),
      );
    return retrying(read, (err) => isDbError(err, 'PAGE_NOT_FETCHED'), FETCH_MS, FETCH_AGAIN_MS);
  }

  private async relation(run: PageRun, known: readonly Lsn[]): Promise<BaseImage[]> {
    const { striping } = this.pages.holdings;
    if (this.memory.length < run.count * BLCKSZ) this.memory = Buffer.allocUnsafeSlow(run.count * BLCKSZ);
    if (!striping || !isStriped(run.fork)) return this.base.relation(run, known, this.memory);
    const images: BaseImage[] = [];
    for (const { group, first, count } of stripesOf(striping, run.relNumber, run.blkno, run.count)) {
      const stripe = { ...run, blkno: first, count };
      const versions = known.slice(first - run.blkno, first - run.blkno + count);
      const own = await this.ownStripe(
        group,
        stripe,
        versions,
        this.memory.subarray((first - run.blkno) * BLCKSZ),
      );
      images.push(...(own ?? (await this.options.holders.fetch(group, stripe, versions))));
    }
    return images;
  }

  /** Null if this node lacks the group, or its history at that LSN. It may drop the group during the read. */
  private async ownStripe(
    group: number,
    run: PageRun,
    known: readonly Lsn[],
    into: Buffer,
  ): Promise<BaseImage[] | null> {
    if (this.pages.holdings.state(group) !== 'held') return null;
    try {
      return await this.base.relation(run, known, into);
    } catch (err) {
      if (isDbError(err, 'PAGE_NOT_HERE') || isDbError(err, 'PAGE_GONE_BY_GC')) return null;
      throw err;
    }
  }

  private inSteps<T>(steps: Generator<void, T>): Promise<T> {
    return takeSteps(steps, () => this.options.onStep());
  }

  /** While clients need the node, pauses for as long as the work took, so the pauses grow on a busy machine. */
  private async paced<T>(work: () => Promise<T>): Promise<T> {
    this.options.onStep();
    const begun = performance.now();
    const result = await work();
    this.owedMs += performance.now() - begun;
    if (this.owedMs < PAUSE_MS_MIN) return result;
    await (this.isBusy() ? sleep(this.owedMs) : turn());
    this.owedMs = 0;
    return result;
  }
}
