/**
 * The durable list of the branches that a storage node knows. Creates and drops the node's copies of them,
 * and keeps those that are ready in the map of volumes.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from 'pino';
import { isThere } from '../../../base/absent-files.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import type { Recovered } from '../../../engine/log/index.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../../../engine/lsn.js';
import {
  pointAgain,
  releasePoint,
  retainedLsn,
  type SharedParent,
} from '../../../engine/pages/upkeep/share.js';
import type { HeldGroups } from '../../../engine/placement/held-groups.js';
import { sameConfiguration, type Configuration } from '../../../engine/quorum/index.js';
import { WHOLE, type Condition } from '../../../engine/repair/condition.js';
import { syncPath } from '../../../base/sync-path.js';
import type { BranchStatus } from '../../../net/node-status.js';
import { wrongVolume } from '../../../net/server.js';
import { checkBranchId, digestOf, isForgotten, isGone, type BranchRow } from '../../branch-row.js';
import { BRANCHES_DIRECTORY } from '../../directories.js';
import type { BranchMemory } from '../../identity.js';
import { DirectoryUse, isDiskFull } from '../../volume/disk.js';
import type { Volume } from '../../volume/volume.js';
import { buildBranch, walApart } from './build-branch.js';
import { listingOf } from './closed-files.js';
import type { OpenBranch } from './open-branch.js';
import type { Volumes, VolumeSpec } from './volumes.js';

export interface BranchesParts {
  /** The node's directory. */
  readonly dir: string;
  readonly nodeId: string;
  /** The volume that the node was made with; it has no row. */
  readonly homeId: string;
  readonly volumes: Volumes;
  readonly memory: BranchMemory;
  readonly open: OpenBranch;
}

export interface NewBranch {
  readonly volumeId: string;
  readonly at: Lsn;
  readonly configuration: Configuration;
}

export interface Branch {
  row: BranchRow;
  /** The WAL that this process wrote for the branch, until it is first opened. */
  made: { readonly log: Recovered; readonly atMs: number } | null;
  readonly use: DirectoryUse;
  /**
   * The stored condition is true only if they are complete. unchecked: not listed since the node's start. changed: not as
   * they were left, so the branch must be opened.
   */
  files: 'unchecked' | 'changed' | 'complete';
  /** BranchRow.listing as of its last closing, also if that was not stored. Null while it is open, or being opened. */
  listing?: string | null;
  /** How often this process has closed it. */
  closings: number;
  /** When this process learned of it, or last closed it while it had leases; by performance.now(). */
  leasesLostMs: number;
}

/**
 * Errors of a parent that no longer has the branch point. The branch's other nodes may have got it in time.
 */
const TOO_LATE = ['PAGE_GONE_BY_GC', 'LOG_GONE', 'LOG_DAMAGED', 'PAGE_STORE_DAMAGED', 'PAGE_PARENT_GONE'];

/** A WAL that this process wrote less than this long ago is trusted without reading it again. */
const JUST_MADE_MS = 10_000;

export class Branches {
  private readonly byId = new Map<string, Branch>();
  private readonly making = new Map<string, Promise<void>>();
  private readonly dropping = new Map<string, Promise<void>>();
  /**
   * Branches that were dropped before this node knew them: a peer's update about their creation may still
   * arrive.
   */
  private readonly droppedUnknown = new Set<string>();
  /** Null after a row has changed. */
  private cached: { readonly digest: string | undefined } | null = null;
  private stopping = false;

  constructor(
    private readonly parts: BranchesParts,
    private readonly logger: Logger,
  ) {
    for (const row of parts.memory.load())
      if (isForgotten(row, Date.now())) parts.memory.remove(row.volumeId);
      else this.keep(row).files = row.listing === undefined ? 'complete' : 'unchecked';
  }

  /** The branches whose creation or drop was interrupted, by a crash or an error. */
  get unfinished(): string[] {
    return this.rows
      .filter(({ state }) => state === 'making' || state === 'dropping')
      .map(({ volumeId }) => volumeId)
      .filter((volumeId) => !this.making.has(volumeId) && !this.dropping.has(volumeId));
  }

