/**
 * A session that the gateway itself opens on a server, with a client's password. The pg package speaks the
 * protocol, but gets the server's bytes only through this class, which can limit them or pass them elsewhere.
 */
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import pg from 'pg';
import { errorMessage } from '../../base/errors.js';
import { orAfter } from '../../base/time/waiting.js';
import { RelayedConnection } from '../../pgwire/client/server-connection.js';
import type { ParameterStatus } from '../../pgwire/client/wire-types.js';
import { CANCEL_REQUEST, frameAt, int32, message, TERMINATE } from '../../pgwire/frames.js';
import { proveAsLibpq } from '../../pgwire/client/password.js';
import type { Route } from '../route.js';
import type { Target } from '../routing.js';
import { sendCancel, type Session } from '../session.js';
import { refused } from './errors.js';
import { SMALL_BYTES } from './limits.js';
import type { Credentials } from './credentials.js';

/** An idle server closes at once when its client has. After this time it is taken to be running a query. */
const BUSY_MS = 200;
const CANCEL_MS = 1000;
/** A cancel request has no effect between two statements, so it is repeated. */
const CANCELS_MAX = 5;

export const CONNECTION_LOST = '08006';

export interface Connected {
  readonly route: Route;
  readonly server: Target;
  readonly socket: Socket;
}

export class ServerSession implements Session {
  readonly purpose = 'write';
  readonly route: Route;
  readonly server: Target;
  readonly socket: Socket;
  readonly client: pg.Client;
  readonly closed: Promise<void>;
  /** The server's messages from AuthenticationOk to ReadyForQuery. */
  greeting = Buffer.alloc(0);
  /** The process and the secret of its cancel requests. */
  key: Buffer | null = null;
  isInTransaction = false;
  /** Sees each chunk from the server first, and returns whether pg gets it. */
  intercept: (chunk: Buffer) => boolean = () => true;
  private readonly stream: Duplex;
  private readonly mustWrite: boolean;
  private wasAskedForPassword = false;
  private failure: pg.DatabaseError | null = null;
  private leaving: Promise<void> | null = null;

  constructor(
    { route, server, socket }: Connected,
    { packet, role, password, mustWrite = false }: Credentials,
    private readonly say: (line: string) => void,
  ) {
    [this.route, this.server, this.socket] = [route, server, socket];
    this.mustWrite = mustWrite;
    this.stream = new Duplex({
      read: () => undefined,
      writev: (chunks, done) => {
        socket.cork();
        for (const { chunk } of chunks) this.write(chunk as Buffer);
        socket.uncork();
        done();
      },
    });
    this.client = new pg.Client({
      ...{ connection: new RelayedConnection(this.stream, () => this.write(packet)) },
      user: role,
      password: () => {
        this.wasAskedForPassword = true;
        return password;
      },
      // Otherwise pg takes these from the gateway's environment.
      ...{ ssl: false, sslnegotiation: 'postgres' },
    });
    if (/\P{ASCII}/u.test(password)) proveAsLibpq(this.client, password);
    this.client.connection.on(
      'readyForQuery',
      ({ status }: { status: string }) => (this.isInTransaction = status !== 'I'),
    );
    // A server's last error may arrive between two statements. The next one then gets it.
    this.client.on('error', (err) => void this.leave(err instanceof pg.DatabaseError ? err : null));

    route.sessions.add(this);
    socket.on('data', (chunk: Buffer) => this.receive(chunk)).on('end', () => this.end());
    this.closed = new Promise<void>((resolve) => {
      if (socket.destroyed) resolve();
      else socket.once('close', () => resolve());
    }).then(() => {
      route.sessions.delete(this);
      route.silence.ended(this);
      this.stream.destroy();
    });
    socket.resume();
  }

  get isOpen(): boolean {
    return !this.socket.destroyed && this.leaving === null;
  }

