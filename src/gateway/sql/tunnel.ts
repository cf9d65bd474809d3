/**
 * PostgreSQL's protocol over one WebSocket. Neon's driver sends its startup packet, its password in clear text
 * and its first query without waiting, which a server that asks for SCRAM would refuse. So the gateway takes
 * the password, logs in itself, and only then forwards bytes. The session is the client's alone.
 */
import type { Duplex } from 'node:stream';
import type pg from 'pg';
import type { WebSocket } from 'ws';
import { frameAt, int32, message, TERMINATE } from '../../pgwire/frames.js';
import { keyOfCancel, PACKET_BYTES_MAX, parseOpening } from '../../pgwire/startup.js';
import { errorAsMessage, malformed, refused } from './errors.js';
import { SMALL_BYTES, type Reservation } from './limits.js';
import type { ServerSession } from './server-session.js';

/** For the startup packet and the password. */
const OPENING_MS = 10_000;
/** A client asks for at most two kinds of encryption. */
const OPENINGS_MAX = 3;
/** The time that a refused client gets to end its session. The driver takes it for a second error if the server does. */
const LINGER_MS = 5000;
const ASK_FOR_PASSWORD = message('R', int32(3));
const READY_FOR_QUERY = message('Z', Buffer.alloc(1)).subarray(0, -1);

export interface TunnelHost {
  logIn(startup: Buffer, password: string, left: AbortSignal): Promise<ServerSession>;
  /** The sessions of all tunnels, by the keys of their cancel requests. */
  readonly sessions: Map<string, ServerSession>;
  explain(err: unknown): pg.DatabaseError;
}

export class Tunnel {
  private readonly leaving = new AbortController();
  private session: ServerSession | null = null;
  /** The client's bytes from before the login: the first ones in one piece, and further messages. */
  private head: Buffer = Buffer.alloc(0);
  private readonly later: Buffer[] = [];
  private onUpdate: () => void = () => undefined;
  /** Bytes that the server has not taken yet. */
  private unsent = 0;
  /** What ws has buffered of a message that is not complete yet. */
  private partial = { bytes: 0, pieces: 0 };
  /** Whether the server's bytes so far end with a whole message, so that an error can follow. */
  private isAtBoundary = true;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly ws: WebSocket,
    private readonly socket: Duplex,
    private readonly memory: Reservation,
    private readonly host: TunnelHost,
  ) {
    socket.prependListener('data', (chunk: Buffer) => this.count(chunk));
    ws.on('message', (data) => this.receive(data as Buffer));
    ws.on('error', () => ws.terminate()); // 'close' follows
    ws.on('close', () => {
      this.stop();
      memory.release();
    });
  }

  async serve(): Promise<void> {
    const late = { sqlstate: '08P01', message: `no login within ${OPENING_MS / 1000} s` };
    this.timer = setTimeout(() => this.refuse(refused(late)), OPENING_MS);
    try {
      const startup = await this.startupPacket();
      if (startup === null) return this.ws.close();
      this.ws.send(ASK_FOR_PASSWORD);
      const answer = await this.read(() => frameAt(this.head, 0, PACKET_BYTES_MAX));
      if (answer.type !== 'p' || answer.body.indexOf(0) !== answer.body.length - 1)
        throw malformed('expected a password');
      this.head = this.head.subarray(answer.end);
      clearTimeout(this.timer);
      const password = answer.body.subarray(0, -1).toString();
      this.forward(await this.host.logIn(startup, password, this.leaving.signal));
    } catch (err) {
      this.refuse(this.host.explain(err));
    }
  }

  /** Null: it was a cancel request, which has been passed on. */
  private async startupPacket(): Promise<Buffer | null> {
    for (let i = 0; i < OPENINGS_MAX; i++) {
      const { kind, packet } = await this.read(() => parseOpening(this.head));
      this.head = this.head.subarray(packet.length);
      if (kind === 'startup') return packet;
      if (kind === 'tls') break;
      if (kind === 'cancel') {
        await this.host.sessions.get(keyOfCancel(packet))?.cancel();
        return null;
      }
      this.ws.send(Buffer.from('N'));
    }
    throw malformed('TLS inside the WebSocket is not supported');
  }

  private async read<T>(parse: () => T | 'bad' | null): Promise<T> {
    for (;;) {
      const parsed = parse();
      if (parsed === 'bad' || this.leaving.signal.aborted) throw malformed('invalid startup packet layout');
      if (parsed !== null) return parsed;
      await new Promise<void>((resolve) => (this.onUpdate = resolve));
    }
  }

  private count(chunk: Buffer): void {
    this.partial.bytes += chunk.length;
    const refusal = this.memory.hold(this.partial.bytes + this.unsent, ++this.partial.pieces);
    if (refusal === null) return;
    // ws cannot skip the rest of a message, so nothing more is read, not even the client's close.
    this.socket.removeAllListeners('data');
    this.refuse(refused(refusal));
    this.socket.resume().end();
  }

  private receive(data: Buffer): void {
    this.partial = { bytes: 0, pieces: 0 };
    if (this.leaving.signal.aborted) {
      if (data.subarray(-TERMINATE.length).equals(TERMINATE)) this.ws.close();
      return;
    }
    if (data.length === 0) return;
    if (this.session) return this.send(this.session, data);
    if (this.later.length === 0 && this.head.length < SMALL_BYTES)
      this.head = Buffer.concat([this.head, data]);
    else this.later.push(data);
    this.unsent += data.length;
    if (this.unsent > SMALL_BYTES) this.ws.pause();
    this.onUpdate();
  }

  private send(session: ServerSession, data: Buffer): void {
    this.unsent += data.length;
    if (this.unsent > SMALL_BYTES) this.ws.pause();
    session.write(data, () => {
      this.unsent -= data.length;
      if (this.unsent > 0) return;
      this.memory.hold(this.partial.bytes, this.partial.pieces);
      this.ws.resume();
    });
  }

  private forward(session: ServerSession): void {
    if (this.leaving.signal.aborted) return void session.leave();
    this.session = session;
    const key = session.key?.toString('hex') ?? '';
    this.host.sessions.set(key, session);
    void session.closed.then(() => {
      this.host.sessions.delete(key);
      if (this.leaving.signal.aborted) return;
      this.stop();
      this.ws.close();
    });
    session.intercept = (chunk) => {
      this.isAtBoundary = chunk.subarray(-READY_FOR_QUERY.length - 1, -1).equals(READY_FOR_QUERY);
      session.socket.pause();
      this.ws.send(chunk, () => session.socket.resume());
      return false;
    };
    this.ws.send(session.greeting);
    this.unsent = 0;
    for (const data of [this.head, ...this.later.splice(0)]) this.send(session, data);
    this.head = Buffer.alloc(0);
  }

  private refuse(err: pg.DatabaseError): void {
    if (this.leaving.signal.aborted) return;
    this.stop();
    if (this.isAtBoundary) this.ws.send(errorAsMessage(err));
    this.timer = setTimeout(() => this.ws.terminate(), LINGER_MS);
  }

  private stop(): void {
    clearTimeout(this.timer);
    this.leaving.abort();
    this.onUpdate();
    void this.session?.leave();
    this.ws.resume(); // for the client's close
  }
}