  /** Continues the creation or the drop of a branch, if it is unfinished. */
  async resume(volumeId: string): Promise<void> {
    const row = this.byId.get(volumeId)?.row;
    if (row?.state === 'making') await this.finish(row);
    else if (row?.state === 'dropping') await this.drop(volumeId);
  }

  /** Refuses further creations and drops, and waits for those in progress. */
  async stop(): Promise<void> {
    this.stopping = true;
    await Promise.allSettled(this.making.values());
    await Promise.allSettled(this.dropping.values());
  }

  get rows(): readonly BranchRow[] {
    return [...this.byId.values()].map(({ row }) => row);
  }

  /** The branches that this node has a copy of. */
  get ready(): readonly Branch[] {
    return [...this.byId.values()].filter(({ row }) => row.state === 'ready');
  }

  get counts(): { all: number; open: number } {
    const { ready } = this;
    return { all: ready.length, open: ready.filter(({ row }) => this.isOpen(row)).length };
  }

  /** See NodeStatus.branches. Undefined if there never was a branch. */
  get digest(): string | undefined {
    return (this.cached ??= { digest: digestOf(this.rows, Date.now()) }).digest;
  }

  find(volumeId: string): Branch | undefined {
    return this.byId.get(volumeId);
  }

  /**
   * The condition of this node's copy, open or closed. Its pages count as lacking until endRepair(). They are lost with
   * those of the parent, which shows only while the parent is open, so record the condition before its repair ends.
   */
  conditionOf({ row }: Branch): Condition {
    const stored = row.condition ?? WHOLE;
    const now = this.parts.volumes.find(row.volumeId)?.condition ?? this.whileClosed(row);
    return stored.pages === 'lacking' || this.isOrphan(row) ? { ...now, pages: 'lacking' } : now;
  }

  private whileClosed(row: BranchRow): Condition {
    const stored = row.condition ?? WHOLE;
    const isBehind = stored.log === 'whole' && (row.ownLsn ?? row.at) < this.owedLsn(row);
    return isBehind ? { ...stored, log: 'behind' } : stored;
  }

  /** A node that has left the branch is owed nothing. */
  private owedLsn({ configuration, commitLsn = INVALID_LSN }: BranchRow): Lsn {
    return configuration.members.some(({ id }) => id === this.parts.nodeId) ? commitLsn : INVALID_LSN;
  }

  /** Stores how far the commits of an open branch go, which announces that to the peers. Durable on return. */
  recordCommits({ row }: Branch, volume: Volume): void {
    const ownLsn = volume.stores.acceptor.readableLsn;
    if (row.state !== 'ready' || ownLsn === (row.ownLsn ?? row.at)) return;
    this.save({ ...row, ownLsn, commitLsn: ownLsn > (row.commitLsn ?? row.at) ? ownLsn : row.commitLsn });
  }

  /** The conditions of all copies on this node, by volume. */
  conditions(home: Volume): Map<string, Condition> {
    const ofBranches = this.ready.map((branch) => [branch.row.volumeId, this.conditionOf(branch)] as const);
    return new Map([[home.id, home.condition], ...ofBranches]);
  }

  /** Stores the condition of a branch that is ready, and returns whether it had changed. Durable on return. */
  recordCondition(branch: Branch): boolean {
    const condition = this.conditionOf(branch);
    if (branch.row.state !== 'ready' || isDeepStrictEqual(condition, branch.row.condition ?? WHOLE))
      return false;
    this.save({ ...branch.row, condition });
    return true;
  }

  /** Whether the pages that the branch shares are gone from its parent. False while the parent is closed or has no pages. */
  isOrphan({ volumeId, parentId, shares }: BranchRow): boolean {
    const [parent, volume] = [this.parts.volumes.find(parentId), this.parts.volumes.find(volumeId)];
    if (!parent || parent.pages.appliedLsn === 0) return false;
    const kept = retainedLsn(parent.pages, volumeId);
    if (!volume) return shares && kept === undefined;
    const { sharedFrom } = volume.pages;
    return sharedFrom !== null && sharedFrom.lsn !== kept;
  }

