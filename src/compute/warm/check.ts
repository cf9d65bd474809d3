/** The checked mode: every block that a start will adopt, or that a compute borrows, is compared with storage's page. */
import { unlessAbsentNow } from '../../base/absent-files.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import type { PoolCheck } from '../../engine/pages/pool/check.js';
import { ForkNumber, type RelFileLocator } from '../../engine/wal/types.js';
import type { ReadRouter } from '../nodes/read-router.js';
import { isOnDisk } from '../pagein/files.js';
import { parseDataPath } from '../pagein/page-path.js';
import { readVerified } from '../pagein/stamps.js';
import type { Adoption } from './adoption.js';
import type { JudgedVolume, StartingVolume } from './kept-cache.js';
import { faultOfPage, type Facts } from './proofs.js';
import { StoredFacts } from './stored-facts.js';

const RUN_BLOCKS = 64;

/** Judges pages of main forks that a run has not changed, by the volume as of its start. Throws NODE_NONE_READABLE. */
export class PageJudge {
  private transactions: StoredFacts | undefined;
  private readonly files = new Map<string, Facts>();

  /** `hintsLsn`: the end of the WAL on which hints may depend. */
  constructor(
    private readonly reader: ReadRouter,
    private readonly start: JudgedVolume,
    private readonly hintsLsn: Lsn = start.lsn,
  ) {}

  /** See faultOfPage(). `block` counts within the file. */
  async faultOf(file: string, block: number, local: Buffer, stored: Buffer): Promise<string | null> {
    const contents = parseDataPath(file);
    if (contents.kind !== 'relation') return 'belongs to no relation';
    return faultOfPage(local, stored, contents.firstBlock + block, await this.factsOf(file, contents.rel));
  }

  async factsOf(file: string, rel: RelFileLocator): Promise<Facts> {
    const known = this.files.get(file);
    if (known) return known;
    const { reader, start } = this;
    const { lsn, isPrimary } = start;
    const transactions = (this.transactions ??= await StoredFacts.asOf(this.hintsLsn, reader, start));
    const size = await reader.read(file, (node) => node.relationSize({ ...rel, fork: ForkNumber.main, lsn }));
    let table: ReturnType<Facts['table']> | undefined;
    const facts: Facts = {
      transactions,
      isPrimary,
      nblocks: size ?? 0,
      table: () => (table ??= transactions.tableOf(rel)),
    };
    this.files.set(file, facts);
    return facts;
  }
}

/** Reports each difference to `check`. Throws NODE_NONE_READABLE, and the file system's error. */
export async function checkAdoption(
  adoption: Adoption,
  reader: ReadRouter,
  start: StartingVolume,
  check: PoolCheck,
): Promise<void> {
  const { lsn } = start;
  const { endLsn } = adoption.extent;
  // A replica may begin before commits that it has seen.
  const judge = new PageJudge(reader, start, endLsn > lsn ? endLsn : lsn);
  for (const file of adoption.waitingFiles()) {
    const contents = parseDataPath(file);
    if (contents.kind !== 'relation') continue;
    const { rel, fork, firstBlock } = contents;
    const facts = await judge.factsOf(file, rel);
    const nblocks = Math.min(facts.nblocks - firstBlock, RELSEG_SIZE);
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
