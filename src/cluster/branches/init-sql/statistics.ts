/**
 * Replaces the statistics that a masked branch has inherited, which quote the parent's rows. A script's own
 * ANALYZE is not enough: it keeps the statistics of an empty table, of a parent without children, and of a
 * column whose target is zero.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { computeDirs } from '../../../compute/dirs.js';
import { isDbError } from '../../../base/errors.js';
import type { DefaultServer } from '../../../pgwire/client/options.js';
import type { Wire } from '../../../pgwire/client/wire.js';
import { inEachDatabase } from '../../computes/each-database.js';
import { serverMajor, sql } from '../../computes/wire-sql.js';
import { Cluster } from '../../records/cluster.js';

/** A sample of 3,000 rows, as in the second stage of `vacuumdb --analyze-in-stages`. Storage must send its pages. */
const QUICK_TARGET = 10;

/**
 * The tables that have statistics, and whether the script has analyzed them. A foreign table and its ancestors
 * are left out, because their sample would come from another server. Partitions follow their parents, whose ANALYZE
 * may include them.
 */
const TABLES = `with recursive remote(oid) as (
    select ftrelid from pg_foreign_table union select inhparent from pg_inherits join remote on inhrelid = oid)
  select oid::regclass, pg_stat_get_last_analyze_time(oid) >= pg_postmaster_start_time() from pg_class
  where relkind in ('r', 'm', 'p') and relpersistence <> 't'
    and oid in (select starelid from pg_statistic) and oid not in (select oid from remote)
  order by (select count(*) from pg_partition_ancestors(oid))`;

/** For all databases, since a script can reach any through dblink. Autovacuum must be off. Throws SQL_FAILED. */
export function renewStatistics(server: DefaultServer, warn: (line: string) => void): Promise<void> {
  return inEachDatabase(server, async (wire, database) => {
    for (const table of await renewInDatabase(wire))
      warn(`warning: table ${table} in database "${database}" has no statistics, because ANALYZE failed`);
  });
}

/** Returns the tables that could not be analyzed. The error may quote a row, so it is left out. */
async function renewInDatabase(wire: Wire): Promise<string[]> {
  const tables = await sql(wire, TABLES);
  const [row] = await sql(wire, 'show default_statistics_target');
  const usual = Number(row![0]);
  await sql(
    wire,
    'set synchronous_commit = off; delete from pg_statistic; delete from pg_statistic_ext_data',
  );
  const analyze = (await serverMajor(wire)).hasAnalyzeOnly ? 'analyze only' : 'analyze';
  const failed: string[] = [];
  for (const [table, isAnalyzed] of tables) {
    const target = isAnalyzed === 't' ? usual : Math.min(usual, QUICK_TARGET);
    await sql(wire, `set default_statistics_target = ${target}; ${analyze} ${table}`).catch(
      (err: unknown) => {
        if (wire.isLost || !isDbError(err, 'SQL_FAILED')) throw err;
        failed.push(table!);
      },
    );
  }
  return failed;
}

/** Removes the files of extensions that the running server has not loaded, which its stop would pass on. */
export async function removeSavedStatistics(root: string): Promise<void> {
  const { volume, computes } = Cluster.read(root);
  const { current } = computeDirs(computes[0]!.dir, volume.socketDir, computes[0]!.name);
  const directory = path.join(current, 'pg_stat');
  for (const name of await fs.readdir(directory))
    await fs.rm(path.join(directory, name), { recursive: true });
}

/**
 * Empties pg_stat_statements, whose texts keep the constants of comments and of statements such as ALTER ROLE
 * ... PASSWORD. It collects them even if no database has the extension, so its function is declared here.
 */
export async function resetStatementTexts(wire: Wire): Promise<void> {
  // The view would make a new branch fetch several catalogs.
  const [setting] = await sql(wire, `select current_setting('pg_stat_statements.max', true)`);
  if (setting![0] === null) return;
  if ((await sql(wire, `select 1 from pg_settings where name = 'pg_stat_statements.max'`)).length === 0)
    return;
  await sql(
    wire,
    `begin; set local event_triggers = off;
     create function pg_temp.reset() returns void as 'pg_stat_statements', 'pg_stat_statements_reset' language c;
     select pg_temp.reset(); rollback`,
  );
}
