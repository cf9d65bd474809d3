/** What a traced read has waited for. It is passed down with the read, and each layer adds its part. */
import type { Lsn } from '../../engine/lsn.js';
import type { NodeTimes, StorageClient } from '../../net/storage-client.js';

/** Times are those of performance.now(). Blocks are counted within the file. */
export interface Wait {
  readonly first: number;
  readonly count: number;
  readonly beginMs: number;
  readonly endMs: number;
  /** Null: the blocks had been asked for ahead of time. */
  readonly answer: {
    readonly node: string;
    readonly lsn: Lsn;
    /** When the request that won was sent. Earlier ones failed, or were slower. */
    readonly sentMs: number;
    readonly times: NodeTimes;
  } | null;
}

export class ReadTiming {
  readonly beginMs = performance.now();
  endMs = this.beginMs;
  readonly waits: Wait[] = [];

  /** Records that blocks which were read ahead have arrived, after a wait since `beginMs`. */
  tookAhead(first: number, count: number, beginMs: number): void {
    this.waits.push({ first, count, beginMs, endMs: performance.now(), answer: null });
  }

  /**
   * Returns a function that asks one node for the blocks, and may be called for several nodes. The first answer is
   * recorded.
   */
  asking(
    { first, count, lsn }: { first: number; count: number; lsn: Lsn },
    timed: (node: StorageClient) => Promise<NodeTimes & { bytes: Buffer }>,
  ): (node: StorageClient) => Promise<Buffer> {
    let beginMs: number | undefined;
    let isAnswered = false;
    return async (node) => {
      const sentMs = performance.now();
      beginMs ??= sentMs;
      // The pages must not stay in memory until the library has reported the read, so only the times are kept.
      const { bytes: pages, ...times } = await timed(node);
      const answer = { node: node.nodeId, lsn, sentMs, times };
      if (!isAnswered) this.waits.push({ first, count, beginMs, endMs: performance.now(), answer });
      isAnswered = true;
      return pages;
    };
  }
}

/** The page agent's view of a trace. */
export interface ReadTracer {
  /** Begins the timing of a request for the library's read `id`. */
  request(id: number): ReadTiming;
  /** Runs a fetch ahead of time, and records it if it is in the sample. */
  prefetch(
    file: string,
    first: number,
    count: number,
    fetch: (timing?: ReadTiming) => Promise<Buffer>,
  ): Promise<Buffer>;
}
