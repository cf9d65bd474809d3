/**
 * Copies groups of pages into one of the node's volumes from its peers (engine/pages/upkeep/fill.ts), in fills of
 * bounded size and at a limited rate.
 *
 * A store has one fill at a time, and removes no history meanwhile. So a fill must not stay stuck: groups that make
 * no progress for as long as a lease lasts are abandoned, the others are finished, and the abandoned ones are filled
 * again later.
 */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import { errorMessage, isDbError } from '../../../base/errors.js';
import { formatLsn, lsn } from '../../../engine/lsn.js';
import { BLCKSZ } from '../../../engine/page/constants.js';
import type { BaseImage } from '../../../engine/pages/upkeep/base.js';
import { dropGroups } from '../../../engine/pages/upkeep/drop.js';
import { GroupFill, type FillRound, type FillStep } from '../../../engine/pages/upkeep/fill.js';
import { groupBlocksInSteps } from '../../../engine/pages/upkeep/group-sizes.js';
import { isBehind } from '../../../engine/pages/writing/database-copy.js';
import { groupsIn, hasGroup, type GroupMask } from '../../../engine/placement/group-mask.js';
import { without } from '../../../engine/placement/mask-algebra.js';
import { batchOf, namedMask, type VolumeHoldings } from '../../../engine/placement/moves.js';
import type { Volume } from '../../volume/volume.js';
import { fetchChecked } from './checked-pages.js';
import { FillSources, type Outages } from './fill-sources.js';
import {
  assertOpen,
  groupsText,
  livePeers,
  takeStepsIn,
  type MoveParts,
  type Waiting,
} from './move-parts.js';

/** Steps that are being fetched at a time. Small relations would otherwise cost a round trip each. */
const FETCHES_AHEAD = 12;
/** Pause before checking again whether RocksDB has caught up. */
const BEHIND_MS = 20;
/** A fill waits this long for its node to reach the history of the holders. */
const CATCH_UP_MS = 5000;
/** A group whose pages could not be fetched is left alone for this many leases, so that the others get their turn. */
const REST_LEASES = 5;
/** The rate is averaged over one to two of these. */
const RATE_MS = 5000;
const DISK_SPACE = 'free disk space';

/** The fill that is running. */
interface Progress {
  readonly volumeId: string;
  pagesLeft: number;
  pagesDone: number;
  /** Two earlier values of `pagesDone`, the older first. */
  marks: [Mark, Mark];
}

interface Mark {
  readonly atMs: number;
  readonly pages: number;
}

export class Filler {
  copiedBytes = 0;
  private progress: Progress | null = null;
  /** The blocks in each group of the home volume, and the placement under which they were counted. */
  private sizes: { readonly version: number; readonly blocks: readonly number[] } | null = null;
  private readonly outages: Outages = new Map();
  /** For each volume, since when its fill has made no progress. */
  private readonly stalls = new Map<string, number>();
  private resting: { volumeId: string; group: number; untilMs: number; why: string }[] = [];

  constructor(private readonly parts: MoveParts) {}

  /** The volume that it is copying into; null if none. */
  get volumeId(): string | null {
    return this.progress?.volumeId ?? null;
  }

  get bytesPerSecond(): number {
    if (!this.progress) return 0;
    const [{ atMs, pages }] = this.progress.marks;
    const seconds = Math.max(0.1, (performance.now() - atMs) / 1000);
    return Math.round(((this.progress.pagesDone - pages) * BLCKSZ) / seconds);
  }

  /** Why a group is being left alone; null if none is. */
  get lastError(): string | null {
    return this.resting.find(({ untilMs }) => untilMs > performance.now())?.why ?? null;
  }

  /** Counts the home volume and the fill that is running: most pages of other branches are shared. */
  bytesLeft(home: VolumeHoldings, named: GroupMask): number {
    const begun = this.volumeId === home.volumeId ? home.filling : '';
    const missing = groupsIn(without(without(named, home.held), begun));
    const blocks = missing.reduce((sum, group) => sum + (this.sizes?.blocks[group] ?? 0), 0);
    return (blocks + (this.progress?.pagesLeft ?? 0)) * BLCKSZ;
  }

  /** Counts the sizes for bytesLeft(), once for each placement. */
  async estimate(): Promise<void> {
    if (this.sizes?.version !== this.parts.placement.current!.version) await this.sizesOf(this.parts.home);
  }

  /** What a new fill would wait for, as far as gossip tells. It opens no branch and sends no message. */
  obstacle(volumeId: string, groups: GroupMask): Waiting {
    if (this.parts.disk.short) return DISK_SPACE;
    const wanted = this.awake(volumeId, groupsIn(groups));
    if (wanted.length === 0) return `another attempt to copy ${groupsText(groupsIn(groups))}`;
    const masks = livePeers(this.parts).map(({ status }) => status.moves!.heldInAny);
    return wanted.some((group) => masks.some((mask) => hasGroup(mask, group))) ? null : noHolder(wanted);
  }

