/** The regular comparison of a storage node's pages with those of its peers, and the repair of wrong ones. */
import { setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../../engine/lsn.js';
import { StepSize } from '../../../engine/pages/rocksdb/step-size.js';
import type { BaseImage } from '../../../engine/pages/upkeep/base.js';
import {
  digestOfExistingInSteps,
  imageCrc,
  judgePages,
  PageScrub,
  runText,
  type ScrubRun,
  type RowsDigest,
  type RunDigest,
} from '../../../engine/pages/upkeep/scrub.js';
import type { ScrubFinding, ScrubStatus } from '../../../net/node-status.js';
import { ScrubScope, type Comparison, type ReadyPeer, type ScrubScopeParts } from './scrub-scope.js';
import { Rests } from '../giving-way.js';
import type { Prefetcher } from '../pages/prefetch/prefetcher.js';
import { takeSteps } from '../take-steps.js';
import type { ScrubConfig } from '../../config.js';
import type { LastScrub, Memory } from '../../identity.js';
import { pause } from '../../../base/timers.js';

export interface ScrubParts extends ScrubScopeParts {
  readonly memory: Memory<LastScrub, never>;
  readonly prefetcher?: Prefetcher;
  /** Whether the pages are intact and may be read. */
  ready(): boolean;
  /** Takes a lease of our own on history. */
  hold(name: string, at: Lsn, release: boolean): void;
  /** Called when a page was replaced: cached copies of it must be dropped. */
  onReplaced(): void;
  /** Called when more is wrong than single pages. */
  onDamage(why: string): void;
}

/** Pages built before other work gets its turn. */
const PAGES_PER_TURN = 32;
const VERIFY_BYTES_MIN = 16 * 1024;
const VERIFY_BYTES_MAX = 512 * 1024;
const VERIFY_FROM = Buffer.from([0]);
const VERIFY_TO = Buffer.from([0xff]);
const FINDINGS_MAX = 20;
const ASK_MS = 30_000;
/** How long a pass waits for peers. */
const PEERS_TIMEOUT_MS = 30_000;
const RETRY_MS = 500;
/** Pause before checking again whether a fill has ended. */
const FILL_MS = 2000;
/** The lease moves with every run, but is sent at most this often. */
const LEASE_MS = 1000;
/** A pass that is due when the volume is opened waits this long, so that it does not slow the first reads. */
const OPENED_MS = 60_000;

/**
 * The page scrub of one node. A pass first reads the whole store, which checks every block and file of
 * RocksDB. Then it compares each page with the peers', all as of one LSN, which catches wrong pages that have
 * a valid checksum. A page that differs from the majority of the nodes that have it (scrub-scope.ts) is
 * replaced; each node repairs only its own. Without a majority nothing is changed, and the dispute is reported.
 */
export class ScrubService {
  readonly status: ScrubStatus = {
    state: 'idle',
    passes: 0,
    lastPassAt: null,
    pagesCompared: 0,
    pagesDiffering: 0,
    pagesRepaired: 0,
    pagesDisputed: 0,
    bytesVerified: 0,
    disputed: [],
    findings: [],
    lastError: null,
  };
  private readonly scrub: PageScrub;
  private readonly scope: ScrubScope;
  private readonly rests = new Rests();
  private readonly stopping = new AbortController();
  private running: Promise<void> = Promise.resolve();
  private passing: Promise<void> | null = null;
  private last: LastScrub;
  private isComparing = false;
  private leasedAtMs = -Infinity;
  /** Time spent on the node's thread and waiting for its disk, for peers too. */
  private busyMs = 0;
  private readonly leaseName: string;

  constructor(
    private readonly parts: ScrubParts,
    private readonly config: ScrubConfig,
    private readonly logger: Logger,
  ) {
    this.scrub = new PageScrub(parts.pages);
    this.scope = new ScrubScope(parts);
    this.leaseName = `scrub of node ${parts.nodeId}`;
    this.last = parts.memory.load();
    if (!config.enabled) this.status.state = 'off';
  }

  start(): void {
    if (this.config.enabled) this.running = this.run();
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.running;
    await this.passing;
  }

  /** Whether the pass in progress needs the volume to be open on the peers. */
  get needsPeers(): boolean {
    return this.isComparing;
  }

  /**
   * A pass for a branch that is mostly closed. Most of its pages are its parent's, so they are compared only if it has
   * changed since the last comparison, or since it began at `begin`.
   */
  once(begin: Lsn): Promise<void> {
    const hasChanged = this.parts.pages.appliedLsn > Math.max(begin, this.last.comparedLsn);
    return this.watchedPass(hasChanged && this.parts.peers().all.length > 0);
  }

  /** Checksums of a run's pages, for our own comparison or that of a peer. */
  async digest(run: ScrubRun, at: Lsn): Promise<RunDigest> {
    const crcs = new Uint32Array(run.count);
    const unreadable = new Set<number>();
    for (let done = 0; done < run.count; done += PAGES_PER_TURN) {
      if (done > 0) await turn();
      const count = Math.min(PAGES_PER_TURN, run.count - done);
      const first = run.first + done;
      const build = (fetchedMs: number): RunDigest => {
        const begun = performance.now();
        const digest = this.scrub.digest({ ...run, first, count }, at);
        this.busyMs += fetchedMs + performance.now() - begun;
        return digest;
      };
      const { prefetcher } = this.parts;
      const part =
        prefetcher && run.kind === 'pages'
          ? await prefetcher.inBackground({ ...run.rel, fork: run.fork, blkno: first, count, lsn: at }, build)
          : build(0);
      crcs.set(part.crcs, done);
      for (const blkno of part.unreadable) unreadable.add(blkno);
    }
    return { crcs, unreadable };
  }

  rows(at: Lsn): Promise<RowsDigest> {
    return takeSteps(this.scrub.rowsInSteps(at));
  }

  private async run(): Promise<void> {
    const { pagesIntervalMs } = this.config;
    // The interval counts across restarts, or a node that restarts often would never begin a pass.
    const leftMs = this.last.atMs + pagesIntervalMs - Date.now();
    let ms = Math.min(pagesIntervalMs, Math.max(OPENED_MS, leftMs));
    for (; await this.pause(ms); ms = pagesIntervalMs) await this.watchedPass(true);
  }

  /** Runs a pass, or waits for the one in progress. Never fails. */
  private watchedPass(compares: boolean): Promise<void> {
    return (this.passing ??= this.tryPass(compares).finally(() => (this.passing = null)));
  }

  private async tryPass(compares: boolean): Promise<void> {
    const { signal } = this.stopping;
    try {
      if (!this.parts.ready()) return;
      this.status.state = 'running';
      this.isComparing = compares;
      const comparedLsn = compares ? this.parts.pages.appliedLsn : this.last.comparedLsn;
      await (compares ? this.pass() : this.verifyStore());
      signal.throwIfAborted();
      const last = { atMs: Date.now(), comparedLsn };
      this.parts.memory.save(last);
      this.last = last;
      this.status.passes += 1;
      this.status.lastPassAt = new Date(last.atMs).toISOString();
      this.status.lastError = null;
    } catch (err) {
      if (signal.aborted) return;
      // The cause is a peer, a transient state, or damage that is being repaired. The next pass starts
      // over.
      this.status.lastError = errorMessage(err);
      this.logger.warn({ err }, `scrub: ${this.status.lastError}`);
    } finally {
      this.status.state = 'idle';
      this.isComparing = false;
      await this.release();
    }
  }

  private async pass(): Promise<void> {
    const begun = performance.now();
    const before = { ...this.status };
    const passBegun = new Date().toISOString();
    await this.verifyStore();
    this.stopping.signal.throwIfAborted();
    // No lease holds the first LSN yet, and one from gossip may be behind a peer's horizon by now.
    await this.parts.peers().refresh();
    const first = await this.common();
    await this.compareRows(this.scope.comparison(null, first.at, first.peers));
    const all = await takeSteps(this.scrub.runsInSteps(first.at, this.config.batchPages));
    let skipped = 0;
    for (const batch of this.scope.batches(all, this.config.batchPages)) {
      this.stopping.signal.throwIfAborted();
      const busyBefore = this.busyMs;
      skipped += await this.compareBatch(batch);
      await this.rest(this.busyMs - busyBefore);
    }
    // A disputed page that a complete pass did not find no longer exists.
    if (skipped === 0) this.status.disputed = this.status.disputed.filter(({ at }) => at >= passBegun);
    this.logger.info(
      {
        pages: this.status.pagesCompared - before.pagesCompared,
        ...(skipped > 0 && { skipped }),
        differing: this.status.pagesDiffering - before.pagesDiffering,
        repaired: this.status.pagesRepaired - before.pagesRepaired,
        bytes: this.status.bytesVerified - before.bytesVerified,
        tookMs: Math.round(performance.now() - begun),
      },
      'pages scrubbed',
    );
  }

  /** Returns the number of this node's pages that no other holder could be compared with. */
  private async compareBatch(batch: readonly ScrubRun[]): Promise<number> {
    for (;;) {
      const held = batch.filter((run) => this.scope.holds(run));
      if (held.length === 0) return 0;
      const { at, peers } = await this.common();
      const runs = held.flatMap((run) => this.scrub.clip(run, at) ?? []);
      const results = await Promise.allSettled(
        runs.map(async (run) => {
          const isCompared = await this.compareHeld(run, this.scope.comparison(run, at, peers));
          return isCompared ? 0 : run.count;
        }),
      );
      const failed = results.find((result) => result.status === 'rejected');
      if (!failed) return results.reduce((sum, one) => sum + (one.status === 'fulfilled' ? one.value : 0), 0);
      // A fill that has begun meanwhile prevents repairs. The batch is compared again after it.
      if (!this.isFilling) throw failed.reason;
    }
  }

  /** False if the run's group has moved: it was dropped here, or copied later than the LSN of the comparison. */
  private async compareHeld(run: ScrubRun, comparison: Comparison): Promise<boolean> {
    const isHeld = (): boolean => this.scope.holds(run, comparison.at);
    try {
      return isHeld() && (await this.compare(run, comparison));
    } catch (err) {
      if (isHeld()) throw err;
      return false;
    }
  }

  /** A repair raises the horizon, which a fill must keep where it is. */
  private get isFilling(): boolean {
    return this.parts.pages.holdings.fillLsn !== null;
  }

  private async awaitFill(): Promise<void> {
    while (this.isFilling) {
      this.status.state = 'waiting';
      await this.release();
      if (!(await this.pause(FILL_MS))) throw new DbError('NODE_STOPPING', 'this node is stopping');
      this.status.state = 'running';
    }
  }

  /** Reads the whole store, so that RocksDB checks each block. The store reports damage itself. */
  private async verifyStore(): Promise<void> {
    const step = new StepSize(VERIFY_BYTES_MIN, VERIFY_BYTES_MAX);
    let from: Buffer | null = VERIFY_FROM;
    while (from && !this.stopping.signal.aborted) {
      const begun = performance.now();
      const { next, bytes }: { next: Buffer | null; bytes: number } = this.parts.pages.parts.db.verify(
        from,
        VERIFY_TO,
        step.size,
      );
      this.status.bytesVerified += bytes;
      from = next;
      const tookMs = performance.now() - begun;
      step.took(tookMs);
      await this.rest(tookMs);
    }
  }

  /**
   * Returns the peers to compare with, and the newest LSN that they and this node have all applied and still
   * keep. Waits for the end of a fill, and then a while for them.
   */
  private async common(): Promise<{ at: Lsn; peers: ReadyPeer[] }> {
    await this.awaitFill();
    const deadline = performance.now() + PEERS_TIMEOUT_MS;
    for (;;) {
      if (!this.parts.ready()) throw new DbError('SCRUB_NOT_NOW', 'the pages of this node are being rebuilt');
      const { appliedLsn, horizon } = this.parts.pages;
      const able = this.parts
        .peers()
        .connected.filter(
          ({ status: s }) => s.rebuild === null && s.state !== 'draining' && s.appliedLsn >= horizon,
        );
      const at = lsn(Math.min(appliedLsn, ...able.map(({ status }) => status.appliedLsn)));
      const peers = able
        .filter(({ status }) => status.gcLsn <= at)
        .map(({ id, client, status }): ReadyPeer => ({ id, client, status }));
      if (peers.length > 0) {
        await this.hold(at, peers);
        return { at, peers };
      }
      if (performance.now() > deadline)
        throw new DbError('SCRUB_NO_PEER', 'no peer is available to compare pages with');
      this.status.state = 'waiting';
      if (!(await this.pause(RETRY_MS))) throw new DbError('NODE_STOPPING', 'this node is stopping');
      this.status.state = 'running';
    }
  }

  private async compareRows({ at, peers, majority }: Comparison): Promise<void> {
    let theirs = await answers(peers, ({ client }) => client.rowsDigest({ lsn: at }, ASK_MS));
    let own = await this.rows(at);
    const judge = () => judgePages([own.crc, ...theirs.map(({ value }) => value.crc)], majority);
    this.settle('relations and facts');
    if (judge().kind === 'equal') return;
    // A dropped relation leaves a row until garbage collection removes it, at a different time on each node.
    theirs = await answers(peers, async ({ client }) =>
      takeSteps(digestOfExistingInSteps(await client.baseRows({ lsn: at }, ASK_MS))),
    );
    own = await takeSteps(this.scrub.rowsInSteps(at, true));
    const verdict = judge();
    if (verdict.kind === 'equal') return;
    const text = ({ rows, crc }: RowsDigest): string => `${rows} rows, ${crc.toString(16)}`;
    const nodes = [this.parts.nodeId, ...theirs.map(({ peer }) => peer.id)];
    const words = `the lists of relations and facts as of ${formatLsn(at)} differ: ${[own, ...theirs.map(({ value }) => value)].map((d, i) => `node ${nodes[i]} ${text(d)}`).join('; ')}`;
    this.logger.error({ lsn: formatLsn(at) }, `scrub: ${words}`);
    const wrong = verdict.kind === 'wrong' && verdict.nodes.includes(0);
    this.found({
      what: 'relations and facts',
      lsn: at,
      nodes: verdict.kind === 'wrong' ? verdict.nodes.map((i) => nodes[i]!) : nodes,
      verdict: wrong ? 'rebuilt' : verdict.kind === 'disputed' ? 'disputed' : 'theirs',
    });
    if (wrong) {
      this.parts.onDamage(words);
      throw new DbError('SCRUB_ROWS_DIFFER', words, { reaction: 'corrupt' });
    }
  }

  /** False if no other holder has answered, in a spread cluster: the other groups can still be compared. */
  private async compare(run: ScrubRun, { at, peers, majority }: Comparison): Promise<boolean> {
    const asked = answers(peers, ({ client }) => client.pageDigests(run, at, ASK_MS));
    const own = await this.digest(run, at);
    const theirs = await asked;
    if (theirs.length === 0 && this.parts.holders.striping !== null) return false;
    if (theirs.length === 0) throw new DbError('SCRUB_NO_PEER', 'no peer answered');
    this.status.pagesCompared += run.count;
    const all = [own, ...theirs.map(({ value }) => value)];
    for (let i = 0; i < run.count; i++) {
      const blkno = run.first + i;
      const crcs = all.map(({ crcs: of, unreadable }) => (unreadable.has(blkno) ? null : of[i]!));
      const verdict = judgePages(crcs, majority);
      if (this.status.disputed.length > 0) this.settle(runText(run, blkno));
      if (verdict.kind === 'equal') continue;
      this.status.pagesDiffering += 1;
      const nodes = [this.parts.nodeId, ...theirs.map(({ peer }) => peer.id)];
      const said = crcs.map(
        (crc, n) => `node ${nodes[n]} ${crc === null ? 'cannot build it' : `has ${crc.toString(16)}`}`,
      );
      const page = `${runText(run, blkno)} as of ${formatLsn(at)}`;
      const addFinding = (wrong: readonly number[], word: ScrubFinding['verdict']): void =>
        this.found({ what: runText(run, blkno), lsn: at, nodes: wrong.map((n) => nodes[n]!), verdict: word });
      if (verdict.kind === 'disputed') {
        this.status.pagesDisputed += 1;
        this.logger.error(
          { page, said },
          `scrub: ${page} differs between nodes, and no majority shows which is right: ${said.join(', ')}; nothing is changed`,
        );
        addFinding(
          crcs.map((_, n) => n),
          'disputed',
        );
      } else if (!verdict.nodes.includes(0)) {
        this.logger.warn(
          { page, said },
          `scrub: ${page} is wrong on node ${verdict.nodes.map((n) => nodes[n]).join(', ')}`,
        );
        addFinding(verdict.nodes, 'theirs');
      } else {
        this.logger.error(
          { page, said },
          `scrub: ${page} is wrong on this node, ${nodes[0]}: ${said.join(', ')}`,
        );
        await this.repair(run, blkno, at, theirs[verdict.right - 1]!.peer, crcs[verdict.right]!);
        addFinding([0], 'repaired');
      }
    }
    return true;
  }

  /**
   * Replaces the page by that of a peer in the majority. Throws if it does not match that peer's checksum,
   * before or after it is stored.
   */
  private async repair(run: ScrubRun, blkno: number, at: Lsn, peer: ReadyPeer, crc: number): Promise<void> {
    const one: ScrubRun = { ...run, first: blkno, count: 1 };
    await this.parts.pages.flush();
    const [found] = await fetchPage(peer, one, at);
    const image = found ?? { blkno, version: lsn(0), image: Buffer.alloc(0) };
    if (image.blkno !== blkno || image.version > at || imageCrc(image.image) !== crc)
      throw new DbError(
        'SCRUB_BAD_PAGE',
        `node ${peer.id} returned a copy of ${runText(run, blkno)} that does not match its checksum`,
      );
    this.scrub.replace(run, image, at);
    this.parts.onReplaced();
    if (this.scrub.digest(one, at).crcs[0] !== crc)
      throw new DbError('SCRUB_BAD_PAGE', `${runText(run, blkno)} could not be repaired`, {
        reaction: 'bug',
      });
    this.status.pagesRepaired += 1;
    this.logger.warn(
      { peer: peer.id },
      `scrub: ${runText(run, blkno)} as of ${formatLsn(at)} is repaired from node ${peer.id}`,
    );
  }

  private found(made: Omit<ScrubFinding, 'at'>): void {
    const finding: ScrubFinding = { ...made, at: new Date().toISOString() };
    if (made.verdict === 'disputed')
      this.status.disputed = [finding, ...this.status.disputed].slice(0, FINDINGS_MAX);
    this.status.findings = [finding, ...this.status.findings].slice(0, FINDINGS_MAX);
  }

  /** Withdraws the dispute about a page, which is being compared again. */
  private settle(what: string): void {
    this.status.disputed = this.status.disputed.filter((finding) => finding.what !== what);
  }

  /** Takes a lease on `at`, here and on the peers. */
  private async hold(at: Lsn, peers: readonly ReadyPeer[]): Promise<void> {
    if (performance.now() - this.leasedAtMs < LEASE_MS) return;
    this.leasedAtMs = performance.now();
    this.parts.hold(this.leaseName, at, false);
    await Promise.allSettled(
      peers.map(({ client }) => client.renewLease({ name: this.leaseName, lsn: at }, ASK_MS)),
    );
  }

  private async release(): Promise<void> {
    if (this.leasedAtMs === -Infinity) return;
    this.leasedAtMs = -Infinity;
    this.parts.hold(this.leaseName, lsn(0), true);
    await Promise.allSettled(
      this.parts.peers().connected.map(({ client }) => client.releaseLease(this.leaseName, ASK_MS)),
    );
  }

  private async rest(workedMs: number): Promise<void> {
    await this.pause(this.rests.lengthMs(workedMs * (100 / this.config.dutyPercent - 1)));
  }

  /** False when the node is stopping. */
  private pause(ms: number): Promise<boolean> {
    return pause(ms, this.stopping.signal);
  }
}

/** Collects the answers of the peers that respond. */
async function answers<T>(
  peers: readonly ReadyPeer[],
  ask: (peer: ReadyPeer) => Promise<T>,
): Promise<{ peer: ReadyPeer; value: T }[]> {
  const results = await Promise.allSettled(peers.map(ask));
  return results.flatMap((result, i) =>
    result.status === 'fulfilled' ? [{ peer: peers[i]!, value: result.value }] : [],
  );
}

function fetchPage({ client }: ReadyPeer, run: ScrubRun, at: Lsn): Promise<BaseImage[]> {
  const { first: blkno, count } = run;
  if (run.kind === 'slru') return client.baseSlruPages({ slru: run.slru, blkno, count, lsn: at }, ASK_MS);
  return client.basePages({ ...run.rel, fork: run.fork, blkno, count, lsn: at }, ASK_MS);
}
