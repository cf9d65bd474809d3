/** Trims the oldest history of a node's volumes, open or closed, when their disk is about to be full. */
import type { Logger } from 'pino';
import { errorMessage } from '../../../base/errors.js';
import type { GcService, SpareHistory } from '../../volume/history/gc-service.js';
import { RESUME_RESERVES, type DiskGuard } from '../disk-guard.js';
import type { Branch, Branches } from './branches.js';
import type { Volumes } from './volumes.js';

export interface TrimmerParts {
  readonly homeId: string;
  readonly disk: Pick<DiskGuard, 'full' | 'usableBytes' | 'writtenBytes'>;
  readonly reserveBytes: number;
  readonly volumes: Pick<Volumes, 'find' | 'visit' | 'with'>;
  readonly branches: Pick<Branches, 'ready'>;
  now(): number;
}

interface Candidate extends SpareHistory {
  readonly volumeId: string;
}

const MIB = 1024 * 1024;
/** The free space to keep, in multiples of the reserve. Compactions get half the largest store on top, up to a limit. */
const WANTED_RESERVES = 3;
const COMPACTION_RESERVES_MAX = 32;
/** A byte of WAL takes space in the WAL and in the pages, and often in a compute's files on the same disk. */
const TRIMMED_PER_WRITTEN = 4;
/** History frees its WAL, and about as much in page versions. */
const FREED_PER_TRIMMED = 2;
/** Another program may need the disk only for a moment, whereas history never comes back. */
export const PATIENCE_MS = 10_000;
/** On a full disk, the space of one step gets this long to come back before the next. */
const STEP_MS = 2000;
/** A closed branch that is smaller has no WAL segment to trim, and is not worth opening. */
const BRANCH_BYTES_MIN = 16 * MIB;
/** Opening a branch writes to its page store. */
const OPENING_BYTES = 8 * MIB;

/**
 * While the node accepts WAL, history goes only in proportion to the WAL that arrives. So a disk that others have filled
 * costs an idle node nothing. A full node trims what it needs to accept WAL again, provided that it has as much.
 */
export class HistoryTrimmer {
  private working: Promise<void> | null = null;
  private isStopped = false;
  /** When the shortage began; null without one. */
  private shortSinceMs: number | null = null;
  /** Whether the node's own WAL has cost history during this shortage. */
  private isOwnShortage = false;
  private steppedMs = -Infinity;
  private writtenBytes = 0;
  /** What closed branches can spare, until they are opened again. */
  private readonly closed = new WeakMap<
    Branch,
    { readonly closings: number; readonly spare: SpareHistory }
  >();
  private lastError: string | null = null;

  constructor(
    private readonly parts: TrimmerParts,
    private readonly logger: Logger,
  ) {}

  /** Call it after each measurement of the disk. Resolves when the step has ended, and never rejects. */
  check(): Promise<void> {
    if (this.isStopped) return Promise.resolve();
    return (this.working ??= this.step()
      .catch((err: unknown) => this.failed(err))
      .finally(() => (this.working = null)));
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.working;
  }

  private async step(): Promise<void> {
    const { disk, reserveBytes } = this.parts;
    const now = this.parts.now();
    const written = disk.writtenBytes - this.writtenBytes;
    this.writtenBytes = disk.writtenBytes;
    const lacking = this.wantedBytes - disk.usableBytes;
    this.shortSinceMs = lacking > 0 ? (this.shortSinceMs ?? now) : null;
    this.isOwnShortage = lacking > 0 && (this.isOwnShortage || (!disk.full && written > 0));
    if (this.shortSinceMs === null) return;
    if (!disk.full) {
      if (written > 0)
        await this.trim(await this.candidates(), Math.min(lacking, TRIMMED_PER_WRITTEN * written));
      return;
    }
    if (now - this.shortSinceMs < PATIENCE_MS || now - this.steppedMs < STEP_MS) return;
    this.steppedMs = now;
    const needed = RESUME_RESERVES * reserveBytes - disk.usableBytes;
    const candidates = await this.candidates();
    const spare = candidates.reduce((sum, { bytes }) => sum + bytes, 0);
    // After its own writes, a little more may be all that a compaction lacks, which then frees far more.
    if (needed > 0 && (FREED_PER_TRIMMED * spare >= needed || (this.isOwnShortage && spare <= reserveBytes)))
      await this.trim(candidates, Math.max(needed / FREED_PER_TRIMMED, reserveBytes / 8));
  }

  /** See DiskGuard. */
  get uncollectedBytes(): number {
    return this.open.reduce((sum, gc) => sum + gc.uncollectedBytes, 0);
  }

  private get open(): GcService[] {
    const { homeId, branches, volumes } = this.parts;
    const ids = [homeId, ...branches.ready.map(({ row }) => row.volumeId)];
    return ids.flatMap((id) => volumes.find(id)?.history.gc ?? []);
  }

  private get wantedBytes(): number {
    const { reserveBytes } = this.parts;
    const stores = this.open.map(({ disk }) => disk.pagesBytes);
    const compaction = Math.min(Math.max(...stores) / 2, COMPACTION_RESERVES_MAX * reserveBytes);
    return WANTED_RESERVES * reserveBytes + compaction;
  }

  /** The volumes that can spare history, with the oldest first. */
  private async candidates(): Promise<Candidate[]> {
    const { homeId, branches, volumes } = this.parts;
    const found: Candidate[] = [{ volumeId: homeId, ...volumes.find(homeId)!.history.gc.spare }];
    for (const branch of branches.ready) {
      const { volumeId } = branch.row;
      const spare =
        volumes.find(volumeId)?.history.gc.spare ??
        (await this.spareOfClosed(branch).catch((err: unknown) => this.failed(err)));
      if (spare) found.push({ volumeId, ...spare });
    }
    return found.filter(({ bytes }) => bytes > 0).sort((a, b) => a.since - b.since);
  }

  private async spareOfClosed(branch: Branch): Promise<SpareHistory | null> {
    const { disk, volumes } = this.parts;
    if (this.isStopped || disk.usableBytes < OPENING_BYTES) return null;
    const known = this.closed.get(branch);
    if (known?.closings === branch.closings) return known.spare;
    let spare: SpareHistory = { since: 0, bytes: 0 };
    let { closings } = branch;
    // Set first, so that a branch that cannot be opened is not tried at every step.
    this.closed.set(branch, { closings, spare });
    if ((await branch.use.bytes()) < BRANCH_BYTES_MIN) return null;
    spare = await volumes.visit('space', branch.row.volumeId, async ({ history: { gc } }) => {
      await gc.measured();
      // The closing that ends this visit changes nothing.
      closings = branch.closings + 1;
      return gc.spare;
    });
    if (!spare.isWaiting) this.closed.set(branch, { closings, spare });
    return spare;
  }

  private async trim(candidates: readonly Candidate[], bytes: number): Promise<void> {
    let left = Math.ceil(bytes);
    for (const { volumeId } of candidates) {
      if (left <= 0 || this.isStopped) return;
      try {
        left -= await this.parts.volumes.with(volumeId, ({ history }) => history.gc.trim(left));
      } catch (err) {
        this.failed(err);
      }
      const branch = this.parts.branches.ready.find(({ row }) => row.volumeId === volumeId);
      if (branch) this.closed.delete(branch);
    }
  }

  private failed(err: unknown): void {
    const message = errorMessage(err);
    if (!this.isStopped && message !== this.lastError)
      this.logger.warn({ err }, `history is not trimmed for disk space: ${message}`);
    this.lastError = message;
  }
}