  /** Begins a fill, and runs it. `allowed`: the groups that the rules allow at the moment of the call. */
  async begin(volume: Volume, allowed: () => GroupMask): Promise<Waiting> {
    const { parts } = this;
    const { pages } = volume;
    const wanted = this.awake(volume.id, groupsIn(allowed()));
    if (wanted.length === 0) return null;
    const blocks = await this.sizesOf(volume);
    const sources = new FillSources(parts, volume, this.outages);
    let fill: GroupFill | null = null;
    try {
      // The lease comes first, or the holders' horizon could pass the LSN of the fill before they know of it.
      await sources.find(wanted, pages.appliedLsn);
      const held = wanted.filter((group) => sources.historiesOf(group).length > 0);
      if (held.length === 0) return noHolder(wanted);
      const batch = batchOf(held, blocks);
      const needed = lsn(Math.max(...batch.flatMap((group) => sources.historiesOf(group))));
      try {
        await volume.ingest.waitApplied(needed, CATCH_UP_MS);
      } catch (err) {
        if (!isDbError(err, 'NODE_BEHIND')) throw err;
        return `the WAL up to ${formatLsn(needed)}, where the history of the other nodes begins`;
      }
      await pages.flush();
      assertOpen(parts, volume);
      const still = allowed();
      const groups = batch.filter((group) => hasGroup(still, group));
      if (groups.length === 0) return null;
      fill = parts.inventory.change(volume, () => GroupFill.begin(pages, groups));
    } finally {
      if (!fill) await sources.release();
    }
    this.stalls.delete(volume.id);
    parts.logger.info(
      { volumeId: volume.id, groups: fill.groups, lsn: formatLsn(fill.lsn) },
      `copying ${groupsText(fill.groups)} from other nodes`,
    );
    return this.run(volume, fill, sources);
  }

  /** Continues the fill that was begun, perhaps before a crash. */
  async resume(volume: Volume): Promise<Waiting> {
    const fill = GroupFill.resume(volume.pages);
    if (!fill) return null;
    const sources = new FillSources(this.parts, volume, this.outages);
    const isStalled = this.isStalled(volume);
    if (this.parts.disk.short) {
      if (!isStalled) return DISK_SPACE;
      this.abandon(volume, fill.groups, 'the disk is nearly full');
      return null;
    }
    await sources.find(fill.groups, fill.lsn);
    assertOpen(this.parts, volume);
    const lost = fill.groups.filter((group) => sources.historiesOf(group).every((from) => from > fill.lsn));
    if (lost.length === 0) return this.run(volume, fill, sources);
    // A holder that is away may come back, but history that is gone does not.
    const gone = isStalled ? lost : lost.filter((group) => sources.historiesOf(group).length > 0);
    if (gone.length === 0) return noHolder(lost);
    this.abandon(volume, gone, `no connected node has the pages as of ${formatLsn(fill.lsn)}`);
    if (gone.length === fill.groups.length) await sources.release();
    return null;
  }

  /** Discards groups that are filling. The fill continues with its other groups where it was. */
  abandon(volume: Volume, groups: readonly number[], why: string): void {
    const filling = groups.filter((group) => volume.pages.holdings.state(group) === 'filling');
    if (filling.length === 0) return;
    this.parts.inventory.change(volume, () => dropGroups(volume.pages, filling));
    this.stalls.delete(volume.id);
    this.parts.logger.info(
      { volumeId: volume.id, groups: filling },
      `the copy of ${groupsText(filling)} is abandoned: ${why}`,
    );
  }

  /** After a failure or an interruption the leases stay, for the next attempt. */
  private async run(volume: Volume, fill: GroupFill, sources: FillSources): Promise<Waiting> {
    const { parts } = this;
    const ended = new AbortController();
    const keeping = sources.keep(fill.groups, fill.lsn, ended.signal);
    const mark = { atMs: performance.now(), pages: 0 };
    const progress: Progress = { volumeId: volume.id, pagesLeft: 0, pagesDone: 0, marks: [mark, mark] };
    this.progress = progress;
    try {
      const isDone = await this.complete(volume, fill, sources, progress);
      if (!isDone && parts.disk.short) return DISK_SPACE;
      if (!isDone && fill.groups.some((group) => this.isNamed(group))) return null;
    } finally {
      this.progress = null;
      ended.abort();
    }
    this.stalls.delete(volume.id);
    await keeping; // a renewal must not overtake the release
    await sources.release();
    return null;
  }