  /** Whether the branch is known to be dropped, or held by other nodes only. */
  isAbsent(volumeId: string): boolean {
    const row = this.byId.get(volumeId)?.row;
    return row !== undefined && row.state !== 'ready' && row.state !== 'making';
  }

  async list(): Promise<BranchStatus[]> {
    return Promise.all(
      this.ready.map(async ({ row, use }) => {
        const { volumeId, parentId, at } = row;
        return { volumeId, parentId, at, isOpen: this.isOpen(row), bytes: await use.bytes() };
      }),
    );
  }

  /**
   * Creates this node's copy of a new branch; does nothing if it exists. Throws BRANCH_EXISTS,
   * BRANCH_DROPPED, USAGE_BRANCH, NODE_FORGOT_BRANCHES, NODE_BEHIND, and the errors of buildBranch().
   */
  async make(parentId: string, branch: NewBranch, timeoutMs: number): Promise<void> {
    const { at, configuration } = branch;
    const volumeId = checkBranchId(branch.volumeId);
    if (volumeId === this.parts.homeId)
      throw new DbError('USAGE_BRANCH', `${volumeId} is the volume that branches are made of`);
    const known = this.byId.get(volumeId)?.row;
    if (known && isGone(known))
      throw new DbError('BRANCH_DROPPED', `branch ${volumeId} was dropped`, { reaction: 'usage' });
    const isSame = !known || (known.parentId === parentId && known.at === at);
    if (
      !isSame ||
      (known?.configuration.generation === 1 && !sameConfiguration(known.configuration, configuration))
    )
      throw new DbError(
        'BRANCH_EXISTS',
        `there is another branch ${volumeId}: of ${known!.parentId} at ${formatLsn(known!.at)}`,
        { reaction: 'usage' },
      );
    if (known?.state === 'ready') return;
    // The node may have had a copy of this very branch, and made promises there.
    if (this.parts.memory.isForgetful())
      throw new DbError(
        'NODE_FORGOT_BRANCHES',
        'this node has lost its stored state, and too few peers have sent it their list of branches so far',
      );
    await this.parts.volumes.with(parentId, (parent) => parent.ingest.waitApplied(at, timeoutMs));
    await this.finish({ volumeId, parentId, at, configuration, state: 'making', shares: true, droppedMs: 0 });
  }

  /** Deletes this node's copy of a branch. Throws BRANCH_HAS_BRANCHES, USAGE_BRANCH, NODE_STOPPING. */
  async drop(volumeId: string): Promise<void> {
    if (volumeId === this.parts.homeId)
      throw new DbError('USAGE_BRANCH', `${volumeId} is the volume that this node began with`);
    await this.making.get(volumeId)?.catch(() => undefined); // the caller of make() gets that error
    const branch = this.byId.get(volumeId);
    if (!branch) this.droppedUnknown.add(checkBranchId(volumeId));
    if (!branch || branch.row.state === 'dropped') return;
    const children = this.rows.filter((row) => row.parentId === volumeId && !isGone(row));
    if (children.length > 0)
      throw new DbError(
        'BRANCH_HAS_BRANCHES',
        `branch ${volumeId} has branches of its own: ${children.map((row) => row.volumeId).join(', ')}`,
        { reaction: 'usage', hint: 'Drop those first.' },
      );
    if (this.stopping) throw new DbError('NODE_STOPPING', 'this node is stopping');
    await once(this.dropping, volumeId, () => this.delete(branch));
  }

