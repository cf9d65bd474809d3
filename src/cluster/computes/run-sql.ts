/** Runs single statements for utilities such as createdb, and words errors as those utilities do. */
import type pg from 'pg';
import { DbError, errorMessage } from '../../base/errors.js';

type Said = Pick<pg.DatabaseError, 'severity' | 'detail' | 'hint'>;

interface Output {
  readonly echo?: ((sql: string) => void) | undefined;
  /** Gets the server's notices and warnings, as libpq prints them. */
  readonly warn?: (text: string) => void;
}

/** Runs one statement. Throws SQL_FAILED, with a message such as "database creation failed: ERROR: ...". */
export async function runSql(
  client: pg.Client,
  sql: string,
  failure: string,
  { echo, warn }: Output = {},
): Promise<void> {
  const onNotice = (notice: Said & { message: string | undefined }): void =>
    warn?.(inFull(notice.message ?? '', notice));
  client.on('notice', onNotice);
  echo?.(sql);
  try {
    await client.query(sql);
  } catch (err) {
    throw new DbError('SQL_FAILED', `${failure}: ${inFull(errorMessage(err), err as pg.DatabaseError)}`, {
      cause: err,
    });
  } finally {
    client.off('notice', onNotice);
  }
}

function inFull(message: string, { severity, detail, hint }: Said): string {
  return [
    `${severity ? `${severity}:  ` : ''}${message}`,
    ...(detail ? [`DETAIL:  ${detail}`] : []),
    ...(hint ? [`HINT:  ${hint}`] : []),
  ].join('\n');
}