  /** False: it was interrupted by a new placement, or by a lack of disk space. */
  private async complete(
    volume: Volume,
    fill: GroupFill,
    sources: FillSources,
    progress: Progress,
  ): Promise<boolean> {
    const { parts } = this;
    for (let isDone = false; !isDone;) {
      const round = await takeStepsIn(parts, volume, fill.roundInSteps());
      if (round === null) {
        await volume.pages.flush();
        isDone = await takeStepsIn(parts, volume, fill.finishInSteps());
      } else if (!(await this.copy(volume, fill, round, sources, progress))) return false;
    }
    parts.inventory.record(volume);
    parts.logger.info(
      { volumeId: volume.id, groups: fill.groups, pages: progress.pagesDone },
      `the copy of ${groupsText(fill.groups)} is complete`,
    );
    return true;
  }

  /** Copies the pages of a round. Returns false as complete() does. */
  private async copy(
    volume: Volume,
    fill: GroupFill,
    round: FillRound,
    sources: FillSources,
    progress: Progress,
  ): Promise<boolean> {
    const { parts } = this;
    const { stop: signal, logger } = parts;
    const { bytesPerSecond, batchPages } = volume.config.rebuild;
    const onWrong = (page: string, peer: string): void =>
      logger.warn(
        { volumeId: volume.id, peer },
        `${page} is wrong on node ${peer}; the majority's is copied`,
      );
    const steps = round.steps(batchPages);
    const fetches: { step: FillStep; images: Promise<BaseImage[]> }[] = [];
    let placement = null;
    let dueMs = performance.now();
    progress.pagesLeft = round.pages;
    for (;;) {
      assertOpen(parts, volume);
      if (parts.disk.short) return false;
      if (placement !== parts.placement.current && !fill.groups.every((group) => this.isNamed(group)))
        return false;
      placement = parts.placement.current;
      parts.pace.markActive();
      if (isBehind(volume.pages.parts.db)) {
        await sleep(BEHIND_MS, undefined, { signal });
        continue;
      }
      const next = fetches.length < FETCHES_AHEAD ? steps.next().value : undefined;
      if (next) {
        const known = fill.known(next);
        const images = fetchChecked(sources, next, known, onWrong);
        images.catch(() => undefined); // awaited below, unless one before it fails
        fetches.push({ step: next, images });
        if (known.length > 0) await turn(); // finding them takes a millisecond or two
        continue;
      }
      const first = fetches.shift();
      if (!first) return true;
      const images = await first.images.catch((err: unknown) => this.failed(volume, first.step, err));
      assertOpen(parts, volume);
      fill.put(first.step, images);
      const bytes = images.reduce((sum, { image }) => sum + image.length, 0);
      this.count(progress, first.step.count, bytes);
      const now = performance.now();
      // Time that was lost in a pause is not made up for.
      dueMs = Math.max(dueMs, now - BEHIND_MS) + (bytesPerSecond > 0 ? (bytes / bytesPerSecond) * 1000 : 0);
      await (dueMs - now > 1 ? sleep(dueMs - now, undefined, { signal }) : turn());
    }
  }

  private count(progress: Progress, pages: number, bytes: number): void {
    const now = performance.now();
    this.stalls.delete(progress.volumeId);
    this.copiedBytes += bytes;
    progress.pagesLeft -= pages;
    progress.pagesDone += pages;
    const [, newer] = progress.marks;
    if (now - newer.atMs >= RATE_MS) progress.marks = [newer, { atMs: now, pages: progress.pagesDone }];
  }

  private failed(volume: Volume, { group, lsn: at }: FillStep, err: unknown): never {
    assertOpen(this.parts, volume);
    volume.rebuild.fillFailed({ group, lsn: at, isUnreadable: isDbError(err, 'PAGE_STORE_DAMAGED') });
    if (this.isStalled(volume)) {
      const why = errorMessage(err);
      this.abandon(volume, [group], why);
      const untilMs = performance.now() + REST_LEASES * volume.config.retention.leaseMs;
      this.resting.push({ volumeId: volume.id, group, untilMs, why });
    }
    throw err;
  }

  /** The first call since the last progress starts the clock. */
  private isStalled({ id, config }: Volume): boolean {
    const now = performance.now();
    if (!this.stalls.has(id)) this.stalls.set(id, now);
    return now - this.stalls.get(id)! >= config.retention.leaseMs;
  }

  /** The groups that are not being left alone. */
  private awake(volumeId: string, groups: readonly number[]): number[] {
    this.resting = this.resting.filter(({ untilMs }) => untilMs > performance.now());
    return groups.filter((group) => !this.resting.some((r) => r.volumeId === volumeId && r.group === group));
  }

  private isNamed(group: number): boolean {
    return hasGroup(namedMask(this.parts.placement.current!, this.parts.nodeId), group);
  }

  private async sizesOf(volume: Volume): Promise<number[]> {
    const { version, striping } = this.parts.placement.current!;
    const blocks = await takeStepsIn(this.parts, volume, groupBlocksInSteps(volume.pages, striping));
    if (volume === this.parts.home) this.sizes = { version, blocks };
    return blocks;
  }
}

function noHolder(groups: readonly number[]): string {
  return `a node that holds ${groupsText(groups)}`;
}
