/**
 * The sessions that HTTP requests share. A session serves only requests with the very startup packet and
 * password that opened it, and only while PostgreSQL would still accept those. It is reset before its request
 * is answered. A request's statements are sent once, after all that may be repeated has succeeded.
 */
import type pg from 'pg';
import { TERMINATE } from '../../pgwire/frames.js';
import { within } from '../session.js';
import { CLIENT_GONE, refused } from './errors.js';
import type { Caller, Logins } from './logins.js';
import type { ServerSession } from './server-session.js';

/** An idle session is closed after this time. */
const IDLE_MS = 10_000;
/** A session is not reused after this time, for what CHECK cannot see, such as a group in pg_hba.conf. */
const AGE_MS = 60_000;

/**
 * Asks whether the login would succeed now, and with the same settings. The page-in library answers SHOW; on a
 * compute of an earlier release the value stays empty. DISCARD ALL leaves the seed of random(), so it is set here.
 */
const check = (): string => `select pg_catalog.set_config('aurora.password_salt', '', true),
    pg_catalog.setseed(${Math.random()}),
    pg_catalog.has_database_privilege(session_user, pg_catalog.current_database(), 'connect') as may,
    pg_catalog.concat(pg_catalog.pg_conf_load_time(), session_user, array(select s from pg_catalog.pg_db_role_setting s
      where setrole = 0 or setrole = pg_catalog.to_regrole(pg_catalog.quote_ident(session_user)))) as settings;
  show aurora.password_salt`;

interface Pooled {
  readonly session: ServerSession;
  /** A digest of its startup packet and password. */
  readonly key: string;
  readonly openedMs: number;
  /** The result of the check after its login; null: it cannot be reused. */
  readonly state: string | null;
  timer?: NodeJS.Timeout;
}

/** The sessions of one branch. */
interface Group {
  /** Requests that have their turn. Each has at most one session. */
  busy: number;
  /** The longest idle first. */
  readonly idle: Pooled[];
  /** Each gives a waiting request its turn; the earliest first. */
  readonly waiting: Set<() => void>;
}

export class SessionPool {
  private readonly groups = new Map<string, Group>();
  private isClosed = false;

  /** `size`: the most sessions on one branch. `waitMs`: how long a request waits for its turn. */
  constructor(
    private readonly logins: Logins,
    private readonly size: number,
    private readonly waitMs: number,
  ) {}

  /** Runs `work` once, in a session of the caller's. If the caller leaves, its query is cancelled. */
  async use(caller: Caller, work: (session: ServerSession) => Promise<void>): Promise<void> {
    const { label } = caller.branch;
    const group = this.groups.get(label) ?? { busy: 0, idle: [], waiting: new Set() };
    this.groups.set(label, group);
    await this.takeTurn(group, caller);
    let session: ServerSession | undefined;
    const abandon = (): void => void session?.leave(refused(CLIENT_GONE));
    caller.left.addEventListener('abort', abandon);
    let kept: Pooled | undefined;
    try {
      const pooled = await this.sessionFor(group, caller, (candidate) => (session = candidate));
      if (caller.left.aborted) throw refused(CLIENT_GONE);
      try {
        await work(pooled.session);
      } finally {
        if ((await reset(pooled.session)) && pooled.state !== null && !this.isClosed) kept = pooled;
      }
    } finally {
      caller.left.removeEventListener('abort', abandon);
      if (kept) this.keep(label, group, kept);
      // A query that is being cancelled still counts, but its client need not wait for that.
      if (session && !kept) void session.leave().then(() => this.passTurn(label, group));
      else this.passTurn(label, group);
    }
  }

  close(): void {
    this.isClosed = true;
    for (const group of this.groups.values()) for (const pooled of [...group.idle]) drop(group, pooled);
  }

