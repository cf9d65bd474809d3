/**
 * A storage node's background work on its volumes: it keeps main open, closes idle volumes, learns from its
 * peers which branches were made or dropped while it was away, finishes interrupted creations and drops,
 * starts the repair of branches that lack files, commits, pages or a vote, opens closed branches for their scrub, and gives up
 * history when the disk is nearly full.
 */
import { setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import { errorMessage, isDbError } from '../../../base/errors.js';
import { votersOf } from '../../../engine/quorum/membership.js';
import { lacksData } from '../../../engine/repair/condition.js';
import type { Cancel } from '../../../base/time/clock.js';
import type { Pace } from '../../../base/time/pace.js';
import { isGone, parseAnnounced, type BranchRow } from '../../branch-row.js';
import type { ScrubConfig } from '../../config.js';
import type { BranchMemory } from '../../identity.js';
import type { ConnectedPeer } from '../../volume/members/peers.js';
import type { Volume } from '../../volume/volume.js';
import type { DiskGuard } from '../disk-guard.js';
import type { HostPool } from '../host-pool.js';
import type { Branch, Branches } from './branches.js';
import { HistoryTrimmer } from './history-trimmer.js';
import type { MissingVotes } from './missing-votes.js';
import type { Volumes } from './volumes.js';

export interface UpkeepParts {
  readonly volumes: Volumes;
  readonly branches: Branches;
  /** Its peers are the cluster's other storage nodes. */
  readonly home: Volume;
  readonly memory: BranchMemory;
  readonly missingVotes: MissingVotes;
  readonly pool: Pick<HostPool, 'noteUse'>;
  readonly disk: DiskGuard;
  readonly pace: Pace;
  readonly idleMs: number;
  readonly scrub: ScrubConfig;
}

const CHECK_MS_MAX = 1000;
const IDLE_MODE_MS_MAX = 30_000;
const WAKE_MS_MAX = 10_000;
/** However short the scrub's interval is, a branch is left alone for this many idle times. */
const SCRUB_IDLES_MIN = 4;

export class BranchUpkeep {
  private stopChecks: Cancel | undefined;
  private learning: Promise<void> | null = null;
  private repairing: Promise<void> | null = null;
  private resuming: Promise<void> | null = null;
  private checkingFiles: Promise<void> | null = null;
  /** The scrub of a branch that was closed. It ends when the volume is closed, so stop() does not wait for it. */
  private scrubbing: Branch | null = null;
  /** Peers whose branches this node has adopted since it lost its memory and votes again. */
  private readonly recalledFrom = new Set<string>();
  /** BranchMemory.isForgetful(), which is a query, and never becomes true while the node runs. */
  private isForgetful: boolean;
  private woken = { atMs: -Infinity, ids: '' };
  private checks = 0;
  /** A peer that restarts between two checks has a new connection. */
  private readonly seenConnections = new WeakSet<ConnectedPeer['client']>();
  /** The number of checks that have found a new connection. */
  private arrivals = 0;
  private readonly errors = new Map<string, string>();
  private readonly trimmer: HistoryTrimmer;
  private stopping = false;

  constructor(
    private readonly parts: UpkeepParts,
    private readonly logger: Logger,
  ) {
    const { id: homeId, config } = parts.home;
    const { reserveBytes } = config.disk;
    this.trimmer = new HistoryTrimmer(
      { ...parts, homeId, reserveBytes, now: () => performance.now() },
      logger,
    );
    this.isForgetful = parts.memory.isForgetful();
    parts.home.peers.on('update', () => {
      if (!this.stopping) this.learning ??= this.learn().finally(() => (this.learning = null));
    });
  }

  start(): void {
    const { pace, idleMs } = this.parts;
    const within = (ms: number): number => Math.min(ms, idleMs / 4);
    this.stopChecks = pace.every(within(CHECK_MS_MAX), within(IDLE_MODE_MS_MAX), () => this.check());
    this.parts.disk.onChecked = () => void this.trimmer.check();
    this.parts.disk.uncollectedBytes = () => this.trimmer.uncollectedBytes;
    this.check();
  }

  async stop(): Promise<void> {
    this.stopping = true;
    this.stopChecks?.();
    await this.trimmer.stop();
    await this.learning;
    await this.repairing;
    await this.resuming;
    await this.checkingFiles;
  }

  private async learn(): Promise<void> {
    const { memory, home, branches } = this.parts;
    // Until the node votes again, a writer may still count what it answered before it lost its memory. So
    // only a list that a peer sends after that is complete: it must be asked for now, and cannot come from
    // gossip.
    const isRecalling = this.isForgetful && home.votes;
    const fresh = isRecalling ? await home.peers.refresh() : [];
    for (const peer of home.peers.connected) {
      const { id, status } = peer;
      const isNew = status.branches !== undefined && status.branches !== branches.digest;
      const isLearned = !isNew || (await this.watched(`update from node ${id}`, () => this.learnFrom(peer)));
      if (isLearned && fresh.includes(peer)) this.recalledFrom.add(id);
    }
    // A rejoin quorum of voters together knows every branch that ever had a writer.
    if (this.stopping || !this.isForgetful) return;
    const { configuration } = home.membership;
    const voters = [...this.recalledFrom].filter(
      (id) => !configuration || votersOf(configuration).includes(id),
    );
    if (voters.length < home.rejoinQuorum) return;
    memory.remembered();
    this.isForgetful = false;
    this.logger.info({ from: [...this.recalledFrom] }, 'this node knows all branches again');
  }

  private async learnFrom({ client }: ConnectedPeer): Promise<void> {
    for (const row of inOrder(parseAnnounced(await client.branchUpdate()))) {
      if (this.stopping) return;
      await this.parts.branches.learn(row);
    }
  }

  private check(): void {
    const { volumes, branches, missingVotes, idleMs } = this.parts;
    for (const { row } of branches.ready) {
      const configuration = volumes.find(row.volumeId)?.membership.configuration;
      if (configuration && configuration.generation > row.configuration.generation)
        void this.watched(
          `members of ${row.volumeId}`,
          async () => void branches.save({ ...row, configuration }),
        );
    }
    const { connected } = this.parts.home.peers;
    const hasNewPeer = connected.some(({ client }) => !this.seenConnections.has(client));
    for (const { client } of connected) this.seenConnections.add(client);
    if (hasNewPeer) this.lookAgain();
    void this.watched('recording the commits', () => this.recordCommits(hasNewPeer));
    void this.watched('regaining the votes', () => missingVotes.regain());
    void this.watched('opening the main branch', () => volumes.openMain());
    void this.watched('closing idle branches', () => volumes.closeIdle(idleMs));
    this.parts.pool.noteUse(volumes.areUsed);
    this.repairing ??= this.repair().finally(() => (this.repairing = null));
    this.resuming ??= this.resume().finally(() => (this.resuming = null));
    this.checkingFiles ??= this.checkFiles().finally(() => (this.checkingFiles = null));
    if (this.parts.scrub.enabled && this.scrubbing === null)
      void this.watched('scrub', () => this.scrubNext());
  }

  /** A peer that has connected may have what no other had. */
  private lookAgain(): void {
    this.arrivals += 1;
    for (const branch of this.parts.branches.ready)
      if (branch.row.condition?.isBeyondRepair || branch.row.lacksOldLog) branch.files = 'changed';
  }

  /** A writer opens the branch on every node that it reaches. Otherwise, a node learns of commits only from the rows. */
  private async recordCommits(hasNewPeer: boolean): Promise<void> {
    const { volumes, branches } = this.parts;
    for (const branch of branches.ready) {
      const volume = volumes.find(branch.row.volumeId);
      if (volume && (hasNewPeer || !volume.sessions.haveClients)) branches.recordCommits(branch, volume);
    }
  }

  /** Opens the branches whose files are not as they left them. That starts their repair, one at a time. */
  private async checkFiles(): Promise<void> {
    const { volumes, branches } = this.parts;
    const { ready } = branches;
    const isNext = ({ row, files }: Branch, wanted: Branch['files']): boolean =>
      files === wanted && row.state === 'ready' && !this.stopping;
    // Each check lists one more closed branch, to notice a loss while the node runs.
    const again = ready[this.checks++ % ready.length];
    const isDue = again?.listing !== null && (again?.listing ?? again?.row.listing);
    for (const branch of ready)
      if (isNext(branch, 'unchecked') || (branch === again && isDue && isNext(branch, 'complete')))
        await this.watched(`files of ${branch.row.volumeId}`, () => branches.compareFiles(branch));
    for (const branch of branches.ready) {
      if (!isNext(branch, 'changed')) continue;
      const { volumeId } = branch.row;
      const isOpened = await this.watched(`files of ${volumeId}`, () =>
        volumes.visit('files', volumeId, async (volume) => {
          const { arrivals } = this;
          await this.recordConditions();
          // The next visit must not close it before the peers have connected.
          if (branch.row.lacksOldLog) await Promise.all([volumes.open(volumeId), this.openOnPeers([branch])]);
          // A peer that has connected meanwhile was not asked.
          if (!isBeingRepaired(volume) && arrivals === this.arrivals) branch.files = 'complete';
        }),
      );
      if (isOpened && branch.files === 'changed') return;
    }
  }

  /** Scrubs one closed branch that is due. An open one has a schedule of its own. */
  private async scrubNext(): Promise<void> {
    const { volumes, branches, scrub, idleMs } = this.parts;
    const intervalMs = Math.max(scrub.pagesIntervalMs, SCRUB_IDLES_MIN * idleMs);
    // The clock may have been set back.
    const isDue = ({ volumeId, condition, scrubbedMs = 0 }: BranchRow): boolean =>
      !volumes.find(volumeId) &&
      condition?.pages !== 'lacking' &&
      Math.abs(Date.now() - scrubbedMs) >= intervalMs;
    const branch = branches.ready.find(({ row }) => isDue(row));
    if (!branch) return;
    const { volumeId, at, scrubbedMs } = branch.row;
    this.scrubbing = branch;
    try {
      if (scrubbedMs !== undefined) await volumes.visit('scrub', volumeId, (volume) => volume.maintain(at));
    } finally {
      this.scrubbing = null;
      // Also after a failure, or this branch would keep the others from their turn.
      if (!this.stopping && branch.row.state === 'ready')
        branches.save({ ...branch.row, scrubbedMs: Date.now() });
    }
  }

  private async resume(): Promise<void> {
    const { branches } = this.parts;
    for (const volumeId of branches.unfinished)
      if (!this.stopping) await this.watched(`branch ${volumeId}`, () => branches.resume(volumeId));
  }

  /** Opens one closed branch at a time for its repair, because main is served meanwhile. */
  private async repair(): Promise<void> {
    const { volumes, branches } = this.parts;
    await this.watched('recording the conditions', () => this.recordConditions());
    const lacksPages = ({ condition }: BranchRow): boolean => condition?.pages === 'lacking';
    for (const branch of branches.ready.filter(({ row }) => row.shares || lacksPages(row))) {
      const { row } = branch;
      const volume = volumes.find(row.volumeId);
      // Pages that are being set aside still look orphaned, and a second report would discard their replacement.
      if (!volume?.rebuild.pagesReady) continue;
      const isShared = volume.pages.sharedFrom !== null;
      volume.resumeAfterParent();
      if (branches.isOrphan(row))
        volume.rebuild.pagesDamaged('the node no longer keeps the pages that the branch shares');
      else if ((lacksPages(row) || !isShared) && !volume.needsRepair)
        await this.watched(`pages of ${row.volumeId}`, () => this.endRepair(branch));
    }
    const inRepair = branches.ready.filter(({ row }) => volumes.find(row.volumeId)?.needsPeers);
    const inBackup = branches.ready.filter(({ row }) => volumes.find(row.volumeId)?.backup.needsHolders);
    const inScrub = branches.ready.filter(
      (branch) => branch === this.scrubbing && volumes.find(branch.row.volumeId)?.scrub.needsPeers,
    );
    const wanted = [...inRepair, ...inBackup, ...inScrub];
    if (wanted.length > 0) await this.openOnPeers(wanted);
    if (inRepair.some(({ row }) => isBeingRepaired(volumes.find(row.volumeId)))) return;
    const next = branches.ready.find((branch) => {
      const condition = branches.conditionOf(branch);
      const isDue =
        condition.pages === 'lacking' ||
        condition.log === 'behind' ||
        (lacksData(condition) && !condition.isBeyondRepair);
      return isDue && !volumes.find(branch.row.volumeId);
    });
    if (next && !this.stopping)
      await this.watched(`repair of ${next.row.volumeId}`, () => volumes.open(next.row.volumeId));
  }

  private async recordConditions(): Promise<void> {
    const { branches } = this.parts;
    for (const branch of branches.ready) if (branches.recordCondition(branch)) await turn(); // each row costs a sync
  }

  /** Nothing opens the branch again after its repair, so the losses of its children are recorded first. */
  private async endRepair(branch: Branch): Promise<void> {
    await this.recordConditions();
    await this.parts.branches.endRepair(branch);
  }

  /** Asks the peers to open branches that are to be copied from them or compared: they may have closed them. */
  private async openOnPeers(branches: readonly Branch[]): Promise<void> {
    const { connected } = this.parts.home.peers;
    const atMs = performance.now();
    const ids = [...connected.map(({ id }) => id), ...branches.map(({ row }) => row.volumeId)].join();
    if (ids === this.woken.ids && atMs - this.woken.atMs < Math.min(WAKE_MS_MAX, this.parts.idleMs / 4))
      return;
    this.woken = { atMs, ids };
    for (const { row } of branches)
      await Promise.all(
        connected.map(({ id, client }) =>
          this.watched(`${row.volumeId} on node ${id}`, () => client.openBranch(row.volumeId)),
        ),
      );
  }

  /** Runs `work`, and logs a failure unless it is the same as the last one. The next check retries. */
  private async watched(what: string, work: () => Promise<void>): Promise<boolean> {
    try {
      await work();
      this.errors.delete(what);
      return true;
    } catch (err) {
      const message = errorMessage(err);
      if (!this.stopping && this.errors.get(what) !== message)
        this.logger[isDbError(err) ? 'warn' : 'error']({ err }, `branches: ${what}: ${message}`);
      this.errors.set(what, message);
      return false;
    }
  }
}

/** A copy that no peer can repair must not keep the others waiting. */
function isBeingRepaired(volume: Volume | null): boolean {
  return volume !== null && volume.needsRepair && !volume.condition.isBeyondRepair;
}

/** Sorts rows so that a child is made after its parent, and dropped before it. */
function inOrder(rows: readonly BranchRow[]): BranchRow[] {
  const byId = new Map(rows.map((row) => [row.volumeId, row]));
  const ordered = new Set<BranchRow>();
  for (const row of rows) {
    const above: BranchRow[] = [];
    for (let at: BranchRow | undefined = row; at && !ordered.has(at) && !above.includes(at);) {
      above.push(at);
      at = byId.get(at.parentId);
    }
    for (const one of above.reverse()) ordered.add(one);
  }
  const all = [...ordered];
  return [...all.filter(isGone).reverse(), ...all.filter((row) => !isGone(row))];
}
