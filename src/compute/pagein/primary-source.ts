/**
 * A primary's source of blocks. The blocks that its clients will read first are fetched while PostgreSQL
 * still starts.
 */
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { ReadRouter } from '../nodes/read-router.js';
import type { ReadTiming } from '../nodes/read-timing.js';
import type { Position } from '../nodes/unchanged.js';
import { isCatalog } from './disk-cache.js';
import { FirstReads } from './first-reads.js';
import { VolumeSource } from './volume-source.js';

/** Reads are recorded for this long. By then a client has connected, or none is in a hurry. */
const RECORD_MS = 10_000;
/** A test suite may copy and drop databases without end. */
const COPIES_MAX = 4096;
const MAIN_FORK = /^(base|global|pg_tblspc)\b.*\/[\d.]+$/;

export class PrimarySource extends VolumeSource {
  private readonly first: FirstReads;
  private readonly timer: NodeJS.Timeout;
  private begun: Promise<void> | null = null;
  private noting: Promise<void> | null = null;
  /**
   * Databases whose copy has left blocks in storage, which has them only from this LSN on; null: not yet
   * known.
   */
  private readonly copies = new Map<number, Lsn | null>();

  /**
   * `listDir` holds the list of first reads, which the previous PostgreSQL wrote and this one will.
   * `isWoken`: a client is waiting, and the next one to wake the compute will read much the same, so tables
   * and indexes are recorded too. `isWarm`: the main forks are on the disk, so they are not prefetched, and
   * this start's reads say little about those of a cold one.
   */
  constructor(
    reader: ReadRouter,
    lsn: Lsn,
    storeFile: (name: string, content: Buffer) => Promise<void>,
    listDir: string,
    private readonly log: Logger,
    isWoken = false,
    position: Position | null = null,
    isWarm = false,
  ) {
    super(reader, lsn, storeFile, position);
    const fetch = (...blocks: Parameters<VolumeSource['fetch']>): Promise<Buffer> => super.fetch(...blocks);
    this.first = new FirstReads(listDir, fetch, {
      recordMs: RECORD_MS,
      ...(!isWoken && { isRecorded: isCatalog, keepsLonger: true }),
      ...(isWarm && { isFetched: (file) => !MAIN_FORK.test(file), keepsLonger: true }),
    });
    this.timer = setTimeout(() => void this.savePrefetchList(), RECORD_MS).unref();
  }

  get firstFiles(): string[] {
    return this.first.files;
  }

  override fetch(path: string, firstBlock: number, count: number, timing?: ReadTiming): Promise<Buffer> {
    const ahead = this.first.take(path, firstBlock, count);
    const fetch = (): Promise<Buffer> => super.fetch(path, firstBlock, count, timing);
    const blocks =
      ahead?.then((held) => {
        if (held) timing?.tookAhead(firstBlock, count, timing.beginMs);
        return held ?? fetch();
      }) ?? fetch();
    // By its first request PostgreSQL is running, and needs little else from us until it accepts sessions.
    this.begun ??= this.first.begin();
    return blocks;
  }

  /** From now on changed blocks may be evicted, so prefetched blocks may be stale. */
  override moveTo(lsn: Lsn): void {
    void this.savePrefetchList();
    super.moveTo(lsn);
    for (const [database, from] of this.copies)
      if (from !== null && from <= lsn) this.copies.delete(database);
  }

  copied(database: number, from: Lsn | null): boolean {
    void this.savePrefetchList();
    this.copies.delete(database);
    this.copies.set(database, from);
    if (from === null) return true;
    // Later fetches then have later stamps than any block of which this is a copy (preload/files/templates.h).
    this.readLsn?.raise(from);
    // The newest half are left, so that no read must wait for a node to apply a recent copy.
    if (this.copies.size > COPIES_MAX) this.moveTo([...this.copies.values()][COPIES_MAX / 2] ?? from);
    return true;
  }

  protected override lsnOf(database: number): Lsn {
    const from = this.copies.get(database);
    const others = super.lsnOf(database);
    // Only a base backup reads such files.
    if (from === null)
      throw new DbError('COMPUTE_NOT_READY', `database ${database} is being copied`, { reaction: 'retry' });
    return from !== undefined && from > others ? from : others;
  }

  /** Safe to repeat. */
  close(): void {
    clearTimeout(this.timer);
    this.first.clear();
  }

  /** Stops prefetching, and saves the list of first reads once. Never rejects. */
  savePrefetchList(): Promise<void> {
    this.close();
    return (this.noting ??= this.first
      .end()
      .catch((err: unknown) =>
        this.log.warn({ err: errorMessage(err) }, 'could not write the list of first reads'),
      ));
  }
}
