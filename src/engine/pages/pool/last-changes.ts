/**
 * For each block of a main fork, an LSN after which it has got no version. Ingest keeps these in a table of fixed
 * size. Blocks that share a place get the later LSN, which is as true.
 */
import { promises as fs, readFileSync, unlinkSync } from 'node:fs';
import { INVALID_LSN, type Lsn } from '../../lsn.js';
import { crc32c } from '../../wal/crc32c.js';
import type { RelFileLocator } from '../../wal/types.js';

/** 8 GiB of blocks have a place each. Only the parts that are written take memory. */
const PLACE_BITS = 20;

export class LastChanges {
  /** Changes up to this LSN are not in the table. */
  from: Lsn = INVALID_LSN;
  private table: Float64Array | null = null;

  /** Starts again, for a store whose applied LSN has moved other than by ingest. */
  restart(applied: Lsn): void {
    this.from = applied;
    this.table = null;
  }

  /** `at` is after the applied LSN. */
  note(rel: RelFileLocator, blkno: number, at: Lsn): void {
    (this.table ??= new Float64Array(2 ** PLACE_BITS))[placeOf(rel, blkno)] = at;
  }

  /** 0 if the block has not changed after `from`. */
  of(rel: RelFileLocator, blkno: number): Lsn {
    return (this.table?.[placeOf(rel, blkno)] ?? INVALID_LSN) as Lsn;
  }

  /** Writes doubles: a checksum, the applied LSN, `from`, and pairs of place and LSN. */
  async save(file: string, applied: Lsn): Promise<void> {
    const table = this.table ?? new Float64Array(0);
    let used = 0;
    for (let place = 0; place < table.length; place++) if (table[place] !== 0) used++;
    const saved = new Float64Array(3 + 2 * used);
    for (let place = 0, at = 3; place < table.length; place++) {
      if (table[place] === 0) continue;
      saved[at++] = place;
      saved[at++] = table[place]!;
    }
    saved.set([applied, this.from], 1);
    saved[0] = checksum(saved);
    await fs.writeFile(file, saved, { mode: 0o600 });
  }

  /** Continues from a file that was saved at this applied LSN, if there is one, and removes it. */
  resume(file: string, applied: Lsn): void {
    let bytes: Buffer;
    try {
      bytes = readFileSync(file);
      unlinkSync(file);
    } catch {
      return; // without it, pages are built once more
    }
    const saved = new Float64Array(new Uint8Array(bytes).buffer, 0, Math.floor(bytes.length / 8));
    if (saved[1] !== applied || saved[0] !== checksum(saved)) return;
    this.from = saved[2] as Lsn;
    const table = (this.table = new Float64Array(2 ** PLACE_BITS));
    for (let at = 3; at < saved.length; at += 2) table[saved[at]!] = saved[at + 1]!;
  }
}

function placeOf({ dbOid, relNumber }: RelFileLocator, blkno: number): number {
  const start = Math.imul(relNumber + Math.imul(dbOid, 0x85ebca6b), 0x9e3779b1) >>> (32 - PLACE_BITS);
  return (start + blkno) & (2 ** PLACE_BITS - 1);
}

function checksum(saved: Float64Array): number {
  return crc32c(new Uint8Array(saved.buffer, 8, saved.byteLength - 8));
}
