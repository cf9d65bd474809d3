/**
 * Makes the loans of a compute, and makes them again when they have ended
 * (docs/architecture/borrowing.md). A failure only leaves the reads to storage.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { DbError, errorMessage } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { BlockList } from '../../engine/pages/block-list.js';
import { PoolCheck } from '../../engine/pages/pool/check.js';
import type { Ancestor } from '../../net/storage-client.js';
import { orAfter } from '../../base/time/waiting.js';
import type { LenderConfig } from '../config.js';
import { readUnchanged, type Position } from '../nodes/unchanged.js';
import type { RunContext } from '../run/context.js';
import type { PageJudge } from '../warm/check.js';
import type { JudgedVolume } from '../warm/kept-cache.js';
import { programsOf } from '../warm/surroundings.js';
import { termsOf, type Terms } from './lineage.js';
import { LoanFiles, type Loan } from './loan-files.js';
import { offerOf } from './offers.js';

/** The longest that a compute's first clients wait for its loans. Later ones are used too. */
const LOANS_MS = 1000;
const ANCESTORS_MS = 5000;
/** The pause before a lender is asked again doubles from the first to the second. */
const PAUSE_MS_MIN = 500;
const PAUSE_MS_MAX = 30_000;

/** What a compute reads from the files of others on its host. */
export interface BorrowingStatus {
  /** False if `switches.borrowing` is off. */
  isOn: boolean;
  /** Bytes that this run has read there. */
  borrowedBytes: number;
  /** The computes on this host that it may borrow from, the nearest relative's first. */
  lenders: {
    /** Its name when the borrower's daemon was started. */
    branch: string;
    compute: string;
    /** Why it lends nothing at present; null while it lends. */
    obstacle: string | null;
  }[];
}

export interface BorrowerOptions {
  readonly mapsDir: string;
  /** The absent blocks are wanted as of its LSN. */
  readonly start: JudgedVolume;
  readonly replica?: {
    /** Resolves when replay has reached that LSN. Nothing is borrowed before. */
    readonly reached: Promise<unknown>;
    readonly position: Position;
    /** So many bytes of borrowed blocks are kept on its disk. */
    readonly roomBytes: number;
  };
}

type BorrowerContext = Pick<RunContext, 'config' | 'install' | 'links' | 'reader' | 'log'>;

interface Candidate {
  readonly lender: LenderConfig;
  loan: Loan | null;
  obstacle: string;
  /** When it is looked at next; Infinity while it is being asked. */
  dueMs: number;
  pauseMs: number;
}

export class Borrower {
  /** Resolves when each lender has been asked once, or that has taken too long. Never rejects. */
  readonly begun: Promise<unknown>;
  private readonly checked = PoolCheck.fromEnvironment();
  private readonly candidates: readonly Candidate[];
  private readonly files: LoanFiles | null;
  private terms: Promise<Map<string, Terms>> | null = null;
  private published: Promise<unknown> = Promise.resolve();
  private judge: { readonly lsn: Lsn; readonly judge: PageJudge } | null = null;
  private isClosed = false;

  /** Call it before PostgreSQL starts. Throws the file system's error. */
  constructor(
    private readonly context: BorrowerContext,
    private readonly options: BorrowerOptions,
  ) {
    const { config, install } = context;
    const { mapsDir, replica } = options;
    // The other computes of a primary's volume are behind it.
    const lenders = config.lenders.filter(
      ({ volumeId }) => volumeId !== config.volumeId || replica || config.past,
    );
    const unasked = { loan: null, obstacle: 'it has not answered yet', dueMs: 0, pauseMs: PAUSE_MS_MIN };
    this.candidates = config.switches.borrowing ? lenders.map((lender) => ({ lender, ...unasked })) : [];
    this.files =
      this.candidates.length > 0
        ? new LoanFiles(mapsDir, install.runAs, this.checked !== null, replica?.roomBytes)
        : null;
    this.begun = orAfter(Promise.all(this.candidates.map((one) => this.ask(one))), LOANS_MS, null);
  }

  get borrowedBlocks(): number {
    return this.files?.borrowedBlocks ?? 0;
  }

  get status(): BorrowingStatus {
    const lenders = this.candidates.map(({ lender: { branch, compute }, loan, obstacle }) => ({
      branch,
      compute,
      obstacle: lasts(loan) ? null : obstacle,
    }));
    return {
      isOn: this.context.config.switches.borrowing,
      borrowedBytes: this.borrowedBlocks * BLCKSZ,
      lenders,
    };
  }

