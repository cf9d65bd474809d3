/**
 * Knows the condition of an open copy, and applies the rule of repair (engine/repair) to it. Catch-up and the rebuild
 * ask it what to do, and only add to the copy. The steps that discard something are taken here.
 */
import type { Logger } from 'pino';
import { lastSegmentAt } from '../../../engine/control/state.js';
import { errorMessage, isDbError } from '../../../base/errors.js';
import { guard } from '../../../base/guards.js';
import type { LogStore } from '../../../engine/log/index.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { Acceptor } from '../../../engine/quorum/index.js';
import type { Condition } from '../../../engine/repair/condition.js';
import {
  conditionAmong,
  nextRepair,
  type Others,
  type Own,
  type Repair,
} from '../../../engine/repair/next-repair.js';
import type { LogService } from '../log/log-service.js';
import type { Peers } from '../members/peers.js';
import type { IngestLoop } from '../pages/ingest-loop.js';
import type { Rebuild } from './rebuild.js';

export interface RepairerParts {
  readonly nodeId: string;
  readonly acceptor: Acceptor;
  readonly log: LogStore;
  readonly logService: LogService;
  readonly pages: Pick<
    PageStore,
    'appliedLsn' | 'lastRecordLsn' | 'controlSnapshot' | 'isWritable' | 'flush'
  >;
  readonly ingest: Pick<IngestLoop, 'error'>;
  readonly rebuild: Pick<Rebuild, 'pagesReady' | 'pagesSound' | 'pagesDamaged'>;
  readonly peers: Pick<Peers, 'connected' | 'refresh'>;
  voters(): readonly string[];
  rejoinQuorum(): number;
  /** Whether the disk is nearly full. */
  isShort(): boolean;
  /** The highest commit LSN that any node has announced for the volume, which its peers may have closed. */
  announcedLsn(): Lsn;
  /** Where the WAL should begin, if it can be had from `available` on. */
  neededFrom(available: Lsn): Lsn;
  /** Called after a step, which may have made other work possible. */
  onStep(): void;
}

/** Rounds of gossip for which the rule must choose the same step. Peers need that long to connect after a start. */
const PATIENCE_ROUNDS = 5;

export class Repairer {
  private segmentSize: number | undefined;
  private chosen = { step: '', rounds: 0 };
  /** The peers' commit LSN in the last rounds, the oldest first. Under load, any copy lacks the very newest commits. */
  private commits: Lsn[] = [];
  private isBeyondRepair = false;
  private stepping: Promise<void> | null = null;
  private isStopped = false;

  constructor(
    private readonly parts: RepairerParts,
    private readonly logger: Logger,
  ) {}

  get condition(): Condition {
    const { acceptor, nodeId, voters } = this.parts;
    const { own, isBeyondRepair } = this;
    const vote = acceptor.learner === 'amnesia' && voters().includes(nodeId) ? 'lost' : 'kept';
    return { log: conditionAmong(own, this.others), pages: own.pages, vote, isBeyondRepair };
  }

  get next(): Repair {
    return nextRepair(this.own, this.others);
  }

  private get others(): Others {
    const { nodeId, peers, rejoinQuorum } = this.parts;
    const { connected } = peers;
    const voters = this.parts.voters();
    const present = connected.filter(({ id }) => voters.includes(id));
    return {
      connected,
      hasMajority: 2 * (present.length + Number(voters.includes(nodeId))) > voters.length,
      canRejoin: present.filter(({ status }) => status.voter).length >= rejoinQuorum(),
      hasAll: present.length + Number(voters.includes(nodeId)) === voters.length,
    };
  }

  /** Call it once in each round of gossip. Never rejects. */
  round(): Promise<void> {
    const { peersCommitLsn } = this;
    if (peersCommitLsn > 0) this.commits = [...this.commits, peersCommitLsn].slice(-PATIENCE_ROUNDS);
    const { next, chosen } = this;
    // The peers of a branch close it after the same report, which is no news.
    if (next.action !== 'report' && next.action !== 'wait') this.isBeyondRepair = false;
    this.chosen = { step: nameOf(next), rounds: nameOf(next) === chosen.step ? chosen.rounds + 1 : 0 };
    if (this.chosen.rounds >= PATIENCE_ROUNDS && this.isOurs(next))
      this.stepping ??= this.step(next)
        .catch((err: unknown) => this.logger.error({ err }, `repair: ${errorMessage(err)}`))
        .finally(() => (this.stepping = null));
    return this.stepping ?? Promise.resolve();
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.stepping;
  }