  /** Adopts a peer's row: a branch that it has, or has dropped. Throws NODE_BEHIND, BRANCH_HAS_BRANCHES. */
  async learn(theirs: BranchRow): Promise<void> {
    const { volumes, memory, nodeId } = this.parts;
    const { volumeId, parentId, configuration } = theirs;
    const ours = this.byId.get(volumeId)?.row;
    if (isForgotten(theirs, Date.now())) return;
    if (isGone(theirs)) {
      if (ours) await this.drop(volumeId);
      else this.save(theirs);
      this.droppedUnknown.delete(volumeId);
      return;
    }
    if (this.dropIfOrdered(theirs)) return;
    if (ours && (isGone(ours) || ours.state === 'making')) return;
    const member = configuration.members.find(({ id }) => id === nodeId);
    if (ours?.state === 'ready' || !member) {
      const isNewer = !ours || configuration.generation > ours.configuration.generation;
      const hasMore = (theirs.commitLsn ?? 0) > (ours?.commitLsn ?? 0);
      if (isNewer || hasMore)
        this.save({
          ...(ours ?? { ...theirs, state: 'elsewhere' }),
          ...(isNewer && { configuration }),
          ...(hasMore && { commitLsn: theirs.commitLsn }),
        });
      return;
    }
    // A founding member that never had a copy has promised nothing. Any other is rebuilt as after the loss of
    // its disk.
    if (!ours && configuration.generation === 1 && !memory.isForgetful() && volumes.has(parentId))
      try {
        await volumes.with(parentId, (parent) => parent.ingest.waitApplied(theirs.at, 0));
        if (!this.dropIfOrdered(theirs)) await this.finish({ ...theirs, state: 'making', shares: true });
        return;
      } catch (err) {
        if (!isDbError(err) || !TOO_LATE.includes(err.code)) throw err;
        this.logger.warn(
          { err, branch: volumeId },
          `branch ${volumeId} is copied from other nodes: ${err.message}`,
        );
      }
    // A directory that is still here counts: it has an identity.db of its own.
    const shares = await isThere(this.directoryOf(volumeId));
    if (this.dropIfOrdered(theirs)) return;
    const condition = { ...WHOLE, pages: 'lacking', vote: member.voter ? 'lost' : 'kept' } as const;
    this.save({ ...theirs, state: 'ready', shares, condition, listing: '' });
    await volumes.open(volumeId); // starts the rebuild
  }

  /**
   * Ends the repair of a branch whose pages are complete, and releases the parent's pages if it shares none.
   */
  async endRepair(branch: Branch): Promise<void> {
    const { volumes } = this.parts;
    const { volumeId, parentId, shares } = branch.row;
    const isWhole = (): boolean => volumes.find(volumeId)?.needsRepair === false;
    const isShared = (): boolean => volumes.find(volumeId)?.pages.sharedFrom !== null;
    if (shares && !isShared() && volumes.has(parentId))
      await volumes.with(parentId, async (parent) => {
        await parent.pages.flush();
        // The branch may be in repair again, and share pages by now.
        if (isWhole() && !isShared()) releasePoint(parent.pages, volumeId);
      });
    if (!isWhole()) return;
    const holdings = volumes.find(volumeId)!.pages.holdings.summary ?? undefined;
    this.save({ ...branch.row, shares: isShared(), condition: volumes.find(volumeId)!.condition, holdings });
  }

  /** Sets BranchRow.holdings of a branch that is ready. Durable on return. */
  recordHoldings(volumeId: string, holdings: HeldGroups | null | undefined): void {
    const row = this.byId.get(volumeId)?.row;
    if (row?.state === 'ready' && !isDeepStrictEqual(row.holdings, holdings)) this.save({ ...row, holdings });
  }

  /** Sets Branch.files by whether they have the names and sizes with which the branch left them. */
  async compareFiles(branch: Branch): Promise<void> {
    const { closings } = branch;
    const listing = await listingOf(this.directoriesOf(branch.row.volumeId));
    // Something else has asked for an opening meanwhile.
    if (branch.files === 'changed') return;
    // An open copy changes its files, and checks them itself.
    if (branch.files === 'complete' && (branch.listing === null || branch.closings !== closings)) return;
    branch.files = listing === (branch.listing ?? branch.row.listing) ? 'complete' : 'changed';
  }

  /** Adds or replaces a row. Durable on return. */
  save(row: BranchRow): Branch {
    this.parts.memory.save(row);
    return this.keep(row);
  }

