/**
 * WAL segments that only replication slots need. They are removed from the compute's disk, and fetched from
 * storage when read.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { DbError } from '../../engine/errors.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import { parseSegmentFileName } from '../../engine/wal/segments.js';
import { lacking, SLOTS_FEATURE } from '../../net/features.js';
import { askVoters, type VoterLinks } from '../nodes/voters.js';
import type { FileOwner } from '../pagein/files.js';
import type { VolumeWriter } from '../shipping/volume-writer.js';

const ASK_MS = 5000;
const PIECE_BYTES = 1024 * 1024;
/**
 * The number of fetched segments to keep. A reader holds its own open, so these help only slots that follow
 * each other closely.
 */
const FETCHED_MAX = 4;

export interface NodeLog {
  readonly logStart: Lsn;
  /** False for a release that removes WAL without regard to slots. */
  readonly keepsForSlots: boolean;
}

/** Asks the connected voters where their logs begin. One that does not answer is left out. */
export function nodeLogs(links: VoterLinks): Promise<NodeLog[]> {
  return askVoters(links, async (node) => {
    const status = await node.status(ASK_MS);
    const keepsForSlots = lacking(SLOTS_FEATURE, [{ id: node.nodeId, status }]).length === 0;
    return { logStart: status.logStart, keepsForSlots };
  });
}

export interface OldLogOptions {
  readonly dataDir: string;
  /** A directory on the same file system, for incomplete segments. */
  readonly scratchDir: string;
  readonly owner: FileOwner | null;
  readonly timeline: number;
  readonly segmentSize: number;
  readonly links: VoterLinks;
  readonly writer: Pick<VolumeWriter, 'readLog' | 'commitLsn'>;
  writeQuorum(): number;
}

export class OldLog {
  fetchedBytes = 0;
  private readonly fetching = new Map<string, Promise<void>>();
  private readonly fetched = new Set<string>();

  constructor(private readonly options: OldLogOptions) {}

  /**
   * Fetches an absent segment into pg_wal. Throws LOG_GONE if storage does not have it, NODE_NONE_READABLE.
   */
  fetch(name: string): Promise<void> {
    const running = this.fetching.get(name) ?? this.fetchNow(name).finally(() => this.fetching.delete(name));
    this.fetching.set(name, running);
    return running;
  }

  /**
   * Removes the local segments within [from, to) that a write quorum of storage nodes keeps for the slots.
   */
  async giveUp(from: Lsn, to: Lsn): Promise<void> {
    const { dataDir, links, segmentSize, writer } = this.options;
    const end = Math.min(to, writer.commitLsn);
    const names = (await fs.readdir(path.join(dataDir, 'pg_wal'))).filter((name) => {
      const begin = this.beginOf(name);
      return begin !== null && begin >= from && begin + segmentSize <= end;
    });
    if (names.length === 0) return;
    const keeping = (await nodeLogs(links)).filter((node) => node.keepsForSlots && node.logStart <= from);
    if (keeping.length >= this.options.writeQuorum()) for (const name of names) await this.remove(name);
  }

  private async fetchNow(name: string): Promise<void> {
    const { dataDir, scratchDir, owner, links, segmentSize, writer } = this.options;
    const begin = this.beginOf(name);
    const gone = new DbError('LOG_GONE', `the storage nodes have no WAL segment ${name}`);
    if (begin === null || begin + segmentSize > writer.commitLsn) throw gone;
    const logs = await nodeLogs(links);
    if (logs.length >= this.options.writeQuorum() && logs.every(({ logStart }) => logStart > begin))
      throw gone;
    const partial = path.join(scratchDir, `${name}.partial`);
    const file = await fs.open(partial, 'wx', 0o600);
    try {
      for (let at: number = begin; at < begin + segmentSize; at += PIECE_BYTES)
        await file.writeFile(await writer.readLog(lsn(at), lsn(at + PIECE_BYTES)));
      if (owner) await file.chown(owner.uid, owner.gid);
      await fs.rename(partial, path.join(dataDir, 'pg_wal', name));
    } finally {
      await file.close();
      await fs.rm(partial, { force: true });
    }
    this.fetchedBytes += segmentSize;
    this.fetched.add(name);
    for (const old of [...this.fetched].slice(0, -FETCHED_MAX)) await this.remove(old);
  }

  private async remove(name: string): Promise<void> {
    this.fetched.delete(name);
    await fs.rm(path.join(this.options.dataDir, 'pg_wal', name), { force: true });
  }

  /** Returns null if the name is not a segment of this timeline. */
  private beginOf(name: string): Lsn | null {
    const { segmentSize, timeline } = this.options;
    const segment = parseSegmentFileName(name, segmentSize);
    return segment?.timeline === timeline ? lsn(segment.segmentNumber * segmentSize) : null;
  }
}
