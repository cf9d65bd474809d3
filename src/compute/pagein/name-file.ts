/**
 * MAPS/pool, in which the page-in library finds the names of pages (PROTOCOL.md). A name is right only while its block
 * is read as of the same LSN, so forget() must come before that moves. Nothing else in reading the pool can cause a
 * wrong page: pool-names.ts only decides which names are worth having.
 */
import fs from 'node:fs';
import path from 'node:path';
import { PACKED_NAMES_BYTES, REGION_BLOCKS } from '../../engine/pages/pool/names.js';
import { crc32c } from '../../engine/wal/crc32c.js';
import type { RelFileLocator } from '../../engine/wal/types.js';
import type { NamedRegion } from '../../net/storage-client.js';
import type { FileOwner } from './files.js';

export const RECORDS = 8192;

const HITS_AT = 0;
const PATH_AT = 8;
const FLAGS_AT = { isChecked: 8189, isInUse: 8190, isDiskShort: 8191 } as const;
const RECORDS_AT = 8192;
const NAMES_AT = 128;
const RECORD_BYTES = NAMES_AT + PACKED_NAMES_BYTES;
const REL_AT = 44;
const KEEPS_HITS = 1;

/** The names of one region of a file. */
export interface NameRecord {
  /** NameFile.era at the moment when the LSN of the names was chosen. */
  readonly era: number;
  readonly file: string;
  readonly rel: RelFileLocator;
  /** The file's first block in its relation, and the region's number in the file. */
  readonly segmentStart: number;
  readonly region: number;
  /** The number by which the library finds the pool: 0 for this host's. */
  readonly source: number;
  /** Hits are written to the compute's disk. */
  readonly keepsHits: boolean;
  readonly answer: Pick<NamedRegion, 'poolId' | 'sets' | 'names'>;
}

/** All methods throw the errors of the file system, and do nothing after close(). */
export class NameFile {
  private fd: number | null;
  private forgotten = 0;
  private hasRecords = false;
  private knownHits = 0;

  /** Call it before PostgreSQL starts. */
  constructor(mapsDir: string, owner: FileOwner | null) {
    const file = path.join(mapsDir, 'pool');
    fs.writeFileSync(file, Buffer.alloc(RECORDS_AT), { mode: 0o600 });
    if (owner) fs.chownSync(file, owner.uid, owner.gid);
    this.fd = fs.openSync(file, 'r+');
  }

  /** Counts the calls of forget(). */
  get era(): number {
    return this.forgotten;
  }

  /** Removes all names, and refuses those that are on their way. If it throws, no changed block may be evicted. */
  forget(): void {
    this.forgotten++;
    if (this.hasRecords && this.fd !== null) fs.ftruncateSync(this.fd, RECORDS_AT);
    this.hasRecords = false;
  }

  /** Returns whether the library has got the names. */
  add({ era, file, rel, segmentStart, region, source, keepsHits, answer }: NameRecord): boolean {
    if (era !== this.era || this.fd === null || answer.names.length !== PACKED_NAMES_BYTES) return false;
    const record = Buffer.alloc(RECORD_BYTES);
    record.writeUInt32LE(source, 4);
    answer.poolId.copy(record, 8, 0, 8);
    const flags = keepsHits ? KEEPS_HITS : 0;
    const firstBlock = segmentStart + region * REGION_BLOCKS;
    const words = [answer.sets, flags, rel.spcOid, rel.dbOid, rel.relNumber, firstBlock, region];
    words.forEach((word, i) => record.writeUInt32LE(word, 16 + 4 * i));
    record.write(file, REL_AT, NAMES_AT - REL_AT - 1, 'latin1');
    answer.names.copy(record, NAMES_AT);
    record.writeUInt32LE(crc32c(record.subarray(4)), 0);
    this.hasRecords = true;
    this.write(record, recordAt(file, region));
    return true;
  }

  remove(file: string, region: number): void {
    this.write(Buffer.alloc(NAMES_AT), recordAt(file, region));
  }

  /** Tells the library where this host's pool is. */
  setPath(pool: string): void {
    this.write(Buffer.from(`${pool}\0`), PATH_AT);
  }

  /** A flag is never cleared. */
  set(flag: keyof typeof FLAGS_AT): void {
    this.write(Buffer.of(1), FLAGS_AT[flag]);
  }

  /** Blocks that PostgreSQL has read from a pool. */
  get hits(): number {
    const count = Buffer.alloc(8);
    if (this.fd !== null) fs.readSync(this.fd, count, 0, count.length, HITS_AT);
    return (this.knownHits = Math.max(this.knownHits, Number(count.readBigUInt64LE(0))));
  }

  /** It forgets first, because nothing could remove the names afterwards. */
  close(): void {
    if (this.fd === null) return;
    void this.hits;
    this.forget();
    fs.closeSync(this.fd);
    this.fd = null;
  }

  private write(bytes: Buffer, at: number): void {
    if (this.fd !== null) fs.writeSync(this.fd, bytes, 0, bytes.length, at);
  }
}

function recordAt(file: string, region: number): number {
  return RECORDS_AT + ((crc32c(Buffer.from(file, 'latin1')) + region) % RECORDS) * RECORD_BYTES;
}
