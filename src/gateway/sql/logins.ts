/** Logs clients of the SQL port in to their branch's primary, and slows down those that guess passwords. */
import { createHmac, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type pg from 'pg';
import { within } from '../../base/time/waiting.js';
import type { Refusal } from '../../pgwire/startup.js';
import type { KnownBranch } from '../branch-choice.js';
import type { BranchRoutes } from '../branch-routes.js';
import type { CertificateSource } from '../certificate.js';
import { originOf, type Origin } from '../origin.js';
import { CLIENT_GONE, refused } from './errors.js';
import { DELAY_MS_MAX, FailedLogins } from './limits.js';
import type { Credentials } from './credentials.js';
import { CONNECTION_LOST, ServerSession, type Connected } from './server-session.js';

/** PostgreSQL's default for authentication_timeout. */
const LOGIN_MS = 60_000;
const RETRY_MS = 100;
/** PostgreSQL ignores the rest of a role's name. */
const NAME_BYTES = 63;

const TOO_MANY_FAILURES: Refusal = {
  sqlstate: '28000',
  message: 'too many failed logins for this role from this address',
  hint: `Try again in ${DELAY_MS_MAX / 1000} s.`,
};

/** What the SQL port needs of its gateway. */
export interface Servers {
  readonly routes: BranchRoutes;
  /** Connects to the branch's primary, and waits while there is none. */
  connect(branch: KnownBranch, origin: Origin, left: AbortSignal): Promise<Connected | Refusal>;
  /** A login on that connection has failed. */
  onFailure(origin: Origin, toServer: Socket, error: pg.DatabaseError): void;
}

export interface LoginOptions {
  readonly certificates: CertificateSource;
  readonly waitMs: number;
  readonly say: (line: string) => void;
}

/** A client whose branch is known, and whose password is not checked yet. */
export interface Caller {
  readonly credentials: Credentials;
  readonly branch: KnownBranch;
  readonly socket: Socket;
  /** Its address, branch and role, by which failures are counted. */
  readonly source: string;
  /** An HMAC of its source and password, which is kept in their place. */
  readonly digest: string;
  /** Fires when it has gone. */
  readonly left: AbortSignal;
}

export class Logins {
  private readonly failed = new FailedLogins();
  private readonly secret = randomBytes(32);
  /** For each connection, the digest of its last successful login. Others' failures do not delay that one. */
  private readonly proven = new WeakMap<Socket, string>();

  constructor(
    private readonly servers: Servers,
    private readonly options: LoginOptions,
  ) {}

  async identify(credentials: Credentials, socket: Socket, left: AbortSignal): Promise<Caller> {
    const address = socket.remoteAddress ?? '';
    const branch = await this.servers.routes.find(credentials.namings);
    if ('sqlstate' in branch) throw refused(branch);
    const source = `${address} ${branch.label} ${Buffer.from(credentials.role).toString('latin1', 0, NAME_BYTES)}`;
    const digest = createHmac('sha256', this.secret)
      .update(`${source}\0${credentials.password}`)
      .digest('base64');
    const caller = { credentials, branch, socket, source, digest, left };
    if (this.delayMs(caller) > DELAY_MS_MAX) throw refused(TOO_MANY_FAILURES);
    return caller;
  }

  /** Opens a session. `onFailure` is called when there will be none, which may be long before the error is thrown. */
  async open(caller: Caller, onFailure?: () => void): Promise<ServerSession> {
    const { socket, source, digest, left } = caller;
    const { session, failure } = await this.attempt(caller);
    if (failure) onFailure?.();
    // Guesses may run in parallel, so the delay is known only now.
    const delayMs = this.delayMs(caller);
    const isRefused = delayMs > DELAY_MS_MAX;
    if (!isRefused && failure?.code?.startsWith('28')) this.failed.add(source, digest, performance.now());
    if (!isRefused && delayMs > 0 && !left.aborted)
      await within(delayMs, [left], (over) => once(over, 'abort'));
    if (isRefused || left.aborted) {
      void session.quit();
      throw refused(isRefused ? TOO_MANY_FAILURES : CLIENT_GONE);
    }
    if (failure) throw failure;
    this.proven.set(socket, digest);
    return session;
  }

  private delayMs({ socket, source, digest }: Caller): number {
    return this.proven.get(socket) === digest ? 0 : this.failed.delayMs(source, performance.now());
  }

  /** A server that is just stopping or starting is tried again, because nothing has run yet. */
  private async attempt({
    credentials,
    branch,
    socket,
    left,
  }: Caller): Promise<{ session: ServerSession; failure: pg.DatabaseError | null }> {
    const { certificates, waitMs, say } = this.options;
    const origin = originOf(socket, certificates.current);
    if (origin === null) throw refused(CLIENT_GONE);
    const deadlineMs = performance.now() + waitMs;
    for (;;) {
      const connected = await this.servers.connect(branch, origin, left);
      if ('sqlstate' in connected) throw refused(connected);
      const session = new ServerSession(connected, credentials, say);
      const failure = await logIn(session, left);
      if (failure) this.servers.onFailure(origin, connected.socket, failure);
      if (!failure || !isTransient(failure) || performance.now() > deadlineMs) return { session, failure };
      await sleep(RETRY_MS);
    }
  }
}

function logIn(session: ServerSession, left: AbortSignal): Promise<pg.DatabaseError | null> {
  return within(LOGIN_MS, [left], (over) => {
    const late = { sqlstate: '57P03', message: `the server did not answer within ${LOGIN_MS / 1000} s` };
    const giveUp = (): void => void session.leave(refused(left.aborted ? CLIENT_GONE : late));
    const loggingIn = session.logIn();
    if (over.aborted) giveUp();
    over.addEventListener('abort', giveUp);
    return loggingIn.then(
      () => null,
      (err: unknown) => session.explain(err),
    );
  });
}

/** Only PostgreSQL names a routine. An activator's refusal means that the wake has failed, which lasts. */
function isTransient({ code = '', routine }: pg.DatabaseError): boolean {
  return code === CONNECTION_LOST || (/^57P0[1-3]$/.test(code) && routine !== undefined);
}
