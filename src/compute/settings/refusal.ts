/** Asks another installation of PostgreSQL about the settings on a compute's command line. */
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { isDbError } from '../../base/errors.js';
import { giveTo, type PgInstall } from '../../postgres/install.js';
import { settingAtStart } from './check.js';

/** Why it refuses a name or a value, in its words; null if it does not. No library is loaded. */
export async function refusalOf(
  install: PgInstall,
  settings: Readonly<Record<string, string>>,
): Promise<string | null> {
  if (Object.keys(settings).length === 0) return null;
  await using directory = await fs.mkdtempDisposable(path.join(os.tmpdir(), 'aurora-config-'));
  try {
    await fs.writeFile(path.join(directory.path, 'postgresql.conf'), '');
    await giveTo(install, directory.path);
    await giveTo(install, path.join(directory.path, 'postgresql.conf'));
    await settingAtStart(install, directory.path, settings, 'port');
    return null;
  } catch (err) {
    if (!isDbError(err, 'COMPUTE_BAD_SETTINGS')) throw err;
    return err.message;
  }
}
