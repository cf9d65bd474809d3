/**
 * What a fill has made, kept as a comment on one of its tables. A load reads it there, so it cannot be given another
 * size than the tables have, and needs no query that would warm the caches. The comment is written last, so the tables
 * of an interrupted fill are not used.
 */
import type pg from 'pg';
import { workloadError } from './options.js';

const PREFIX = 'bench.fill ';

export async function recordFill(session: pg.Client, table: string, facts: object): Promise<void> {
  await session.query(
    `comment on table ${table} is ${session.escapeLiteral(PREFIX + JSON.stringify(facts))}`,
  );
}

/** `example` shows the options of a fill, for the error when there was none. */
export async function recordedFill<Facts>(
  session: pg.Client,
  table: string,
  example: string,
): Promise<Facts> {
  const { rows } = await session.query<{ comment: string | null }>(
    `select obj_description(to_regclass($1), 'pg_class') as comment`,
    [table],
  );
  const { comment } = rows[0]!;
  if (!comment?.startsWith(PREFIX))
    throw workloadError(
      `the server has no table ${table} from a complete fill`,
      `Call bench.fill(server, ${example}) before the load.`,
    );
  return JSON.parse(comment.slice(PREFIX.length)) as Facts;
}
