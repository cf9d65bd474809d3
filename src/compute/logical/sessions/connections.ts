/** Opens sessions with the source and with main, and ends all that belong to one piece of work together. */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../../base/errors.js';
import { notWaitedFor } from '../../../base/time/waiting.js';
import { resolveConnection, type ResolvedConnection } from '../../../pgwire/client/options.js';
import {
  OUR_SESSION_SETTINGS,
  sessionOptions,
  SUPERUSER_SESSION_SETTINGS,
} from '../../../postgres/session-settings.js';
import { literal, Session, type Side } from './session.js';
import { COMPUTING_SETTINGS } from './settings.js';

/** The application_name of the sessions with main. */
export const MAIN_SESSIONS = 'aurora follow';
const CONNECT_MS = 10_000;
/** At most so many tables are copied, compared or indexed at once. */
export const LANES = 4;
/**
 * A pooler lends one session to many clients, so our settings would reach the application. It cannot give that session
 * the options of our startup packet: it refuses or drops them, or repeats them with SET.
 */
const STARTUP_OPTION = '-c lock_timeout=3001';
const IS_OWN_SESSION =
  "select source = 'client' and setting = '3001' from pg_catalog.pg_settings where name = 'lock_timeout'";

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
/** The role "replica" fires no triggers, and may write (preload/calls/read-only.h). */
export const AT_MAIN = [
  ...SUPERUSER_SESSION_SETTINGS,
  ...COMMON,
  'session_replication_role=replica',
  'check_function_bodies=off',
  'synchronous_commit=off',
  'maintenance_work_mem=256MB',
];

const isComputing = (setting: string): boolean => COMPUTING_SETTINGS.includes(setting.split('=')[0]!);
/** Sessions with main get these settings from the source (settings.ts). This gives a transaction the common ones. */
export const WITH_COMMON_TEXT = AT_MAIN.filter(isComputing)
  .map((setting) => `set local ${setting.replace('=', " = '")}';`)
  .join('');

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

  constructor(
    readonly servers: Servers,
    /** So many tables of the source may be read at once. */
    readonly lanes = LANES,
    /** Sessions with the source that have been opened ahead, here or by the connections that these belong to. */
    private spare: Session[] = [],
  ) {}

  get signal(): AbortSignal {
    return this.ended.signal;
  }

  /** `replicates`: as a WAL sender, which also takes SQL. Throws FOLLOW_NO_SOURCE. */
  async source(replicates = false): Promise<Session> {
    const spare = replicates ? undefined : this.spare.pop();
    if (spare) return this.keep(spare);
    const { connection, name } = this.servers.source!;
    const target = resolveConnection({ dbname: connection }, {}, null);
    const extra = {
      connectionTimeoutMillis: CONNECT_MS,
      ...target.extra,
      application_name: name,
      options: STARTUP_OPTION,
      keepAlive: true,
      keepAliveInitialDelayMillis: CONNECT_MS,
      ...(replicates && { replication: 'database' }),
    };
    const session = await this.open({ ...target, extra, wish: 'primary' }, 'the source').catch(
      (cause: unknown) => {
        if (!(cause instanceof DbError) || cause.code !== 'PSQL_CONNECT') throw cause;
        throw /unsupported.*(startup|options)/i.test(cause.message) ? throughPooler() : notReached(cause);
      },
    );
    if ((await session.value(IS_OWN_SESSION)) !== 't') throw throughPooler();
    // Older versions lack some of the settings.
    const wanted = new Map(AT_SOURCE.map((text) => text.replaceAll('\\', '').split('=') as [string, string]));
    const values = [...wanted].map(([setting, value]) => `(${literal(setting)}, ${literal(value)})`);
    await session.query(`set search_path = ''; select set_config(name, value, false)
      from (values ${values.join()}) wanted (name, value) join pg_settings using (name) where context = 'user'`);
    return session;
  }

  /** The next `count` sessions with the source, here or within during(), need no login. Throws as source(). */
  async openAhead(count: number): Promise<void> {
    this.spare = await Promise.all(Array.from({ length: count }, () => this.source()));
  }

  /** Throws PSQL_CONNECT. */
  main(): Promise<Session> {
    const { socketDir: host, port, superuser: user, database } = this.servers.main!;
    const options = {
      applicationName: MAIN_SESSIONS,
      sessionOptions: sessionOptions(AT_MAIN.filter((setting) => !isComputing(setting))),
    };
    return this.open({ ...resolveConnection({ host, port, user, ...options }, {}, null), database }, 'main');
  }

  /** Runs `work` with connections of its own, which end with it, or with these. */
  async during<T>(work: (inner: Connections) => Promise<T>, lanes = this.lanes): Promise<T> {
    const inner = this.keep(new Connections(this.servers, lanes, this.spare));
    try {
      return await work(inner);
    } catch (err) {
      throw inner.signal.aborted ? inner.signal.reason : err;
    } finally {
      inner.close();
      this.members.delete(inner);
    }
  }

  /** Runs `work` again and again. If it fails, all these connections are closed for that reason. */
  repeat(everyMs: number, work: () => Promise<void>): void {
    const run = async (): Promise<void> => {
      for (;;) {
        await this.pause(everyMs);
        await work();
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
    this.endAll();
  }

  /** Further ones may be opened afterwards. */
  endAll(): void {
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

function throughPooler(): DbError {
  return new DbError('FOLLOW_NO_SOURCE', 'the URL leads to a connection pooler, whose sessions are shared', {
    hint: 'Give the address of the server itself: at Neon without "-pooler", at Supabase the direct connection, at Azure port 5432.',
    details: { side: 'the source', isLasting: true },
  });
}

function notReached(cause: DbError): DbError {
  const mayNeedIpv6 = /\.supabase\.co\b.*(unreachable|not known|No route)/.test(cause.message);
  return new DbError('FOLLOW_NO_SOURCE', cause.message.split('\n')[0]!, {
    reaction: 'retry',
    cause,
    hint: mayNeedIpv6
      ? "Supabase's direct connection needs IPv6 on this host, or the project's IPv4 add-on."
      : 'Check the URL and the password. It must lead to the primary, and not through a pooler.',
    details: { side: 'the source' },
  });
}
