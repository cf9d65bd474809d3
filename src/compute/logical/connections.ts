/** Opens sessions with the source and with main, and ends all that belong to one piece of work together. */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../engine/errors.js';
import { notWaitedFor } from '../../net/time/waiting.js';
import { resolveConnection, type ResolvedConnection } from '../../pgwire/client/options.js';
import {
  OUR_SESSION_SETTINGS,
  sessionOptions,
  SUPERUSER_SESSION_SETTINGS,
} from '../postgres/session-settings.js';
import { literal, Session, type Side } from './session.js';

/** The application_name of the sessions with main. */
export const MAIN_SESSIONS = 'aurora follow';
const CONNECT_MS = 10_000;

/** Values must have the same text on both sides. With row_security off, a query fails if a policy would hide rows. */
const COMMON = [
  'search_path=',
  'TimeZone=UTC',
  'lc_monetary=C',
  'extra_float_digits=3',
  'xmloption=content',
  'row_security=off',
  'client_connection_check_interval=1s',
];
/** Autovacuum gives up its lock after a second. */
const AT_SOURCE = [...OUR_SESSION_SETTINGS, ...COMMON, 'lock_timeout=3s', 'wal_sender_timeout=60s'];
/** The role "replica" fires no triggers, and may write (pagein/library/calls/read-only.h). */
export const AT_MAIN = [
  ...SUPERUSER_SESSION_SETTINGS,
  ...COMMON,
  'session_replication_role=replica',
  'check_function_bodies=off',
  'synchronous_commit=off',
  'maintenance_work_mem=256MB',
];

export interface Servers {
  /** `name` is the application_name of its sessions. */
  readonly source?: { readonly connection: string; readonly name: string };
  readonly main?: {
    readonly socketDir: string;
    readonly port: number;
    readonly superuser: string;
    readonly database: string;
  };
}

export class Connections {
  private readonly members = new Set<{ close(): void }>();
  private readonly ended = new AbortController();

  constructor(readonly servers: Servers) {}

  get signal(): AbortSignal {
    return this.ended.signal;
  }

  /** `replicates`: as a WAL sender, which also takes SQL. Throws FOLLOW_NO_SOURCE. */
  async source(replicates = false): Promise<Session> {
    const { connection, name } = this.servers.source!;
    const target = resolveConnection({ dbname: connection }, {}, null);
    const extra = {
      connectionTimeoutMillis: CONNECT_MS,
      ...target.extra,
      application_name: name,
      keepAlive: true,
      keepAliveInitialDelayMillis: CONNECT_MS,
      ...(replicates && { replication: 'database' }),
    };
    const session = await this.open({ ...target, extra, wish: 'primary' }, 'the source').catch(
      (cause: unknown) => {
        if (!(cause instanceof DbError) || cause.code !== 'PSQL_CONNECT') throw cause;
        throw new DbError('FOLLOW_NO_SOURCE', cause.message.split('\n')[0]!, {
          reaction: 'retry',
          cause,
          hint: 'Check the URL and the password. It must lead to the primary, and not through a pooler.',
          details: { side: 'the source' },
        });
      },
    );
    // Older versions lack some of the settings.
    const wanted = new Map(AT_SOURCE.map((text) => text.replaceAll('\\', '').split('=') as [string, string]));
    const values = [...wanted].map(([setting, value]) => `(${literal(setting)}, ${literal(value)})`);
    await session.query(`set search_path = ''; select set_config(name, value, false)
      from (values ${values.join()}) wanted (name, value) join pg_settings using (name) where context = 'user'`);
    return session;
  }

  /** Throws PSQL_CONNECT. */
  main(): Promise<Session> {
    const { socketDir: host, port, superuser: user, database } = this.servers.main!;
    const options = { applicationName: MAIN_SESSIONS, sessionOptions: sessionOptions(AT_MAIN) };
    return this.open({ ...resolveConnection({ host, port, user, ...options }, {}, null), database }, 'main');
  }

  /** Runs `work` with connections of its own, which end with it, or with these. */
  async during<T>(work: (inner: Connections) => Promise<T>): Promise<T> {
    const inner = this.keep(new Connections(this.servers));
    try {
      return await work(inner);
    } catch (err) {
      throw inner.signal.aborted ? inner.signal.reason : err;
    } finally {
      inner.close();
      this.members.delete(inner);
    }
  }

  /** Runs a statement again and again. If it fails, all these connections are closed for that reason. */
  repeat(session: Session, everyMs: number, statement: string, onRow: (value: string) => void): void {
    const run = async (): Promise<void> => {
      for (;;) {
        await this.pause(everyMs);
        for (const [value] of await session.query(statement)) onRow(value!);
      }
    };
    run().catch((err: unknown) => this.close(err));
  }

  /** Throws when the connections are closed. */
  pause(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: this.signal });
  }

  /** Closes a session before the others. */
  end(session: Session): void {
    session.close();
    this.members.delete(session);
  }

  /** Safe to repeat. */
  close(reason: unknown = notWaitedFor()): void {
    this.ended.abort(reason);
    for (const member of this.members) member.close();
    this.members.clear();
  }

  private async open(target: ResolvedConnection, side: Side): Promise<Session> {
    this.signal.throwIfAborted();
    return this.keep(await Session.open(target, side));
  }

  private keep<T extends { close(): void }>(member: T): T {
    if (this.signal.aborted) member.close();
    this.signal.throwIfAborted();
    this.members.add(member);
    return member;
  }
}

/** So many tables are copied, compared or indexed at once. */
const LANES = 4;

/** Works through `items` in several lanes. `lane` is called once for each, and returns its way to do one item. */
export async function inLanes<T>(items: readonly T[], lane: () => (item: T) => Promise<void>): Promise<void> {
  const queue = items.values();
  const run = async (): Promise<void> => {
    const work = lane();
    for (const item of queue) await work(item);
  };
  await Promise.all(Array.from({ length: Math.min(LANES, items.length) }, run));
}
