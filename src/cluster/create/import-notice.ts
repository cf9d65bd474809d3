/**
 * The notice that an import prints about its source's subscriptions and jobs, which the new cluster disables
 * at its first start.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { ALTERED_FILE } from '../../compute/files/volume-files.js';
import { parseControlFile } from '../../engine/control/index.js';
import { inheritedNotice } from '../../engine/copies/inherited.js';
import { findDirectories, readOptional } from '../../storage/import/import-source.js';
import { catalogsIn } from './catalog-files.js';

/** `pgdata` has just been imported, so it is known to be stopped and complete. */
export async function importNotice(pgdata: string): Promise<string[]> {
  const control = parseControlFile(await fs.readFile(path.join(pgdata, 'global/pg_control')));
  const catalogs = await catalogsIn({
    dataDir: pgdata,
    control,
    ...(await findDirectories(pgdata, control)),
  });
  const files = await Promise.all(
    ['postgresql.conf', ALTERED_FILE].map(async (name) => ({
      name,
      content: (await readOptional(path.join(pgdata, name))) ?? Buffer.alloc(0),
    })),
  );
  return inheritedNotice({ catalogs, files, state: control });
}