  private async takeTurn(group: Group, { branch, left }: Caller): Promise<void> {
    if (group.busy < this.size) {
      group.busy++;
      return;
    }
    const hasTurn = await within(this.waitMs, [left], async (over) => {
      if (over.aborted) return false;
      return new Promise<boolean>((resolve) => {
        const give = (): void => resolve(true);
        group.waiting.add(give);
        over.addEventListener('abort', () => group.waiting.delete(give) && resolve(false));
      });
    });
    if (hasTurn) return;
    throw refused({
      sqlstate: '53300',
      message: `all ${this.size} sessions of branch "${branch.name}" stayed in use for ${this.waitMs / 1000} s`,
      hint: "Send fewer queries at once, or raise the gateway's --sql-pool-size.",
    });
  }

  private passTurn(label: string, group: Group): void {
    const [give] = group.waiting;
    if (give) {
      group.waiting.delete(give);
      give();
    } else group.busy--;
    this.forgetIfEmpty(label, group);
  }

  private forgetIfEmpty(label: string, group: Group): void {
    if (group.busy + group.idle.length === 0 && this.groups.get(label) === group) this.groups.delete(label);
  }

  /** `trying` is told each session before anything is asked of it. */
  private async sessionFor(
    group: Group,
    caller: Caller,
    trying: (session: ServerSession) => void,
  ): Promise<Pooled> {
    const { credentials, branch } = caller;
    const key = this.logins.digest(credentials.packet, credentials.password);
    for (let pooled; (pooled = group.idle.findLast((one) => one.key === key));) {
      this.logins.assertMayTry(caller);
      take(group, pooled);
      const { session, openedMs, state } = pooled;
      trying(session);
      const isUsable =
        performance.now() - openedMs < AGE_MS && (await this.logins.isCurrent(session, branch));
      if (isUsable && (await stateOf(session)) === state && session.isOpen) return pooled;
      quit(session);
    }
    this.logins.assertMayTry(caller);
    if (group.busy + group.idle.length > this.size) drop(group, group.idle[0]!);
    // A server that stops between the login and the check has run nothing either. The next login waits for it.
    for (let isLast = false; ; isLast = true) {
      const session = await this.logins.open(caller);
      trying(session);
      const state = await stateOf(session);
      if (session.isOpen || isLast) return { session, key, openedMs: performance.now(), state };
    }
  }

  private keep(label: string, group: Group, pooled: Pooled): void {
    group.idle.push(pooled);
    pooled.timer = setTimeout(() => {
      drop(group, pooled);
      this.forgetIfEmpty(label, group);
    }, IDLE_MS).unref();
  }
}

function take(group: Group, pooled: Pooled): void {
  clearTimeout(pooled.timer);
  group.idle.splice(group.idle.indexOf(pooled), 1);
}

function drop(group: Group, pooled: Pooled): void {
  take(group, pooled);
  quit(pooled.session);
}

/** Without the message, PostgreSQL would count the session as abandoned. */
function quit(session: ServerSession): void {
  session.write(TERMINATE);
  void session.leave();
}

/** Null: the session's login is not known to be still valid. */
async function stateOf(session: ServerSession): Promise<string | null> {
  const results = await attempt(session, check());
  if (results === null) return null;
  const [login, shown] = (results as pg.QueryResult<Record<string, unknown>>[]).map(({ rows }) => rows[0]!);
  const isValid = login!['may'] === true && shown!['aurora.password_salt'] === session.salt;
  return isValid ? String(login!['settings']) : null;
}

/** Returns whether the session is like a new one. */
async function reset(session: ServerSession): Promise<boolean> {
  if (session.isInTransaction && (await attempt(session, 'rollback')) === null) return false;
  return (await attempt(session, 'discard all')) !== null;
}

/** Null: it has failed. That only costs the reuse of the session, so the request does not learn of it. */
async function attempt(session: ServerSession, text: string): Promise<unknown> {
  if (!session.isOpen) return null;
  return session.client.query(text).catch((err: pg.DatabaseError) => {
    if (err.severity === 'FATAL') session.end();
    return null;
  });
}
