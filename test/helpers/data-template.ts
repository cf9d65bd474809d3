/**
 * Data directories of plain PostgreSQL for tests, at a fifth of initdb's price: it runs once for each set of
 * arguments where OA_TEST_TEMPLATES names a directory (npm test makes one for a run), and the others get a
 * copy with a system identifier of its own, as two clusters have.
 */
import { execFile } from 'node:child_process';
import { createHash, randomInt } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { runInitdb } from '../../src/postgres/initdb.js';
import { giveTo, type PgInstall } from '../../src/postgres/install.js';
import { parseControlFile } from '../../src/engine/control/index.js';
import { majorOf } from '../../src/engine/majors.js';
import { crc32c } from '../../src/engine/wal/crc32c.js';
import { template, TEMPLATES } from './templates.js';

const run = promisify(execFile);

/** xlp_sysid in the header of a segment's first page (XLogLongPageHeaderData). */
const SYSTEM_ID_AT = 24;

/** As runInitdb. */
export async function newDataDir(
  install: PgInstall,
  dataDir: string,
  args: readonly string[],
): Promise<void> {
  if (TEMPLATES === undefined) return runInitdb(install, dataDir, args);
  const name = `pg-${install.version}-${createHash('sha256').update(args.join('\0')).digest('hex')}`;
  const made = await template(TEMPLATES, name, async (directory) => {
    await giveTo(install, directory);
    await runInitdb(install, path.join(directory, 'data'), args);
  });
  await run('cp', ['-a', path.join(made, 'data'), dataDir]);
  await identify(dataDir);
}

/** Another system identifier: in pg_control, and in each segment of the WAL. */
async function identify(dataDir: string): Promise<void> {
  const file = path.join(dataDir, 'global/pg_control');
  const control = await fs.readFile(file);
  const systemId = control.readBigUInt64LE() + BigInt(randomInt(1, 2 ** 32));
  const { crcAt } = majorOf(parseControlFile(control)).control;
  control.writeBigUInt64LE(systemId);
  control.writeUInt32LE(crc32c(control.subarray(0, crcAt)), crcAt);
  await fs.writeFile(file, control);
  const id = Buffer.alloc(8);
  id.writeBigUInt64LE(systemId);
  const log = path.join(dataDir, 'pg_wal');
  for (const name of await fs.readdir(log)) {
    if (!/^[0-9A-F]{24}$/.test(name)) continue;
    const segment = await fs.open(path.join(log, name), 'r+');
    await segment.write(id, 0, id.length, SYSTEM_ID_AT);
    await segment.close();
  }
}
