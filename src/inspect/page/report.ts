/** Fetches a page, its relation's size and its version chain from a volume. */
import { DbError, isDbError, reworded } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { decodePage, type DecodedPage } from './decode.js';
import type { InspectedRelation } from './relation.js';
import type { VolumeTool } from '../volume/volume.js';
import { forkName } from '../../engine/wal/relation-path.js';

export interface PageReport {
  relation: { name: string | null; spcOid: number; dbOid: number; relNumber: number };
  fork: string;
  block: number;
  /** The size of the fork in blocks, as of `lsn`. */
  blocks: number;
  lsn: string;
  /** Only for a page of a main fork in a spread cluster: its group, and the nodes that serve it. */
  place?: { group: number; holders: string[] };
  page: DecodedPage;
  versions: { lsn: string; kind: string; bytes: number; record?: string }[];
  /** Why there is no version chain. */
  versionsProblem: string | null;
}

/**
 * Reports a page as of `at`; default: the commit LSN. Throws USAGE_LSN, USAGE_RELATION, USAGE_BLOCK, and the
 * nodes' errors.
 */
export async function pageReport(
  volume: VolumeTool,
  relation: InspectedRelation,
  fork: number,
  blkno: number,
  at: Lsn | undefined,
): Promise<PageReport> {
  const lsn = at ?? volume.commitLsn;
  if (lsn > volume.commitLsn)
    throw new DbError(
      'USAGE_LSN',
      `LSN ${formatLsn(lsn)} is not committed yet: the WAL is committed up to ${formatLsn(volume.commitLsn)}`,
    );
  try {
    return await reportAt(volume, relation, fork, blkno, lsn);
  } catch (err) {
    if (!isDbError(err, 'INGEST_STOPPED')) throw err;
    const { message, details } = err;
    const applied = formatLsn(volume.appliedLsn);
    throw reworded(err, message, {
      hint: `Pages can be inspected up to LSN ${applied}: --lsn ${applied}`,
      details,
    });
  }
}

async function reportAt(
  volume: VolumeTool,
  relation: InspectedRelation,
  fork: number,
  blkno: number,
  lsn: Lsn,
): Promise<PageReport> {
  const { rel } = relation;
  const name = relation.name ?? `${rel.spcOid}/${rel.dbOid}/${rel.relNumber}`;
  const block = { relNumber: rel.relNumber, fork, blkno };
  const place = volume.placeOf(block);
  return volume.askHolder(block, async (client) => {
    const blocks = await client.relationSize({ ...rel, fork, lsn });
    if (blocks === null)
      throw new DbError(
        'USAGE_RELATION',
        `relation ${name} has no ${forkName(fork)} fork at LSN ${formatLsn(lsn)}`,
      );
    if (blkno >= blocks)
      throw new DbError(
        'USAGE_BLOCK',
        `block ${blkno} is out of range: the ${forkName(fork)} fork of ${name} has ${blocks} blocks at LSN ${formatLsn(lsn)}`,
      );
    const page = await client.getPages({ ...rel, fork, blkno, count: 1, lsn });
    const { versions, problem } = await chain(() => client.pageVersions({ ...rel, fork, blkno, lsn }));
    return {
      relation: { name: relation.name, ...rel },
      fork: forkName(fork),
      block: blkno,
      blocks,
      lsn: formatLsn(lsn),
      ...(place && { place }),
      page: decodePage(page, { fork, blkno, kind: relation.kind, attributes: relation.attributes }),
      versions: versions.map((v) => ({ ...v, lsn: formatLsn(v.lsn) })),
      versionsProblem: problem,
    };
  });
}

/** A page without stored versions (never logged) is still a page. */
async function chain<T>(read: () => Promise<T[]>): Promise<{ versions: T[]; problem: string | null }> {
  try {
    return { versions: await read(), problem: null };
  } catch (err) {
    if (!isDbError(err) || !err.code.startsWith('PAGE_')) throw err;
    return { versions: [], problem: err.message };
  }
}
