/**
 * Where the writer gets WAL for nodes that are behind: recent WAL from its memory, and older WAL from other
 * nodes.
 */
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import type { WriterCore } from '../../engine/quorum/writer.js';
import type { StorageLinks } from '../nodes/links.js';

/** Stands for a chunk that was trimmed, so that its bytes can be collected before the array is shortened. */
const TRIMMED = { begin: -1, bytes: Buffer.alloc(0) };

/**
 * The newest part of the WAL, kept until every connected node has it, so that a node can be sent what it
 * missed. Chunks are kept as they arrived, and nothing is copied unless a range spans several.
 */
export class LogBuffer {
  private chunks: { begin: number; bytes: Buffer }[] = [];
  /**
   * The first chunk in use. Trimmed ones are dropped in bulk, because shifting an array takes linear time.
   */
  private head = 0;

  constructor(private first: Lsn) {
    this.last = first;
  }

  private last: Lsn;

  get begin(): Lsn {
    return this.first;
  }

  get end(): Lsn {
    return this.last;
  }

  get bytes(): number {
    return this.last - this.first;
  }

  push(bytes: Buffer): void {
    if (bytes.length === 0) return;
    this.chunks.push({ begin: this.last, bytes });
    this.last = (this.last + bytes.length) as Lsn;
  }

  /** Bytes [begin, end), a view where one chunk holds them. Throws as pieces(). */
  slice(begin: Lsn, end: Lsn): Buffer {
    const parts = this.pieces(begin, end);
    return parts.length === 1 ? parts[0]! : Buffer.concat(parts);
  }

  /** Views of bytes [begin, end), one after another. Throws BUG_LOG_BUFFER outside of the kept range. */
  pieces(begin: Lsn, end: Lsn): Buffer[] {
    if (begin < this.first || end > this.last || begin > end) {
      throw new DbError(
        'BUG_LOG_BUFFER',
        `asked for ${formatLsn(begin)}..${formatLsn(end)}, have ${formatLsn(this.first)}..${formatLsn(this.last)}`,
      );
    }
    const parts: Buffer[] = [];
    for (let i = this.find(begin); i < this.chunks.length; i++) {
      const { begin: at, bytes } = this.chunks[i]!;
      if (at >= end) break;
      const isWhole = at >= begin && at + bytes.length <= end;
      parts.push(isWhole ? bytes : bytes.subarray(Math.max(begin - at, 0), end - at));
    }
    return parts;
  }

  /** Drops the WAL below `lsn`, in whole chunks. */
  trim(lsn: Lsn): void {
    while (this.head < this.chunks.length) {
      const { begin, bytes } = this.chunks[this.head]!;
      if (begin + bytes.length > lsn) break;
      this.chunks[this.head++] = TRIMMED;
      this.first = (begin + bytes.length) as Lsn;
    }
    if (this.head > 256 && this.head * 2 > this.chunks.length) {
      this.chunks = this.chunks.slice(this.head);
      this.head = 0;
    }
  }

  /** Index of the chunk that holds `position` (binary search). */
  private find(position: number): number {
    let low = this.head;
    let high = this.chunks.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.chunks[middle]!.begin <= position) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

/**
 * Reads durable WAL of an epoch's history, but only from nodes that have adopted the epoch. Any other node
 * may hold WAL from a writer that never committed it.
 */

export class HistoryReader {
  constructor(
    private readonly core: WriterCore,
    private readonly links: StorageLinks,
    private readonly log: Logger,
    /** Bytes of one request to a node. */
    private readonly pieceBytes: number,
  ) {}

  /** All of [begin, end). Throws NODE_NONE_READABLE. */
  async read(begin: Lsn, end: Lsn): Promise<Buffer> {
    const parts: Buffer[] = [];
    for (let at = begin; at < end;) {
      const bytes = await this.piece(at, end, null);
      if (!bytes)
        throw new DbError(
          'NODE_NONE_READABLE',
          `no storage node could serve the WAL from ${formatLsn(at)} on`,
          { hint: 'Check the storage nodes with: aurora status' },
        );
      parts.push(bytes);
      at = lsn(at + bytes.length);
    }
    return parts.length === 1 ? parts[0]! : Buffer.concat(parts);
  }

  /**
   * Reads some WAL from `begin` on, from the first node other than `except` that has it. Null if there is
   * none.
   */
  async piece(begin: Lsn, end: Lsn, except: string | null): Promise<Buffer | null> {
    const { quorum } = this.core;
    const votersFirst = (a: string, b: string): number =>
      Number(quorum.isVoter(b)) - Number(quorum.isVoter(a));
    for (const nodeId of this.core.sources(begin).sort(votersFirst)) {
      const source = nodeId === except ? undefined : this.links.client(nodeId);
      if (!source) continue;
      try {
        const { bytes } = await source.readLog({
          begin,
          end,
          maxBytes: this.pieceBytes,
          epoch: this.core.epoch,
        });
        if (bytes.length > 0) return bytes;
      } catch (err) {
        this.log.warn(
          { node: nodeId, lsn: formatLsn(begin), err: errorMessage(err) },
          'could not read WAL from a storage node',
        );
      }
    }
    return null;
  }
}
