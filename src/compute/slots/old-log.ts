/**
 * WAL segments that only replication slots and standbys need, also those from before a restore. They are not
 * kept on the compute's disk, but fetched from storage when read.
 */
import { promises as fs } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import path from 'node:path';
import type { EarlierWal } from '../../engine/copies/earlier-wal.js';
import { OTHER_HISTORY, type Timeline } from '../../engine/copies/timeline.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../engine/lsn.js';
import { parseHistoryFileName, parseSegmentFileName } from '../../engine/wal/segments.js';
import type { StorageClient } from '../../net/storage-client.js';
import type { StorageLinks } from '../nodes/links.js';
import { askVoters, votersFirst, type VoterLinks } from '../nodes/voters.js';
import type { FileOwner } from '../pagein/files.js';
import { freeBytes } from '../run/disk-shortage.js';
import type { VolumeWriter } from '../shipping/volume-writer.js';

const ASK_MS = 5000;
const PIECE_BYTES = 1024 * 1024;
/**
 * The number of fetched segments to keep. A reader holds its own open, so these help only slots that follow
 * each other closely.
 */
const FETCHED_MAX = 4;
/** With less free space, the compute's disk keeps no WAL for slots. It covers the WAL between two checks. */
const SHORT_BYTES = 512 * 1024 * 1024;

interface WalRange {
  readonly begin: Lsn;
  readonly end: Lsn;
}

export interface NodeLog {
  readonly logStart: Lsn;
}

/** Asks the connected voters where their logs begin. One that does not answer is left out. */
export function nodeLogs(links: VoterLinks): Promise<NodeLog[]> {
  return askVoters(links, (node) => node.status(ASK_MS));
}

export interface OldLogOptions {
  readonly dataDir: string;
  /** A directory on the same file system, for incomplete segments. */
  readonly scratchDir: string;
  readonly owner: FileOwner | null;
  readonly timeline: Timeline;
  readonly earlier: readonly EarlierWal[];
  readonly segmentSize: number;
  readonly links: VoterLinks & Pick<StorageLinks, 'dialVolume'>;
  readonly writer: Pick<VolumeWriter, 'readLog' | 'commitLsn'>;
  quorum(): { readonly voters: readonly unknown[]; readonly writeQuorum: number };
}

export class OldLog {
  fetchedBytes = 0;
  private readonly fetching = new Map<string, Promise<void>>();
  private readonly fetched = new Set<string>();

  constructor(private readonly options: OldLogOptions) {}

  /**
   * Fetches an absent segment or history file into pg_wal. Throws LOG_GONE if storage does not have it, NODE_NONE_READABLE.
   */
  fetch(name: string): Promise<void> {
    const running = this.fetching.get(name) ?? this.fetchNow(name).finally(() => this.fetching.delete(name));
    this.fetching.set(name, running);
    return running;
  }

  /**
   * Removes the local segments before `to` that storage keeps for the slots, whose first segments begin at `needed`.
   * Returns the LSN before which slots cannot be served any more; 0: all can.
   */
  async trim(needed: readonly Lsn[], to: Lsn): Promise<Lsn> {
    const { dataDir, links, segmentSize, writer } = this.options;
    const from = Math.min(...needed);
    const end = Math.min(to, writer.commitLsn);
    const files = await fs.readdir(path.join(dataDir, 'pg_wal'));
    const names = files.filter((name) => {
      const begin = this.beginOf(name);
      return begin !== null && begin >= from && begin + segmentSize <= end;
    });
    const isLocal = (at: Lsn): boolean => files.some((name) => this.beginOf(name) === at);
    if (names.length === 0 && needed.every(isLocal)) return INVALID_LSN;
    const starts = (await nodeLogs(links)).map(({ logStart }) => logStart);
    const { voters, writeQuorum } = this.options.quorum();
    const isShort = freeBytes(dataDir) < SHORT_BYTES;
    if (starts.filter((start) => start <= from).length >= (isShort ? 1 : writeQuorum))
      for (const name of names) await this.remove(name);
    // A voter that is away may still have the WAL.
    if (starts.length < (isShort ? writeQuorum : voters.length)) return INVALID_LSN;
    const lost = needed.filter((at) => at < Math.min(...starts, end) && (isShort || !isLocal(at)));
    return lost.length === 0 ? INVALID_LSN : lsn(Math.min(Math.max(...lost) + segmentSize, end));
  }

