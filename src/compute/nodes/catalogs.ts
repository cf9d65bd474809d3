/** The shared catalogs of a volume as of one LSN, read from its storage nodes. */
import { splitPages, type CatalogSource } from '../../engine/copies/catalog.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import { ForkNumber } from '../../engine/wal/types.js';
import type { ReadRouter } from './read-router.js';

const PAGES_AT_ONCE = 32;

export function catalogsAt(
  reader: Pick<ReadRouter, 'read' | 'getPages'>,
  { relmaps, lsn }: Pick<DataDirFrame, 'relmaps' | 'lsn'>,
): CatalogSource {
  const what = 'a system catalog';
  return {
    relmaps,
    async pages(rel) {
      const fork = { ...rel, fork: ForkNumber.main, lsn };
      const size = (await reader.read(what, (node) => node.relationSize(fork))) ?? 0;
      const pages: Buffer[] = [];
      for (let blkno = 0; blkno < size; blkno += PAGES_AT_ONCE) {
        const run = { ...fork, blkno, count: Math.min(PAGES_AT_ONCE, size - blkno) };
        pages.push(...splitPages(await reader.getPages(what, run)));
      }
      return pages;
    },
    xactPage: (pageno) =>
      reader.read('the state of transactions', (node) =>
        node.getSlruPages({ slru: 'xact', pageno, count: 1, lsn }),
      ),
  };
}