  private isOurs({ action }: Repair): boolean {
    if (this.isStopped) return false;
    if (action === 'rebuild') return this.parts.acceptor.learner !== 'amnesia';
    if (action === 'copy pages') return this.parts.rebuild.pagesSound;
    return action === 'drop WAL' || action === 'accept end' || (action === 'report' && !this.isBeyondRepair);
  }

  private async step(repair: Repair): Promise<void> {
    const { log, logService, pages, rebuild, peers, onStep } = this.parts;
    const { action, at } = repair;
    // After a crash, the pages could not be built again without that WAL.
    if (action === 'drop WAL') await pages.flush();
    // These steps cannot be undone, so gossip alone does not decide them.
    await peers.refresh();
    if (guard('repair overtaken', nameOf(this.next) !== nameOf(repair)) || !this.isOurs(repair)) return;
    const where = formatLsn(at);
    if (action === 'drop WAL') {
      this.logger.error(
        `no running peer has the damaged WAL before ${where}: this node's WAL now begins there`,
      );
      await log.beginAt(at);
    } else if (action === 'accept end') {
      await logService.acceptEnd();
      this.logger.warn(
        `no peer has more WAL than this node: its unreadable write at ${where} is taken for a torn one`,
      );
    } else if (action === 'copy pages') {
      const cause =
        log.startLsn > pages.appliedLsn
          ? `the WAL begins at ${where}`
          : `the WAL does not continue there: ${this.parts.ingest.error?.message ?? 'it is damaged'}`;
      rebuild.pagesDamaged(`the pages end at ${formatLsn(pages.appliedLsn)}, but ${cause}`);
    } else if (action === 'rebuild') {
      this.logger.error(
        `the peers no longer keep the WAL from ${where} on: this node discards its own state and is rebuilt`,
      );
      logService.becomeLearner();
    } else {
      this.logger.error(
        this.condition,
        'no running peer has what this node has lost; "aurora status" names the way out',
      );
      this.isBeyondRepair = true;
    }
    onStep();
  }

  private get peersCommitLsn(): Lsn {
    return lsn(Math.max(0, ...this.parts.peers.connected.map(({ status }) => status.commitLsn)));
  }

  private get own(): Own {
    const { acceptor, log, pages, rebuild, ingest, peers } = this.parts;
    const owed = Math.max(this.commits[0] ?? this.peersCommitLsn, this.parts.announcedLsn());
    const available = Math.min(log.startLsn, ...peers.connected.map(({ status }) => status.logStart));
    const isUsable = rebuild.pagesReady && (rebuild.pagesSound || pages.isWritable);
    return {
      history: log.history,
      logStart: log.startLsn,
      scl: log.endLsn,
      damaged: log.damages,
      appliedLsn: isUsable ? pages.appliedLsn : INVALID_LSN,
      ingestError: ingest.error,
      pages: rebuild.pagesSound ? 'whole' : 'lacking',
      segment: this.lastSegment(),
      isShortOfSpace: this.parts.isShort(),
      isLagging: acceptor.readableLsn < owed,
      neededFrom: available < log.startLsn ? this.parts.neededFrom(lsn(available)) : log.startLsn,
    };
  }

  private lastSegment(): Lsn | null {
    const { log, pages } = this.parts;
    try {
      if (pages.appliedLsn > 0 && pages.isWritable)
        this.segmentSize ??= pages.controlSnapshot(pages.appliedLsn)?.state.segmentSize;
    } catch (err) {
      if (!isDbError(err, 'PAGE_STORE_DAMAGED')) throw err; // the store has reported that
    }
    const { segmentSize } = this;
    if (segmentSize === undefined) return null;
    if (log.startLsn === log.endLsn)
      return lastSegmentAt(log.endLsn, { segmentSize, lastRecordLsn: INVALID_LSN });
    // The last record may begin in the segment before the end, but only applied records are known.
    const lastRecordLsn = pages.appliedLsn === log.endLsn ? pages.lastRecordLsn : INVALID_LSN;
    return lastSegmentAt(lsn(log.endLsn - 1), { segmentSize, lastRecordLsn });
  }
}

function nameOf({ action, at }: Repair): string {
  return `${action} ${at}`;
}