  private keep(row: BranchRow): Branch {
    const { volumeId } = row;
    const branch = this.byId.get(volumeId) ?? {
      row,
      made: null,
      use: new DirectoryUse(...this.directoriesOf(volumeId)),
      files: 'complete',
      closings: 0,
      leasesLostMs: performance.now(),
    };
    branch.row = row;
    this.byId.set(volumeId, branch);
    this.cached = null;
    if (row.state === 'ready') this.parts.volumes.add(this.specOf(branch));
    return branch;
  }

  private specOf(branch: Branch): VolumeSpec {
    const { volumeId, parentId } = branch.row;
    return {
      volumeId,
      parentId,
      open: (budget, parent) => {
        const { row, made } = branch;
        branch.made = branch.listing = null;
        return this.parts.open({
          row,
          dir: this.directoryOf(volumeId),
          budget,
          leasesLostMs: branch.leasesLostMs,
          announcedLsn: () => this.owedLsn(branch.row),
          parent: parent ? { pages: parent.pages, shared: () => this.shareAgain(branch, parent) } : undefined,
          knownLog: made && performance.now() - made.atMs < JUST_MADE_MS ? made.log : undefined,
        });
      },
      close: (volume) => this.close(branch, volume),
    };
  }

  /** A copy that lacks something keeps its outdated listing, so that the node's next start opens it. */
  private async close(branch: Branch, volume: Volume): Promise<void> {
    await volume.drain();
    branch.closings += 1;
    if (volume.history.gc.leases.list(performance.now()).length > 0) branch.leasesLostMs = performance.now();
    let isWhole = false;
    let lacksOldLog: true | undefined;
    // A node must be able to stop on a full disk, and an outdated listing only costs an opening.
    const warn = (err: unknown): void =>
      this.logger.warn(
        { err, branch: volume.id },
        `the state of branch ${volume.id} was not recorded: ${errorMessage(err)}`,
      );
    try {
      await Promise.all([volume.pages.parts.db.hasAllFiles(), volume.log.checkFiles()]);
      this.recordCommits(branch, volume);
      this.recordCondition(branch);
      lacksOldLog = volume.history.neededFrom(INVALID_LSN) < volume.log.startLsn || undefined;
      isWhole = isDeepStrictEqual(volume.condition, WHOLE);
    } catch (err) {
      branch.files = 'changed';
      warn(err);
    }
    await volume.close();
    try {
      const listing = (branch.listing = await listingOf(this.directoriesOf(volume.id)));
      if (isWhole && branch.row.state === 'ready') this.save({ ...branch.row, listing, lacksOldLog });
    } catch (err) {
      warn(err);
    }
  }

  /**
   * Retains the parent's pages for a branch that is rebuilt, so that it copies only the pages that differ
   * from them. Throws PAGE_NOT_APPLIED while the parent has no pages itself.
   */
  private shareAgain(branch: Branch, parent: Volume): SharedParent {
    const { volumeId, shares, condition = WHOLE, at } = branch.row;
    // The row comes first: a later drop must know that there is a point to release.
    if (!shares || condition.pages === 'whole')
      this.save({ ...branch.row, shares: true, condition: { ...condition, pages: 'lacking' } });
    return pointAgain(parent.pages, volumeId, at);
  }

  /**
   * Saves a peer's branch as dropped if the order to drop it arrived before the update about its creation.
   */
  private dropIfOrdered(theirs: BranchRow): boolean {
    if (!this.droppedUnknown.delete(theirs.volumeId) || this.byId.has(theirs.volumeId)) return false;
    this.save({ ...theirs, state: 'dropped', shares: false, droppedMs: Date.now() });
    return true;
  }

  /** Builds a branch, or joins the build that is in progress. */
  private async finish(row: BranchRow): Promise<void> {
    if (this.stopping && !this.making.has(row.volumeId))
      throw new DbError('NODE_STOPPING', 'this node is stopping');
    await once(this.making, row.volumeId, () => this.build(row));
  }

