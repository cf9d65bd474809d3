/**
 * Checks a base backup of a release up to 0.5.2, whose manifest does not count its blocks. Those releases
 * listed the sizes a second time, and could get those of an earlier LSN: the ends of forks, or whole forks, are then
 * absent from the index. That shows in the blocks that must have been written:
 *
 * - every page of an SLRU;
 * - the last block of a fork that got its size after its creation, since a fork grows by a record for that block, and
 *   VACUUM truncates it after a block with rows (but see mayEndInHole());
 * - some block of a fork that was copied with its database, unless the original is all zeros too.
 *
 * Imported forks are in every listing. The two maps are not checked: they are valid with any page zeroed.
 */
import { isDbError } from '../base/errors.js';
import { lsn, type Lsn } from '../engine/lsn.js';
import { XLOG_BLCKSZ } from '../engine/page/constants.js';
import type { DatedFork } from '../engine/pages/upkeep/base-contents.js';
import { pageHeaderSize } from '../engine/wal/page-header.js';
import { WalStreamDecoder } from '../engine/wal/stream.js';
import { ForkNumber, Rmgr } from '../engine/wal/types.js';

/** VACUUM looks for waiting lockers at multiples of this block number, and then truncates there (vacuumlazy.c). */
const LOCK_CHECK_BLOCKS = 32;
/** PostgreSQL extends a file by at most this many blocks at once (hio.c). */
const EXTENSION_BLOCKS_MAX = 64;
/** The aligned length of a truncation's record. */
const TRUNCATION_BYTES = 48;

/** The WAL that was archived with the base backup. */
interface Archive {
  readonly segmentSize: number;
  from(start: Lsn): Promise<{ readonly end: Lsn; read(at: Lsn): Promise<Buffer> }>;
}

/** Says which fork lacks its end; null: none. `ends`: for each fork, the block after its last one in the index. */
export async function findShortFork(
  archive: Archive,
  forks: readonly DatedFork[],
  ends: readonly number[],
): Promise<string | null> {
  const importLsn = forks.reduce((oldest, { since }) => Math.min(oldest, since), Infinity);
  const nameOf = ({ rel }: DatedFork): string => `${rel.relNumber}/${rel.fork}`;
  const importedZeros = new Set(
    forks.filter(({ since }, i) => since === importLsn && ends[i] === 0).map(nameOf),
  );
  for (const [i, fork] of forks.entries()) {
    const { rel, since, sizedAt } = fork;
    const end = ends[i]!;
    if (end === rel.nblocks || rel.fork === ForkNumber.fsm || rel.fork === ForkNumber.vm) continue;
    const isSound =
      sizedAt === since ? end > 0 || importedZeros.has(nameOf(fork)) : await mayEndInHole(archive, fork, end);
    if (!isSound)
      return `relation ${rel.spcOid}/${rel.dbOid}/${rel.relNumber} fork ${rel.fork} has ${rel.nblocks} blocks, but those from ${end} on are missing`;
  }
  return null;
}

/** Whether an interrupted VACUUM may have truncated the fork amid blocks that were added in bulk and never used. */
async function mayEndInHole(
  archive: Archive,
  { rel: { nblocks }, sizedAt }: DatedFork,
  end: number,
): Promise<boolean> {
  if (nblocks % LOCK_CHECK_BLOCKS !== 0 || nblocks - end >= EXTENSION_BLOCKS_MAX) return false;
  return mayBeTruncation(archive, sizedAt);
}

/** False if the archive has the record that ends there, and that is no truncation. */
async function mayBeTruncation(archive: Archive, end: Lsn): Promise<boolean> {
  const { segmentSize } = archive;
  const page = end - 1 - ((end - 1) % XLOG_BLCKSZ);
  const header = pageHeaderSize(page, segmentSize);
  const startLsn = lsn(end - TRUNCATION_BYTES - (end - TRUNCATION_BYTES < page + header ? header : 0));
  const log = await archive.from(startLsn);
  if (log.end < end) return true;
  try {
    const decoder = new WalStreamDecoder({ startLsn, segmentSize });
    while (decoder.pushedLsn < end) decoder.push(await log.read(decoder.pushedLsn));
    const rec = decoder.next();
    return rec?.endLsn === end && rec.rmid === Rmgr.Storage;
  } catch (err) {
    if (isDbError(err) && err.code.startsWith('WAL_')) return false; // no record begins there
    throw err;
  }
}
