/** PostgreSQL's own counters, for `aurora top` and `aurora status`. */
import type pg from 'pg';
import { sessionOptions, SUPERUSER_SESSION_SETTINGS } from '../../postgres/session-settings.js';
import { inSomeDatabase, openDatabase } from '../../postgres/some-database.js';
import { errorMessage } from '../../base/errors.js';
import { shellWord } from '../../base/shell-word.js';
import type { ClusterReport, ComputeReport } from './status.js';

export interface ServerSample {
  commits: number;
  rollbacks: number;
  blocksHit: number;
  blocksRead: number;
  sessions: number;
  activeSessions: number;
  commitLatencyMs: number | null;
}

/** For the connection, and again for the query. */
const ANSWER_MS = 2000;
const PATIENT_MS = 15_000;
/** Errors of `pg` that say only that the server is slow. */
const IS_SLOW = /timeout/i;
/** The class of SQLSTATEs. */
const INVALID_AUTHORIZATION = '28';

/**
 * flush_lag is the time from the local flush to the synchronous standby's acknowledgement, and that standby
 * is the write quorum. The forced flush makes each sample's own commit appear in the next sample, from which
 * it is subtracted.
 */
const QUERY = `
  select sum(xact_commit)::float8 as commits, sum(xact_rollback)::float8 as rollbacks, sum(blks_hit)::float8 as "blocksHit",
         sum(blks_read)::float8 as "blocksRead",
         (select count(*)::int from pg_catalog.pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()) as sessions,
         (select count(*)::int from pg_catalog.pg_stat_activity
          where backend_type = 'client backend' and pid <> pg_backend_pid() and state = 'active') as "activeSessions",
         (select (extract(epoch from max(flush_lag)) * 1000)::float8 from pg_catalog.pg_stat_replication
          where sync_state in ('sync', 'quorum')) as "commitLatencyMs",
         pg_catalog.pg_stat_force_next_flush()
  from pg_catalog.pg_stat_database`;

/** One session, kept from one sample to the next. */
export class ServerSampler {
  private client: pg.Client | null = null;
  private closed = false;
  /** PostgreSQL counts a commit for each of this sampler's logins and samples. */
  private ownCommits = 0;

  /** Why the last sample failed. */
  failure: unknown = null;

  /** `program`: the session's application_name. */
  constructor(
    private readonly program: string,
    private readonly timeoutMs = ANSWER_MS,
  ) {}

  /**
   * Takes a sample. Null while PostgreSQL refuses connections: callers still show the rest of their report.
   */
  async poll(server: { host: string; port: number; user: string }): Promise<ServerSample | null> {
    try {
      this.client ??= await this.connect(server);
      if (this.closed) throw new Error('closed meanwhile');
      const { rows } = await this.client.query<ServerSample>(QUERY);
      const ownCommits = this.ownCommits++;
      // An open session would block CREATE DATABASE from a template, and DROP DATABASE of any other database.
      if (this.client.database !== 'postgres') await this.drop();
      return rows[0] ? { ...rows[0], commits: rows[0].commits - ownCommits } : null;
    } catch (err) {
      this.failure = err;
      await this.drop();
      return null;
    }
  }

  /** Closes the session, also while a sample is being taken. */
  async close(): Promise<void> {
    this.closed = true;
    await this.drop();
  }

  private async drop(): Promise<void> {
    const { client } = this;
    this.client = null;
    await client?.end().catch(() => undefined); // it has ended already
  }

  private async connect(server: { host: string; port: number; user: string }): Promise<pg.Client> {
    const { default: postgres } = await import('pg');
    const address = {
      ...server,
      password: process.env['PGPASSWORD'],
      application_name: this.program,
      connectionTimeoutMillis: this.timeoutMs,
      query_timeout: this.timeoutMs,
    };
    // The session is not tracked, so it does not keep a compute awake.
    const options = sessionOptions([...SUPERUSER_SESSION_SETTINGS, 'track_activities=off']);
    const connect = async (database: string): Promise<pg.Client> => {
      const client = new postgres.Client({ ...address, database, options });
      client.on('error', () => void this.drop()); // the server has ended: the next sample connects again
      await client.connect();
      this.ownCommits++;
      return client;
    };
    return inSomeDatabase(connect, () => openDatabase(address));
  }
}

type Asked = Pick<ClusterReport, 'socketDir' | 'superuser'>;

/** Fills in `cacheHitRatio` if the compute accepts a connection, and returns the error otherwise. */
async function askCompute(
  { socketDir, superuser }: Asked,
  compute: ComputeReport,
  timeoutMs?: number,
): Promise<string | null> {
  if (compute.postgresPid === null || compute.elsewhere) return null;
  const sampler = new ServerSampler('aurora status', timeoutMs);
  const counted = await sampler.poll({ host: socketDir, port: compute.port, user: superuser });
  await sampler.close();
  const { blocksHit = 0, blocksRead = 0 } = counted ?? {};
  if (blocksHit + blocksRead > 0) compute.cacheHitRatio = blocksHit / (blocksHit + blocksRead);
  // The server has answered, but does not admit this account, such as root on another's cluster.
  const isNotAdmitted = (sampler.failure as pg.DatabaseError | null)?.code?.startsWith(INVALID_AUTHORIZATION);
  return sampler.failure === null || isNotAdmitted ? null : errorMessage(sampler.failure);
}

/** Fills in `cacheHitRatio` for each of these computes that accepts a connection. This opens a session on each. */
export async function askCacheHits(report: Asked, computes: readonly ComputeReport[]): Promise<void> {
  await Promise.all(computes.map((compute) => askCompute(report, compute)));
}

/** As askCacheHits() for all computes, and fills in `cannotQuery`. A slow answer counts only if `isPatient`. */
export async function askServers(report: ClusterReport, isPatient: boolean): Promise<void> {
  const ask = async (compute: ComputeReport): Promise<void> => {
    const serves = ['running', 'throttled'].includes(compute.state);
    const failure = await askCompute(report, compute, isPatient && serves ? PATIENT_MS : undefined);
    if (failure === null || !serves || (!isPatient && IS_SLOW.test(failure))) return;
    compute.cannotQuery = failure;
    compute.problem ??= `clients cannot query it: ${failure}`;
    compute.hint ??= /too many clients/.test(failure)
      ? 'Close some sessions, or raise max_connections.'
      : `If that lasts, restart it: aurora restart -m immediate -D ${shellWord(report.directory)}`;
  };
  await Promise.all(report.computes.map(ask));
}
