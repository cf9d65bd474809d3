/**
 * The notice that an import prints about its source's subscriptions and jobs, which the new cluster disables
 * at its first start.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { ALTERED_FILE } from '../../compute/files/volume-files.js';
import { slruSegmentPath } from '../../compute/pagein/page-path.js';
import { parseControlFile } from '../../engine/control/index.js';
import { splitPages, type CatalogSource } from '../../engine/copies/catalog.js';
import { inheritedNotice } from '../../engine/copies/inherited.js';
import { SLRU_PAGES_PER_SEGMENT } from '../../engine/page/slru.js';
import { GLOBAL_TABLESPACE, relationPath } from '../../engine/wal/relation-path.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { readOptional } from '../../storage/import/import-source.js';
import { RELMAP_FILE } from './catalog-files.js';

/** `pgdata` has just been imported, so it is known to be stopped and complete. */
export async function importNotice(pgdata: string): Promise<string[]> {
  const read = (file: string): Promise<Buffer> => fs.readFile(path.join(pgdata, file));
  const catalogs: CatalogSource = {
    relmaps: [{ spcOid: GLOBAL_TABLESPACE, dbOid: 0, data: await read(`global/${RELMAP_FILE}`) }],
    pages: async (rel) => splitPages(await read(relationPath(rel, ForkNumber.main, {}))),
    xactPage: async (pageno) =>
      splitPages(await read(slruSegmentPath('xact', pageno)))[pageno % SLRU_PAGES_PER_SEGMENT]!,
  };
  const files = await Promise.all(
    ['postgresql.conf', ALTERED_FILE].map(async (name) => ({
      name,
      content: (await readOptional(path.join(pgdata, name))) ?? Buffer.alloc(0),
    })),
  );
  return inheritedNotice({ catalogs, files, state: parseControlFile(await read('global/pg_control')) });
}
