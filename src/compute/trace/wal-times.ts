/** When each piece of WAL was received, sent and committed. The LSN of a commit then gives the times of its stages. */
import type { Lsn } from '../../engine/lsn.js';

/** Far more rounds than pass before the library has reported a commit. */
const KEPT = 16_384;

interface Step {
  readonly end: Lsn;
  readonly atMs: number;
}

/** The times at which a position that only grows has moved. */
class Progress<Entry extends Step> {
  private entries: Entry[] = [];
  private forgottenEnd = 0;

  add(entry: Entry): void {
    if (entry.end <= (this.entries.at(-1)?.end ?? 0)) return;
    if (this.entries.push(entry) < 2 * KEPT) return;
    this.forgottenEnd = this.entries[KEPT - 1]!.end;
    this.entries = this.entries.slice(KEPT);
  }

  hasForgotten(lsn: Lsn): boolean {
    return lsn <= this.forgottenEnd;
  }

  /** The first entry that covers `lsn`. */
  reaching(lsn: Lsn): Entry | undefined {
    const { entries } = this;
    let low = 0;
    for (let high = entries.length; low < high;) {
      const middle = (low + high) >>> 1;
      if (entries[middle]!.end >= lsn) high = middle;
      else low = middle + 1;
    }
    return entries[low];
  }
}

/** The way of a commit record to the node whose answer completed the write quorum. */
export interface CommitPath {
  readonly node: string;
  /** The end of that node's WAL in its answer. */
  readonly nodeEnd: Lsn;
  readonly receivedMs: number;
  readonly sentMs: number;
  readonly committedMs: number;
}

export class WalTimes {
  private readonly receipts = new Progress<Step>();
  private readonly sends = new Map<string, Progress<Step>>();
  private readonly commits = new Progress<Step & { node: string; nodeEnd: Lsn }>();

  received(end: Lsn): void {
    this.receipts.add({ end, atMs: performance.now() });
  }

  sent(node: string, end: Lsn): void {
    let sends = this.sends.get(node);
    if (!sends) this.sends.set(node, (sends = new Progress()));
    sends.add({ end, atMs: performance.now() });
  }

  /** The answer of `node`, whose WAL ends at `nodeEnd`, has moved the commit LSN. */
  committed(end: Lsn, node: string, nodeEnd: Lsn): void {
    this.commits.add({ end, atMs: performance.now(), node, nodeEnd });
  }

  /** Null: it is not committed yet. */
  pathOf(lsn: Lsn): CommitPath | 'forgotten' | null {
    if (this.receipts.hasForgotten(lsn) || this.commits.hasForgotten(lsn)) return 'forgotten';
    const [receipt, commit] = [this.receipts.reaching(lsn), this.commits.reaching(lsn)];
    if (!receipt || !commit) return null;
    const { node, nodeEnd, atMs: committedMs } = commit;
    // A node that has fetched the WAL from a peer was never sent it.
    const sentMs = Math.min(this.sends.get(node)?.reaching(lsn)?.atMs ?? receipt.atMs, committedMs);
    return { node, nodeEnd, receivedMs: receipt.atMs, sentMs, committedMs };
  }
}
