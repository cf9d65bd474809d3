/** Watches the locks at both ends: the source's applications do not wait for us, and we can say whom we wait for. */
import type { Logger } from 'pino';
import { MAIN_SESSIONS, type Connections } from './connections.js';
import type { Session, Side } from './session.js';

const GIVE_WAY_MS = 100;
const LOOK_MS = 1000;

const ON_MAIN = `select pid from pg_stat_activity
  where application_name = '${MAIN_SESSIONS}' or backend_type = 'logical replication apply worker'`;

/** Ends the sessions on main whose locks have kept ours waiting for 30 s, as a standby does with queries. */
const END_BLOCKERS = `with ours as (${ON_MAIN}),
    blocking as materialized (select unnest(pg_blocking_pids(pid)) as pid from pg_locks
      where pid in (table ours) and waitstart < now() - interval '30 s' except table ours)
  select pid from blocking where pg_terminate_backend(pid)`;

/** Ends those of our sessions for which another waits: for a lock, or as CREATE INDEX CONCURRENTLY does for a snapshot. */
const giveWay = (ours: string): string => `with ours as (${ours}),
    waiting as materialized (select pid from pg_locks where not granted and pid not in (table ours)),
    blocking as materialized (select pid from ours where pid in (select unnest(pg_blocking_pids(pid)) from waiting))
  select pid from blocking where pg_terminate_backend(pid)`;

/** It leaves out their statements, which may quote data. */
const blockers = (
  ours: string,
): string => `select string_agg(distinct case blocker when 0 then 'a prepared transaction'
    else format('process %s (%s)', blocker, concat_ws(', ', 'role ' || b.usename, 'database ' || b.datname, b.state)) end, ', ')
  from (select unnest(pg_blocking_pids(pid)) from pg_stat_activity where wait_event_type = 'Lock' and pid in (${ours}))
    waits (blocker) left join pg_stat_activity b on b.pid = blocker`;

export class LockWatch {
  /** Set during work that locks tables of the source, or keeps a snapshot there. */
  givesWay = false;
  private readonly found: Record<Side, string | null> = { 'the source': null, main: null };

  /** It runs until the connections are closed, and closes them if either server ends its session. */
  static async start(connections: Connections, log: Logger): Promise<LockWatch> {
    const watch = new LockWatch();
    const [source, main] = await Promise.all([connections.source(), connections.main()]);
    const atSource = `select pid from pg_stat_activity
      where application_name = '${connections.servers.source!.name}' and usename = session_user`;
    const ended = async (session: Session, statement: string): Promise<unknown[]> =>
      (await session.query(statement)).flat();
    let ticks = 0;
    // The source's shutdown waits for its WAL senders, and ends other sessions first. So it need not wait for main.
    connections.repeat(GIVE_WAY_MS, async () => {
      for (const pid of watch.givesWay ? await ended(source, giveWay(atSource)) : [])
        log.info({ pid }, 'a session of ours at the source was ended, because another waited for its lock');
      if (++ticks % (LOOK_MS / GIVE_WAY_MS) === 0)
        watch.found['the source'] = await source.value(blockers(atSource));
    });
    connections.repeat(LOOK_MS, async () => {
      watch.found.main = await main.value(blockers(ON_MAIN));
      for (const pid of watch.found.main === null ? [] : await ended(main, END_BLOCKERS))
        log.warn({ pid }, 'a session on main was ended, because its locks held up following');
    });
    return watch;
  }

  /** Whose transactions our sessions are waiting for; null if nobody's. */
  get waitingFor(): string | null {
    const { main, 'the source': source } = this.found;
    return main ? `${main} on main` : source && `${source} at the source`;
  }
}
