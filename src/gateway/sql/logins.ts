/** Logs clients of the SQL port in to their branch's primary, and limits their failures. */
import { createHmac, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type pg from 'pg';
import type { Refusal } from '../../pgwire/startup.js';
import type { KnownBranch } from '../branch-choice.js';
import type { BranchRoutes } from '../branch-routes.js';
import type { GatewayCertificate, LoadedCertificate } from '../certificate.js';
import { within } from '../session.js';
import { CLIENT_GONE, refused } from './errors.js';
import { FailedLogins } from './limits.js';
import type { Credentials } from './request.js';
import { CONNECTION_LOST, ServerSession, type Connected } from './server-session.js';

/** PostgreSQL's default for authentication_timeout. It includes the wake of a sleeping server. */
const LOGIN_MS = 60_000;
const RETRY_MS = 100;

/** What the SQL port needs of its gateway. */
export interface Servers {
  readonly routes: BranchRoutes;
  /** Connects to the branch's primary, and waits while there is none. */
  connect(
    branch: KnownBranch,
    certificate: LoadedCertificate | null,
    left: AbortSignal,
  ): Promise<Connected | Refusal>;
}

export interface LoginOptions {
  readonly certificate: GatewayCertificate | null;
  readonly waitMs: number;
  readonly say: (line: string) => void;
}

/** A client whose branch is known, and whose password is not checked yet. */
export interface Caller {
  readonly credentials: Credentials;
  readonly branch: KnownBranch;
  /** Its address and branch, by which failures are counted. */
  readonly source: string;
  /** Fires when it has gone. */
  readonly left: AbortSignal;
}

export class Logins {
  private readonly failed = new FailedLogins();
  private readonly secret = randomBytes(32);

  constructor(
    private readonly servers: Servers,
    private readonly options: LoginOptions,
  ) {}

  async identify(credentials: Credentials, address: string, left: AbortSignal): Promise<Caller> {
    const branch = await this.servers.routes.find(credentials.namings);
    if ('sqlstate' in branch) throw refused(branch);
    const caller = { credentials, branch, source: `${address} ${branch.label}`, left };
    this.assertMayTry(caller);
    return caller;
  }

  /** Must also be asked before a client learns whether its password is right: guesses may run in parallel. */
  assertMayTry({ source }: Caller): void {
    const refusal = this.failed.refusal(source, performance.now());
    if (refusal) throw refused(refusal);
  }

  /** Stands for a password, together with what it was given for. */
  digest(subject: Buffer | string, password: string): string {
    return createHmac('sha256', this.secret).update(subject).update(`\0${password}`).digest('base64');
  }

  /** Whether a new session of the branch would go to the same server as this one. */
  async isCurrent({ route, server }: ServerSession, branch: KnownBranch): Promise<boolean> {
    const now = await this.servers.routes.follow(branch);
    const picked = 'sqlstate' in now ? null : this.servers.routes.pick(now, 'write');
    return picked?.route === route && picked.server?.name === server.name;
  }

  /** Opens a session. A server that is just stopping or starting is tried again, because nothing has run yet. */
  async open(caller: Caller): Promise<ServerSession> {
    const { credentials, branch, source, left } = caller;
    const { certificate, waitMs, say } = this.options;
    const deadlineMs = performance.now() + waitMs;
    for (;;) {
      const connected = await this.servers.connect(branch, certificate?.current ?? null, left);
      if ('sqlstate' in connected) throw refused(connected);
      const session = new ServerSession(connected, credentials, say);
      const failure = await logIn(session, left);
      const refusal = this.failed.refusal(source, performance.now());
      if (refusal) {
        void session.leave();
        throw refused(refusal);
      }
      if (failure === null) return session;
      if (failure.code?.startsWith('28'))
        this.failed.add(source, this.digest(credentials.role, credentials.password), performance.now());
      if (!isPassing(failure) || performance.now() > deadlineMs) throw failure;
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
function isPassing({ code = '', routine }: pg.DatabaseError): boolean {
  return code === CONNECTION_LOST || (/^57P0[1-3]$/.test(code) && routine !== undefined);
}
