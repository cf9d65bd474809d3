/**
 * The reasons to stay awake that only a session in each database can see. They are checked when the compute
 * is otherwise idle.
 */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { majorOf, type Major, type OfMajorVersion } from '../../engine/majors.js';
import { printable } from '../../base/printable.js';
import { databaseDir } from '../../engine/wal/relation-path.js';
import { untilStopped } from '../../base/time/waiting.js';
import type { VolumeSessions } from '../postgres/sessions.js';

const QUERY_MS = 30_000;
/**
 * Autovacuum visits each database once per autovacuum_naptime. The second nap is in case all workers are
 * busy.
 */
const NAPS_TO_WAIT = 2;
/** A table that was vacuumed within this many naps is not waited for: vacuum may be unable to remove its rows. */
const NAPS_SINCE_VACUUM = 10;

const DATABASES = `select oid, dattablespace, datname,
    age(datfrozenxid) > current_setting('autovacuum_freeze_max_age')::int
      or mxid_age(datminmxid) > current_setting('autovacuum_multixact_freeze_max_age')::int as is_old,
    extract(epoch from current_setting('autovacuum_naptime')::interval)::float8 * 1000 as nap_ms
  from pg_database where datallowconn and datconnlimit <> -2`;

/** A session's temporary schema is named after its number, and stays when the session has ended. */
const TEMPORARY = `select 'session ' || pg_stat_get_backend_pid(id) || ' has temporary objects' as reason
  from pg_stat_get_backend_idset() id join pg_namespace n on nspname = 'pg_temp_' || id
  where pg_stat_get_backend_dbid(id) = (select oid from pg_database where datname = current_database())
    and exists (select from pg_depend where refclassid = 'pg_namespace'::regclass and refobjid = n.oid) limit 1`;

/** Sessions stay when their database is closed to new ones. */
const IN_CLOSED_DATABASE = `select pid, d.datname from pg_stat_activity a join pg_database d on d.oid = a.datid
  where not datallowconn and backend_type = 'client backend' limit 1`;

/** A table's storage parameter, or else the server's setting of the same name. */
const parameter = (name: string): string =>
  `coalesce((options->>'autovacuum_${name}')::float8, current_setting('autovacuum_${name}')::float8)`;
const notLately = (what: 'vacuum' | 'analyze'): string =>
  `coalesce(pg_stat_get_last_auto${what}_time(oid), '-infinity')
    < now() - ${NAPS_SINCE_VACUUM} * current_setting('autovacuum_naptime')::interval`;

/** The thresholds of "The Autovacuum Daemon" in PostgreSQL's manual. A TOAST table without parameters has its table's. */
const due = ({ hasFrozenCount }: Major): string => `with changed as materialized (
    select oid, relkind, reloptions, greatest(reltuples, 0) as tuples, pg_stat_get_dead_tuples(oid) as dead,
      pg_stat_get_ins_since_vacuum(oid) as inserted, pg_stat_get_mod_since_analyze(oid) as modified,
      1 - least(${hasFrozenCount ? 'relallfrozen' : 0}, relpages)::float8 / greatest(relpages, 1) as unfrozen
    from pg_class where relkind in ('r', 'm', 't') and relpersistence <> 't' and current_setting('autovacuum')::bool
  ), tables as (
    select c.*, (select jsonb_object_agg(option_name, option_value)
      from pg_options_to_table(coalesce(c.reloptions, owner.reloptions))) as options
    from changed c left join pg_class owner on owner.reltoastrelid = c.oid where dead + inserted + modified > 0
  )
  select 'autovacuum is due for ' || oid::regclass as reason from tables
  where coalesce((options->>'autovacuum_enabled')::bool, true) and (
    ${notLately('vacuum')} and (
      dead > least(${parameter('vacuum_threshold')} + ${parameter('vacuum_scale_factor')} * tuples,
        nullif(${hasFrozenCount ? parameter('vacuum_max_threshold') : -1}, -1))
      or inserted > nullif(${parameter('vacuum_insert_threshold')}, -1)
        + ${parameter('vacuum_insert_scale_factor')} * tuples * unfrozen)
    or ${notLately('analyze')} and relkind <> 't' and oid <> 'pg_statistic'::regclass
      and modified > ${parameter('analyze_threshold')} + ${parameter('analyze_scale_factor')} * tuples)
  limit 1`;

interface Database {
  oid: number;
  dattablespace: number;
  datname: string;
  is_old: boolean;
  nap_ms: number;
}

/** Checks the databases of one primary. All methods throw PostgreSQL's error, COMPUTE_STOPPED. */
export class DatabaseProbe {
  constructor(
    private readonly sessions: Pick<VolumeSessions, 'run'>,
    private readonly dataDir: string,
    private readonly of: OfMajorVersion,
  ) {}

  /** Describes temporary objects, which sleep would destroy. */
  async wouldBeLost(): Promise<string | null> {
    const [closed] = await this.ask<{ pid: number; datname: string }>(IN_CLOSED_DATABASE);
    if (closed)
      return `session ${closed.pid} may have temporary objects in database "${printable(closed.datname)}", which allows no connections`;
    return this.firstReason(await this.databases(), TEMPORARY);
  }

  /** How long autovacuum needs to visit every database. */
  async vacuumPatienceMs(): Promise<number> {
    return NAPS_TO_WAIT * ((await this.databases())[0]?.nap_ms ?? 0);
  }

  /** Describes a table or database that autovacuum will process at its next visit. */
  async vacuumDue(): Promise<string | null> {
    const databases = await this.databases();
    const old = databases.find(({ is_old }) => is_old);
    if (old) return `database "${printable(old.datname)}" needs a vacuum to prevent wraparound`;
    return this.firstReason(databases, due(majorOf(this.of)));
  }

  private databases(): Promise<Database[]> {
    return this.ask<Database>(DATABASES);
  }

  /** A database gets its directory at its first use: one without has not changed since the start. */
  private async firstReason(databases: readonly Database[], sql: string): Promise<string | null> {
    for (const { oid, dattablespace, datname } of databases) {
      if (!existsSync(path.join(this.dataDir, databaseDir(dattablespace, oid, this.of)))) continue;
      const [row] = await this.ask<{ reason: string | null }>(sql, datname);
      if (row?.reason) return printable(`${row.reason} in database "${datname}"`);
    }
    return null;
  }

  private async ask<Row>(sql: string, database?: string): Promise<Row[]> {
    return (await untilStopped(this.sessions.run(sql, database), AbortSignal.timeout(QUERY_MS))) as Row[];
  }
}
