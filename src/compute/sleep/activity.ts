/**
 * The activity of a compute's PostgreSQL: whether something keeps it awake now, and whether it was used since
 * the last check.
 */
import { promises as fs } from 'node:fs';
import type { Activity } from '../control/status.js';
import { childrenOf } from '../../postgres/children.js';
import type { VolumeSessions } from '../postgres/sessions.js';
import { SHIPPER_NAME } from '../postgres/settings.js';

/** A new connection has this long for its first statement. After that it counts as an idle one of a pool. */
const ARRIVAL_MS = 15_000;
/** The same when sleep is requested. It must end well before the request gives up. */
export const REQUESTED_ARRIVAL_MS = 5000;

/**
 * Sessions of the daemon and of monitoring commands do not count as activity. `served` includes sessions that
 * came and went between two checks. A replica sees its primary's subscriptions and prepared transactions, but
 * leaves them to the primary. A session that is starting has no name yet, and may be one of ours. A restart
 * would resume a paused replay, and nothing keeps the history of a delayed replica while it sleeps.
 */
const QUERY = `with others as (
    select *, backend_type in ('client backend', 'walsender') and coalesce(state, 'starting') = 'starting' as is_starting
    from pg_catalog.pg_stat_activity where application_name not in ('aurora', 'aurora status', 'aurora top')
  ), primary_only as (select not pg_catalog.pg_is_in_recovery() as counts)
  select
    coalesce(
      (select 'a replication connection or base backup is open' from others
        where backend_type = 'walsender' and not is_starting limit 1),
      (select 'process ' || pid || ' has a transaction open' from others
        where xact_start is not null and backend_type <> 'autovacuum worker' and not is_starting limit 1),
      (select 'session ' || pid || ' is not known to be idle (' || state || ')' from others
        where backend_type = 'client backend' and state not in ('idle', 'starting') limit 1),
      (select 'replication slot "' || slot_name || '" is in use' from pg_catalog.pg_replication_slots
        where active and slot_name <> '${SHIPPER_NAME}' limit 1),
      (select 'subscription "' || subname || '" is enabled' from pg_catalog.pg_subscription, primary_only
        where subenabled and counts limit 1),
      (select 'a transaction is prepared' from pg_catalog.pg_prepared_xacts, primary_only where counts limit 1),
      (select 'session ' || pid || ' holds an advisory lock' from pg_catalog.pg_locks
        where locktype = 'advisory' and pid is not null limit 1),
      case when not pg_catalog.pg_is_in_recovery() then null
        when pg_catalog.pg_is_wal_replay_paused() then 'replay is paused' end,
      (select 'a commit waits for recovery_min_apply_delay' from others
        where wait_event = 'RecoveryApplyDelay' limit 1)
    ) as holder,
    (select extract(epoch from pg_catalog.min(backend_start))::pg_catalog.float8 * 1000 from others
      where backend_type = 'autovacuum worker') as vacuum_since,
    (select pg_catalog.sum(active_time)::pg_catalog.text from pg_catalog.pg_stat_database) as served,
    (select extract(epoch from pg_catalog.max(state_change))::pg_catalog.float8 from others
      where backend_type = 'client backend' and query_start is not null) as changed,
    array(select pid from pg_catalog.pg_stat_activity except
      select pid from others where is_starting or backend_type = 'client backend' and query_start is null) as settled`;

/** The files by which sessions show their state (preload/sleep/session-state.h). */
const SESSION_MARK = /^session\.(\d+)\.(listen|cursor)$/;

interface Row {
  holder: string | null;
  /** The start of the oldest autovacuum worker, in milliseconds since 1970. */
  vacuum_since: number | null;
  served: string;
  changed: number | null;
  /** All processes that PostgreSQL lists, except sessions before their first statement. */
  settled: number[];
}

/** Checks the activity of one postmaster. */
export class ActivityProbe {
  private lastChange = 0;
  /** The time of the first check that found each process unsettled. */
  private arrivals = new Map<number, number>();

  constructor(
    private readonly sessions: Pick<VolumeSessions, 'run'>,
    private readonly postmaster: number,
    private readonly mapsDir: string,
  ) {}

  /**
   * Autovacuum workers that start after `lastVacuumMs` are not waited for, because they may follow each other
   * forever. Throws PostgreSQL's error, COMPUTE_STOPPED.
   */
  async poll(lastVacuumMs = Infinity, arrivalMs = ARRIVAL_MS): Promise<Activity> {
    const [{ holder, vacuum_since: vacuumSince, served, changed, settled }] = (await this.sessions.run(
      QUERY,
    )) as [Row];
    const isVacuuming = vacuumSince !== null && vacuumSince < lastVacuumMs;
    // When a session closes, its timestamp disappears. That must not look like activity.
    this.lastChange = Math.max(this.lastChange, changed ?? 0);
    // PostgreSQL does not list a client that has not sent its name yet.
    const unsettled = (await childrenOf(this.postmaster)).filter((pid) => !settled.includes(pid));
    const now = performance.now();
    this.arrivals = new Map(unsettled.map((pid) => [pid, this.arrivals.get(pid) ?? now]));
    const isArriving = [...this.arrivals.values()].some((sinceMs) => now - sinceMs < arrivalMs);
    return {
      holder:
        holder ??
        (await this.sessionState(settled)) ??
        (isVacuuming ? 'an autovacuum worker runs' : isArriving ? 'a client is connecting' : null),
      mark: `${served} ${this.lastChange}`,
    };
  }

  private async sessionState(living: readonly number[]): Promise<string | null> {
    for (const name of await fs.readdir(this.mapsDir)) {
      const [, pid, kind] = SESSION_MARK.exec(name) ?? [];
      if (living.includes(Number(pid)))
        return `session ${pid} ${kind === 'listen' ? 'listens for notifications' : 'has a cursor WITH HOLD'}`;
    }
    return null;
  }
}
