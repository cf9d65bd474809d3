/** The page agent's source of blocks: paths become page reads, which storage nodes answer. */
import type { Lsn } from '../../engine/lsn.js';
import { unmarkDeadEntries } from '../../engine/page/dead-entries.js';
import { ForkNumber } from '../../engine/wal/types.js';
import type { PageSource } from './page-agent.js';
import { parseDataPath, type FileContents } from './page-path.js';
import type { ReadLsn } from './read-lsn.js';
import type { ReadRouter } from '../nodes/read-router.js';
import type { ReadTiming } from '../nodes/read-timing.js';
import type { StorageClient } from '../../net/storage-client.js';
import { readUnchanged, type Position } from '../nodes/unchanged.js';

/**
 * Answers the page agent from the volume, at the LSN that the data directory was created for. That LSN is
 * right for replicas too, because replay reads or fully overwrites every block that it changes. Blocks of
 * main forks may have been evicted since (disk-cache.ts), so they are read at an LSN that advances.
 */
export class VolumeSource implements PageSource {
  /** Is told of each LSN before pages of it can reach the library. Null: this compute lends no blocks. */
  readLsn: Pick<ReadLsn, 'raise'> | null = null;
  private mainLsn: Lsn;

  constructor(
    private readonly reader: ReadRouter,
    /** A block still absent here has not changed since this LSN, so its bytes there are its bytes now. */
    private readonly lsn: Lsn,
    private readonly storeFile: (name: string, content: Buffer) => Promise<void>,
    private readonly position: Position | null = null,
  ) {
    this.mainLsn = lsn;
  }

  /** No absent block of a relation has changed since this LSN either. */
  moveTo(lsn: Lsn): void {
    if (lsn > this.mainLsn) this.mainLsn = lsn;
  }

  /** The LSN at which the relations of a database are read. */
  protected lsnOf(_database: number): Lsn {
    return this.mainLsn;
  }

  lsnOfFile(path: string): Lsn | null {
    const file = parseDataPath(path);
    if (file.kind !== 'relation') return null;
    const lsn = this.lsnOf(file.rel.dbOid);
    this.readLsn?.raise(lsn);
    return lsn;
  }

  async fetch(path: string, firstBlock: number, count: number, timing?: ReadTiming): Promise<Buffer> {
    const file = parseDataPath(path);
    const at = file.firstBlock + firstBlock;
    const since = file.kind === 'relation' ? this.lsnOf(file.rel.dbOid) : this.lsn;
    const pages = await readUnchanged(since, this.position, (lsn) =>
      this.read(path, file, at, count, lsn, timing),
    );
    return file.kind === 'relation' ? unmarkDeadEntries(pages) : pages;
  }

  async fetchAt(path: string, block: number, lsn: Lsn): Promise<Buffer> {
    const file = parseDataPath(path);
    // A replica's replay begins before the LSN of its files.
    const page = await readUnchanged(lsn > this.lsn ? lsn : this.lsn, this.position, (at) =>
      this.read(path, file, file.firstBlock + block, 1, at),
    );
    return unmarkDeadEntries(page);
  }

  putFile(name: string, content: Buffer): Promise<void> {
    return this.storeFile(name, content);
  }

  private read(
    path: string,
    file: FileContents,
    first: number,
    count: number,
    lsn: Lsn,
    timing?: ReadTiming,
  ): Promise<Buffer> {
    if (file.kind === 'slru') {
      const run = { slru: file.slru, pageno: first, count, lsn };
      const plain = (node: StorageClient): Promise<Buffer> => node.getSlruPages(run);
      const blocks = { first: first - file.firstBlock, count, lsn };
      return this.reader.readPages(
        path,
        timing?.asking(blocks, (node) => node.getTimedSlruPages(run)) ?? plain,
        count,
      );
    }
    if (file.fork === ForkNumber.main) this.readLsn?.raise(lsn);
    const { spcOid, dbOid, relNumber } = file.rel;
    return this.reader.getPages(
      path,
      { spcOid, dbOid, relNumber, fork: file.fork, blkno: first, count, lsn },
      timing,
    );
  }
}