  /** Throws the server's error, or a refusal. The session has then ended. */
  async logIn(): Promise<void> {
    let received = Buffer.alloc(0);
    this.intercept = (chunk) => {
      received = Buffer.concat([received, chunk]);
      if (received.length <= SMALL_BYTES) return true;
      void this.leave(refused({ sqlstate: '54000', message: 'the server sent too much during the login' }));
      return false;
    };
    let isReadOnly = false;
    this.client.connection.on('parameterStatus', (status: ParameterStatus) => {
      if (status.parameterName === 'default_transaction_read_only')
        isReadOnly = status.parameterValue === 'on';
    });
    try {
      await this.client.connect();
      if (!this.wasAskedForPassword)
        throw refused({
          sqlstate: '08004',
          message: 'the server did not ask for a password',
          hint: "Use scram-sha-256 instead of trust for the client's address in pg_hba.conf.",
        });
      if (this.mustWrite && isReadOnly)
        throw refused({
          sqlstate: '08001',
          message: 'session is read-only',
          hint: 'The connection string has target_session_attrs=read-write.',
        });
    } catch (err) {
      const reason = this.explain(err);
      if (this.isOpen) await this.quit();
      this.end();
      throw reason;
    }
    this.intercept = () => true;
    for (let at = 0, frame; (frame = frameAt(received, at, SMALL_BYTES)) && frame !== 'bad'; at = frame.end) {
      if (frame.type === 'R') this.greeting = received.subarray(at);
      if (frame.type === 'K') this.key = frame.body;
    }
  }

  /** Turns an error of pg's into one with a SQLSTATE. */
  explain(err: unknown): pg.DatabaseError {
    if (this.failure) return this.failure;
    if (err instanceof pg.DatabaseError) return err;
    if (!this.isOpen)
      return refused({ sqlstate: CONNECTION_LOST, message: 'the connection to the server was lost' });
    return refused({ sqlstate: '08004', message: `the session has failed: ${errorMessage(err)}` });
  }

  write(bytes: Buffer, written?: () => void): void {
    if (!this.isOpen) return;
    this.route.silence.asked(this);
    this.socket.write(bytes, written);
  }

  end(): void {
    this.socket.destroy();
  }

  /**
   * Closes the session, and cancels its query if it has one: PostgreSQL notices a closed connection only when
   * it reads or writes. Whoever waits for an answer gets `reason` at once.
   */
  leave(reason: pg.DatabaseError | null = null): Promise<void> {
    this.failure ??= reason;
    this.socket.end();
    return this.untilClosed();
  }

  /**
   * Ends a session that has no query. PostgreSQL closes the connection last, so when this returns, the session has no
   * locks, and no longer counts for a limit or as a user of its database.
   */
  quit(): Promise<void> {
    this.write(TERMINATE);
    return this.untilClosed();
  }

  async cancel(): Promise<void> {
    if (this.key === null) return;
    await sendCancel(this.server, message('', int32(CANCEL_REQUEST), this.key), CANCEL_MS).catch(
      (err: unknown) => this.say(`a cancel request was not delivered: ${errorMessage(err)}`),
    );
  }

  private untilClosed(): Promise<void> {
    this.intercept = () => false;
    this.stream.destroy();
    return (this.leaving ??= this.cancelUntilClosed());
  }

  private async cancelUntilClosed(): Promise<void> {
    this.socket.resume();
    const closed = this.closed.then(() => true);
    for (let i = 0; i < CANCELS_MAX && !(await orAfter(closed, i === 0 ? BUSY_MS : CANCEL_MS, false)); i++)
      await this.cancel();
    this.end();
  }

  private receive(chunk: Buffer): void {
    this.route.silence.answered(this);
    try {
      if (this.intercept(chunk)) this.stream.emit('data', chunk);
    } catch (err) {
      void this.leave(this.explain(err)); // pg's parser throws for a method of login that it does not know
    }
  }
}
