/** Refreshes the materialized views of a masked branch, which would keep the values from before its init SQL. */
import { isDbError } from '../../../base/errors.js';
import type { DefaultServer } from '../../../pgwire/client/options.js';
import type { Wire } from '../../../pgwire/client/wire.js';
import { inEachDatabase } from '../../computes/each-database.js';
import { sql } from '../../computes/wire-sql.js';

const POPULATED = `select oid::regclass from pg_class where relkind = 'm' and relispopulated order by oid`;

/** A view that cannot be refreshed is left unpopulated. Throws SQL_FAILED. */
export function refreshMaterializedViews(server: DefaultServer, warn: (line: string) => void): Promise<void> {
  return inEachDatabase(server, async (wire, database) => {
    // The error may quote a row, so it is left out.
    for (const view of await refreshInDatabase(wire))
      warn(
        `warning: materialized view ${view} in database "${database}" is not populated, because REFRESH failed after the init SQL. Run it in the branch to see why`,
      );
  });
}

/**
 * The catalogs do not show what a view reads through a function. So all views are emptied first: one that reads another
 * then fails until that has its new rows. Returns those that failed for good.
 */
async function refreshInDatabase(wire: Wire): Promise<string[]> {
  let waiting = (await sql(wire, POPULATED)).map(([view]) => view!);
  // As in their owners' sessions.
  await sql(wire, 'set row_security = on; set synchronous_commit = off');
  for (const view of waiting) await sql(wire, `refresh materialized view ${view} with no data`);
  for (let before = Infinity; waiting.length < before;) {
    before = waiting.length;
    const failed: string[] = [];
    for (const view of waiting)
      await sql(wire, `refresh materialized view ${view}`).catch((err: unknown) => {
        if (wire.isLost || !isDbError(err, 'SQL_FAILED')) throw err;
        failed.push(view);
      });
    waiting = failed;
  }
  return waiting;
}