  private async fetchNow(name: string): Promise<void> {
    const { timeline, segmentSize } = this.options;
    const historyOf = parseHistoryFileName(name);
    if (historyOf !== null) {
      if (historyOf <= 1 || historyOf >= timeline.id) throw gone(name);
      return this.write(name, (file) => file.writeFile(OTHER_HISTORY));
    }
    const wanted = this.rangeOf(name);
    if (wanted === null) throw gone(name);
    await this.write(name, async (file) => {
      if (!(await this.copyOwn(wanted, file)) && !(await this.copyEarlier(wanted, file))) throw gone(name);
      await file.truncate(segmentSize);
    });
    this.fetchedBytes += wanted.end - wanted.begin;
    this.fetched.add(name);
    for (const old of [...this.fetched].slice(0, -FETCHED_MAX)) await this.remove(old);
  }

  /** The WAL that a reader can ask of a segment. That of an earlier timeline ends where the next one forks off. */
  private rangeOf(name: string): WalRange | null {
    const { segmentSize, timeline, writer } = this.options;
    const segment = parseSegmentFileName(name, segmentSize);
    if (segment === null) return null;
    const limit =
      segment.timeline === timeline.id
        ? Infinity
        : (timeline.ancestors.find((ancestor) => ancestor.timeline === segment.timeline)?.end ?? 0);
    const begin = lsn(segment.segmentNumber * segmentSize);
    const end = lsn(Math.min(begin + segmentSize, limit));
    return begin < end && end <= writer.commitLsn ? { begin, end } : null;
  }

  /** Returns false if this volume's WAL begins later. */
  private async copyOwn(wanted: WalRange, file: FileHandle): Promise<boolean> {
    const { links, writer } = this.options;
    const logs = await nodeLogs(links);
    if (
      logs.length >= this.options.quorum().writeQuorum &&
      logs.every(({ logStart }) => logStart > wanted.begin)
    )
      return false;
    await copy(wanted, file, (begin, end) => writer.readLog(begin, end));
    return true;
  }

  /** Returns false if the volumes that this one was restored from do not have that WAL either. */
  private async copyEarlier(wanted: WalRange, file: FileHandle): Promise<boolean> {
    const { earlier, links } = this.options;
    let failure: unknown = null;
    for (const { volumeId } of earlier.filter(({ end }) => end >= wanted.end))
      for (const node of votersFirst(links)) {
        let client: StorageClient | undefined;
        try {
          const from = (client = await links.dialVolume(node, volumeId));
          await copy(wanted, file, (begin, end) => readCommitted(from, begin, end));
          return true;
        } catch (err) {
          if (!isDbError(err)) throw err;
          if (err.code !== 'LOG_GONE' && err.code !== 'NET_WRONG_VOLUME') failure = err;
        } finally {
          client?.close();
        }
      }
    if (failure !== null) throw failure;
    return false;
  }

  /** The file appears in pg_wal when it is complete. */
  private async write(name: string, fill: (file: FileHandle) => Promise<void>): Promise<void> {
    const { dataDir, scratchDir, owner } = this.options;
    const partial = path.join(scratchDir, `${name}.partial`);
    const file = await fs.open(partial, 'wx', 0o600);
    try {
      await fill(file);
      if (owner) await file.chown(owner.uid, owner.gid);
      await fs.rename(partial, path.join(dataDir, 'pg_wal', name));
    } finally {
      await file.close();
      await fs.rm(partial, { force: true });
    }
  }

  private async remove(name: string): Promise<void> {
    this.fetched.delete(name);
    await fs.rm(path.join(this.options.dataDir, 'pg_wal', name), { force: true });
  }

  /** Returns null if the name is not a segment of this timeline. */
  private beginOf(name: string): Lsn | null {
    const { segmentSize, timeline } = this.options;
    const segment = parseSegmentFileName(name, segmentSize);
    return segment?.timeline === timeline.id ? lsn(segment.segmentNumber * segmentSize) : null;
  }
}

function gone(name: string): DbError {
  return new DbError('LOG_GONE', `the storage nodes have no WAL segment ${name}`);
}

/** Fills the file from its start. `read` may return less than it was asked for. */
async function copy(
  { begin, end }: WalRange,
  file: FileHandle,
  read: (begin: Lsn, end: Lsn) => Promise<Buffer>,
): Promise<void> {
  for (let at = begin; at < end;) {
    const bytes = await read(at, lsn(Math.min(end, at + PIECE_BYTES)));
    at = lsn(at + (await file.write(bytes, 0, bytes.length, at - begin)).bytesWritten);
  }
}

/** A node that is behind may have WAL that was never committed. Throws LOG_GONE, NODE_BEHIND. */
async function readCommitted(node: StorageClient, begin: Lsn, end: Lsn): Promise<Buffer> {
  const { bytes } = await node.readCommitted({ begin, maxBytes: end - begin, waitMs: 0 });
  if (bytes.length > 0) return bytes;
  throw new DbError('NODE_BEHIND', `node ${node.nodeId} has no committed WAL at ${formatLsn(begin)}`);
}
