/** Runs single statements for utilities such as createdb, and words errors as those utilities do. */
import type pg from 'pg';
import { DbError, errorMessage } from '../../base/errors.js';

/** Runs one statement. Throws SQL_FAILED, with a message such as "database creation failed: ERROR: ...". */
export async function runSql(
  client: pg.Client,
  sql: string,
  failure: string,
  echo?: (sql: string) => void,
): Promise<void> {
  echo?.(sql);
  try {
    await client.query(sql);
  } catch (err) {
    throw new DbError('SQL_FAILED', `${failure}: ${inFull(errorMessage(err), err as pg.DatabaseError)}`, {
      cause: err,
    });
  }
}

/** Prints the server's notices and warnings, as libpq does. */
export function printNotices(client: pg.Client, print: (text: string) => void): void {
  client.on('notice', (notice) => print(inFull(notice.message ?? '', notice)));
}

function inFull(
  message: string,
  { severity, detail, hint }: Pick<pg.DatabaseError, 'severity' | 'detail' | 'hint'>,
): string {
  return [
    `${severity ? `${severity}:  ` : ''}${message}`,
    ...(detail ? [`DETAIL:  ${detail}`] : []),
    ...(hint ? [`HINT:  ${hint}`] : []),
  ].join('\n');
}
