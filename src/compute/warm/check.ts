/** The checked mode of a warm start: before PostgreSQL runs, every block that will be adopted is compared with storage's page. */
import { unlessAbsentNow } from '../../engine/absent-files.js';
import { formatLsn } from '../../engine/lsn.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import type { PoolCheck } from '../../engine/pages/pool/check.js';
import type { ReadRouter } from '../nodes/read-router.js';
import { isOnDisk } from '../pagein/files.js';
import { parseDataPath } from '../pagein/page-path.js';
import { readVerified } from '../pagein/stamps.js';
import type { Adoption } from './adoption.js';
import type { StartingVolume } from './kept-cache.js';
import { faultOfPage, type Facts } from './proofs.js';
import { StoredFacts } from './stored-facts.js';

const RUN_BLOCKS = 64;

/** Reports each difference to `check`. Throws NODE_NONE_READABLE, and the file system's error. */
export async function checkAdoption(
  adoption: Adoption,
  reader: ReadRouter,
  start: StartingVolume,
  check: PoolCheck,
): Promise<void> {
  const { lsn, isPrimary } = start;
  const { endLsn } = adoption.extent;
  // A replica may begin before commits that it has seen.
  const transactions = await StoredFacts.asOf(endLsn > lsn ? endLsn : lsn, reader, start);
  for (const file of adoption.waitingFiles()) {
    const contents = parseDataPath(file);
    if (contents.kind !== 'relation') continue;
    const { rel, fork, firstBlock } = contents;
    const size = await reader.read(file, (node) => node.relationSize({ ...rel, fork, lsn }));
    const nblocks = Math.min((size ?? 0) - firstBlock, RELSEG_SIZE);
    let table: ReturnType<Facts['table']> | undefined;
    const facts: Facts = {
      transactions,
      isPrimary,
      nblocks: size ?? 0,
      table: () => (table ??= transactions.tableOf(rel)),
    };
    // A damaged block never reaches PostgreSQL, and its repair is reported.
    const pagesFrom = (first: number): (Buffer | null)[] | null =>
      adoption.withUsable(file, nblocks, ({ dataFd, mapFd, marks }) =>
        [...marks.subarray(first, first + RUN_BLOCKS)].map((mark, i) =>
          isOnDisk(mark) ? readVerified(dataFd, mapFd, first + i) : null,
        ),
      );
    for (let first = 0; first < nblocks; first += RUN_BLOCKS) {
      const pages = unlessAbsentNow(() => pagesFrom(first), null);
      if (!pages?.some(Boolean)) continue;
      const blkno = firstBlock + first;
      const stored = await reader.getPages(file, { ...rel, fork, blkno, count: pages.length, lsn });
      for (const [i, local] of pages.entries()) {
        const fault =
          local &&
          (await faultOfPage(local, stored.subarray(i * BLCKSZ, (i + 1) * BLCKSZ), blkno + i, facts));
        if (fault) check.differs(`adopted block ${first + i} of ${file} at ${formatLsn(lsn)} ${fault}`);
      }
      check.count('adoptedBlocks', pages.filter(Boolean).length);
    }
  }
}
