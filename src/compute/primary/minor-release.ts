/** Keeps a primary with an earlier minor release from writing values that a later one could not read (postgres/type-versions.ts). */
import { existsSync, promises as fs } from 'node:fs';
import { DbError } from '../../base/errors.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../../engine/pages/effects/files.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import { readOnlyMarker, type RunDirs } from '../dirs.js';
import { TYPE_VERSIONS_FILE } from '../files/volume-files.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { sqlstateOf } from '../../postgres/some-database.js';
import { firstWithVersions, versionedColumns, versionObstacles } from '../../postgres/type-versions.js';
import type { RunContext } from '../run/context.js';
import { allowWrites } from './read-only.js';

const DATABASES =
  'select datname as name from pg_database where datallowconn and datconnlimit <> -2 order by 1';
const NO_SUCH_DATABASE = '3D000';

/**
 * Precedes PostgreSQL's start, and returns the step that follows it. That step throws COMPUTE_MINOR_RELEASE. Only a volume
 * that a later release has run is examined, so no other start takes longer.
 */
export async function guardMinorRelease(
  context: RunContext,
  dirs: RunDirs,
  files: DataDirFrame['files'],
): Promise<() => Promise<void>> {
  const { config, install, log, secret } = context;
  const withSessions = async (work: (sessions: VolumeSessions) => Promise<unknown>): Promise<void> => {
    const sessions = new VolumeSessions({ ...config, log });
    await work(sessions).finally(() => sessions.close());
  };
  const isMarked = files.some(({ name }) => name === TYPE_VERSIONS_FILE);
  const isEarlier = firstWithVersions(install.version) !== null;
  if (isMarked !== isEarlier) return () => Promise.resolve();
  if (!isMarked) {
    const mark = encodeFileMessage(
      secret,
      TYPE_VERSIONS_FILE,
      Buffer.from(`${install.version}\n`),
      Date.now(),
    );
    return () => withSessions((sessions) => sessions.logMessage(FILE_MESSAGE_PREFIX, mark));
  }
  // Clients can connect before the answer is known.
  const marker = readOnlyMarker(dirs);
  const staysReadOnly = existsSync(marker);
  await fs.writeFile(marker, '');
  return async () => {
    await withSessions((sessions) => assertWritable(context, sessions));
    if (!staysReadOnly) await allowWrites(dirs);
  };
}

async function assertWritable({ install, log }: RunContext, sessions: VolumeSessions): Promise<void> {
  const columns: string[] = [];
  for (const { name } of (await sessions.run(DATABASES)) as { name: string }[])
    try {
      columns.push(
        ...(await versionedColumns(<Row>(sql: string) => sessions.run(sql, name) as Promise<Row[]>)),
      );
    } catch (err) {
      if (sqlstateOf(err) !== NO_SUCH_DATABASE) throw err;
      log.warn({ database: name }, 'a database whose name is not UTF-8 was not checked for composite types');
    }
  const [obstacle] = versionObstacles(install.version, columns);
  if (obstacle !== undefined)
    throw new DbError('COMPUTE_MINOR_RELEASE', obstacle, {
      hint: 'Then start the compute again. No data has been changed.',
    });
}
