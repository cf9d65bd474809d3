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
    const { severity, detail, hint } = err as pg.DatabaseError;
    const lines = [
      `${failure}: ${severity ? `${severity}:  ` : ''}${errorMessage(err)}`,
      ...(detail ? [`DETAIL:  ${detail}`] : []),
      ...(hint ? [`HINT:  ${hint}`] : []),
    ];
    throw new DbError('SQL_FAILED', lines.join('\n'), { cause: err });
  }
}
