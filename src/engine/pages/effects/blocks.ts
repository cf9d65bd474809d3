/**
 * Blocks that PostgreSQL writes to its files without logging them, but that should survive the loss of a
 * compute: free space maps, the init forks that some extensions' index types fill, and at a clean stop all
 * forks of unlogged relations. Computes put them into the WAL as LogicalMessage records with the prefix
 * `aurora.blocks`. The payload, little-endian:
 *   HMAC-SHA256(secret, "*blocks\0" + the rest)   32 bytes; no file of the volume has such a name, see files.ts
 *   count u16
 *   count times: tablespace u32, database u32, relation u32, fork u8, block u32
 *     with 128 added to the fork, the entry has no page, and its block is the length of an unlogged relation's fork
 *   the blocks' pages, one after the other, as raw deflate
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { constants, deflateRaw, inflateRawSync } from 'node:zlib';
import { promisify } from 'node:util';
import { errorMessage } from '../../../base/errors.js';
import { BLCKSZ } from '../../page/constants.js';
import { ForkNumber, type RelFileLocator } from '../../wal/types.js';
import type { Effect } from './types.js';

export const BLOCKS_MESSAGE_PREFIX = 'aurora.blocks';
/** Half a megabyte, which takes a few milliseconds to unpack, check and store. */
export const BLOCKS_PER_MESSAGE = 64;

const MAC_BYTES = 32;
const HEAD = MAC_BYTES + 2;
const ENTRY_BYTES = 17;
const IS_LENGTH = 128;
/** The size of the free space map for the largest heap, 2^32 - 1 blocks. */
const MAP_BLOCKS_MAX = 1_056_000;

export interface UnloggedBlock {
  readonly rel: RelFileLocator;
  readonly fork: number;
  readonly blkno: number;
  /** Null: the fork of an unlogged relation ends before this block. */
  readonly page: Buffer | null;
}

/** The payload of an `aurora.blocks` message, of at most BLOCKS_PER_MESSAGE different blocks. */
export async function encodeBlocksMessage(secret: Buffer, blocks: readonly UnloggedBlock[]): Promise<Buffer> {
  const head = Buffer.alloc(2 + ENTRY_BYTES * blocks.length);
  let at = head.writeUInt16LE(blocks.length, 0);
  for (const { rel, fork, blkno, page } of blocks) {
    at = head.writeUInt32LE(rel.spcOid, at);
    at = head.writeUInt32LE(rel.dbOid, at);
    at = head.writeUInt32LE(rel.relNumber, at);
    at = head.writeUInt8(page ? fork : fork + IS_LENGTH, at);
    at = head.writeUInt32LE(blkno, at);
  }
  const pages = await promisify(deflateRaw)(Buffer.concat(blocks.flatMap(({ page }) => page ?? [])), {
    level: constants.Z_BEST_SPEED,
  });
  const body = Buffer.concat([head, pages]);
  return Buffer.concat([macOf(secret, body), body]);
}

export interface BlockEntry extends Omit<UnloggedBlock, 'page'> {
  /** The entry has no page, and `blkno` is the length of the fork. */
  readonly isLength: boolean;
}

/** Returns a payload's list, which is not authenticated here, or what is wrong with it. */
export function entriesOf(payload: Buffer): BlockEntry[] | string {
  if (payload.length < HEAD) return 'no header';
  const count = payload.readUInt16LE(MAC_BYTES);
  if (count > BLOCKS_PER_MESSAGE || payload.length < HEAD + ENTRY_BYTES * count)
    return `a list of ${count} blocks`;
  return Array.from({ length: count }, (_, i) => {
    const word = (offset: number): number => payload.readUInt32LE(HEAD + ENTRY_BYTES * i + offset);
    const rel = { spcOid: word(0), dbOid: word(4), relNumber: word(8) };
    return { rel, fork: word(12) & (IS_LENGTH - 1), blkno: word(13), isLength: (word(12) & IS_LENGTH) !== 0 };
  });
}

/** Returns the payload's effects, or the reason why it is rejected. */
export function openBlocksMessage(payload: Buffer, secret: Buffer): Effect[] | string {
  if (payload.length < HEAD) return 'no header';
  if (!timingSafeEqual(payload.subarray(0, MAC_BYTES), macOf(secret, payload.subarray(MAC_BYTES))))
    return 'wrong authentication code';
  const entries = entriesOf(payload);
  if (typeof entries === 'string') return entries;
  const pages = unpack(
    payload.subarray(HEAD + ENTRY_BYTES * entries.length),
    entries.filter(({ isLength }) => !isLength).length * BLCKSZ,
  );
  if (typeof pages === 'string') return pages;
  const effects: Effect[] = [];
  let at = 0;
  for (const { rel, fork, blkno, isLength } of entries) {
    if (isLength && fork < ForkNumber.init)
      effects.push({ kind: 'unloggedLength', rel, fork, nblocks: blkno });
    else if (isLength || fork > ForkNumber.init || (fork !== ForkNumber.main && blkno >= MAP_BLOCKS_MAX))
      return `block ${blkno} of fork ${isLength ? fork + IS_LENGTH : fork}`;
    else effects.push({ kind: 'unloggedBlock', rel, fork, blkno, page: pages.subarray(at, (at += BLCKSZ)) });
  }
  return effects;
}

function unpack(packed: Buffer, bytes: number): Buffer | string {
  try {
    const pages = inflateRawSync(packed, { maxOutputLength: Math.max(bytes, 1) });
    return pages.length === bytes ? pages : `${pages.length} bytes of pages, not ${bytes}`;
  } catch (err) {
    return `pages that cannot be unpacked: ${errorMessage(err)}`;
  }
}

function macOf(secret: Buffer, body: Buffer): Buffer {
  return createHmac('sha256', secret).update('*blocks\0').update(body).digest();
}