  /** PostgreSQL has asked the agent for blocks. Only that leads to new loans, so an idle branch costs its parent nothing. */
  missed(): void {
    const nowMs = performance.now();
    for (const candidate of this.candidates) {
      if (nowMs < candidate.dueMs) continue;
      if (lasts(candidate.loan)) candidate.dueMs = nowMs + PAUSE_MS_MIN;
      else void this.ask(candidate);
    }
  }

  /** The checked mode. Throws COMPUTE_AGENT_REQUEST if the page is wrong, and NODE_NONE_READABLE. */
  async check(file: string, block: number, borrowed: Buffer, stored: Buffer): Promise<void> {
    const { start, mapsDir, replica } = this.options;
    const { PageJudge } = await import('../warm/check.js');
    const fault = await readUnchanged(this.judge?.lsn ?? start.lsn, replica?.position ?? null, (lsn) => {
      if (this.judge?.lsn !== lsn)
        this.judge = { lsn, judge: new PageJudge(this.context.reader, { ...start, lsn }) };
      return this.judge.judge.faultOf(file, block, borrowed, stored);
    });
    if (fault === null) return this.checked?.count('borrowedBlocks', 1);
    const difference = `borrowed block ${block} of ${file} for ${mapsDir} ${fault}`;
    this.checked?.differs(difference);
    throw new DbError('COMPUTE_AGENT_REQUEST', difference);
  }

  /** Afterwards nothing here changes a file of the run. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.published;
  }

  private async ask(candidate: Candidate): Promise<void> {
    const { log } = this.context;
    const { branch, compute } = candidate.lender;
    candidate.dueMs = Infinity;
    try {
      const loan = await this.loanOf(candidate.lender);
      await this.options.replica?.reached;
      await this.publish(candidate, loan);
      candidate.obstacle = 'it has restarted or is gone, and is asked again at the next miss';
      candidate.pauseMs = PAUSE_MS_MIN;
      log.info({ branch, compute }, 'borrowing blocks');
    } catch (err) {
      const why = errorMessage(err);
      if (why !== candidate.obstacle) log.info({ branch, compute, why }, 'cannot borrow blocks');
      candidate.obstacle = why;
      candidate.pauseMs = Math.min(2 * candidate.pauseMs, PAUSE_MS_MAX);
    }
    candidate.dueMs = performance.now() + candidate.pauseMs;
  }

  private async loanOf(lender: LenderConfig): Promise<Loan> {
    const terms = await this.termsFor(lender);
    const { runDir, isPrimary, buffersFile, staleDatabases } = await offerOf(
      { ...this.context, programs: programsOf(this.context.install) },
      lender,
      terms.point,
    );
    const buffers = buffersFile === null ? [] : [await fs.readFile(buffersFile)];
    const excluded = [...terms.excluded, ...buffers, BlockList.ofDatabases(staleDatabases)];
    return { runDir, isPrimary: isPrimary && this.options.start.isPrimary, point: terms.point, excluded };
  }

  private async termsFor({ volumeId }: LenderConfig): Promise<Terms> {
    const { lsn } = this.options.start;
    if (volumeId === this.context.config.volumeId) return { point: lsn, excluded: [] };
    const terms = (await (this.terms ??= this.findTerms())).get(volumeId);
    if (!terms) {
      this.terms = null;
      throw new DbError('NODE_NO_PAGES', 'no storage node can list the blocks that the two branches share');
    }
    if (terms.point > lsn) throw new DbError('NODE_NO_PAGES', 'the branch point is after this moment');
    return terms;
  }

  /** Asks one node after the other, until the farthest lender is covered. Never rejects. */
  private async findTerms(): Promise<Map<string, Terms>> {
    const { links, config, log } = this.context;
    const wanted = { lsn: this.options.start.lsn, farthestId: config.lenders.at(-1)!.volumeId };
    const answers: Ancestor[][] = [];
    const joined = (): Map<string, Terms> => termsOf(answers, links.holders.striping?.groups ?? Infinity);
    for (const node of links.connected()) {
      try {
        answers.push(await node.ancestors(wanted, ANCESTORS_MS));
      } catch (err) {
        log.info({ node: node.nodeId, err: errorMessage(err) }, "could not list the branch's changes");
      }
      if (joined().has(wanted.farthestId)) break;
    }
    return joined();
  }

  private publish(candidate: Candidate, loan: Loan): Promise<void> {
    const written = this.published.then(async () => {
      if (this.isClosed) return;
      await this.files!.publish(
        this.candidates.map((one) => (one === candidate ? loan : one.loan)).filter(lasts),
      );
      candidate.loan = loan;
    });
    this.published = Promise.allSettled([written]);
    return written;
  }
}

function lasts(loan: Loan | null): loan is Loan {
  return loan !== null && existsSync(path.join(loan.runDir, 'data', 'base'));
}