  /** Saves the row first, so that the build is resumed after a crash, or if an error cannot be undone. */
  private async build(row: BranchRow): Promise<void> {
    const { dir: nodeDir, nodeId, volumes } = this.parts;
    const { volumeId, parentId, at } = row;
    if (!volumes.has(parentId)) throw wrongVolume(parentId);
    const begun = performance.now();
    const branch = this.save(row);
    const dir = this.directoryOf(volumeId);
    const lease = `branch ${volumeId}`;
    const holdings = await volumes.with(parentId, async (parent) => {
      // A directory that exists is complete, but its name may not be durable yet.
      if (await isThere(dir)) {
        await syncPath(path.dirname(dir));
        return parent.pages.holdings.striping ? null : undefined;
      }
      parent.hold(lease, at);
      try {
        await fs.mkdir(path.dirname(dir), { recursive: true, mode: 0o700 });
        const built = await buildBranch({ dir, nodeDir, nodeId, volumeId }, parent, at);
        branch.made = { log: built.log, atMs: begun };
        return built.holdings ?? undefined;
      } catch (err) {
        await this.undoBuild(volumeId, parent).catch((again: unknown) =>
          this.logger.warn({ err: again, branch: volumeId }, `branch ${volumeId}: ${errorMessage(again)}`),
        );
        throw err;
      } finally {
        parent.hold(lease, null);
      }
    });
    const listing = await listingOf(this.directoriesOf(volumeId));
    this.save({ ...branch.row, state: 'ready', holdings, listing });
    const tookMs = Math.round(performance.now() - begun);
    this.logger.info({ branch: volumeId, parent: parentId, at: formatLsn(at), tookMs }, 'branch made');
  }

  /** Forgets a branch whose build has failed, unless its directory is complete. The row goes last. */
  private async undoBuild(volumeId: string, parent: Volume): Promise<void> {
    if (await isThere(this.directoryOf(volumeId))) return;
    await this.removeFiles(volumeId);
    releasePoint(parent.pages, volumeId);
    this.parts.memory.remove(volumeId);
    this.byId.delete(volumeId);
    this.cached = null;
  }

  private async removeFiles(volumeId: string): Promise<void> {
    for (const dir of [...this.directoriesOf(volumeId), `${this.directoryOf(volumeId)}.partial`])
      await fs.rm(dir, { recursive: true, force: true });
  }

  private async delete(branch: Branch): Promise<void> {
    const { volumes } = this.parts;
    const { volumeId, parentId } = branch.row;
    this.save({ ...branch.row, state: 'dropping', droppedMs: Date.now() });
    await volumes.remove(volumeId);
    await this.removeFiles(volumeId);
    try {
      if (branch.row.shares && volumes.has(parentId))
        await volumes.with(parentId, async ({ pages }) => {
          releasePoint(pages, volumeId, false);
          await pages.flush();
        });
    } catch (err) {
      // The branch is gone for good. It stays among the unfinished until the parent's store can be written again.
      if (isDiskFull(err)) return;
      throw err;
    }
    this.save({ ...branch.row, state: 'dropped', shares: false, holdings: undefined, listing: undefined });
    this.logger.info({ branch: volumeId }, 'branch dropped');
  }

  private isOpen({ volumeId }: BranchRow): boolean {
    return this.parts.volumes.find(volumeId) !== null;
  }

  /** The branch's directory, and that of its WAL if it is on another device. */
  private directoriesOf(volumeId: string): string[] {
    const dir = this.directoryOf(volumeId);
    const apart = walApart(dir, this.parts.dir);
    return apart === null ? [dir] : [dir, apart];
  }

  private directoryOf(volumeId: string): string {
    return path.resolve(this.parts.dir, BRANCHES_DIRECTORY, volumeId);
  }
}

/** Starts `work`, unless `running` already has work for that volume, in which case it returns that. */
function once(
  running: Map<string, Promise<void>>,
  volumeId: string,
  work: () => Promise<void>,
): Promise<void> {
  const done = running.get(volumeId) ?? work().finally(() => running.delete(volumeId));
  running.set(volumeId, done);
  return done;
}
