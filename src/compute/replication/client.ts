/**
 * A physical replication client, as PostgreSQL's walreceiver is one (protocol 3.0,
 * streaming replication protocol; all integers big-endian). It carries WAL bytes and positions, nothing else.
 *
 *   XLogData   'w': 1 start LSN, 9 end of WAL on the server, 17 send time, 25 WAL bytes
 *   keepalive  'k': 1 end of WAL, 9 time, 17 reply requested (byte)
 *   status     'r': 1 written, 9 flushed, 17 applied, 25 time, 33 reply requested
 */
import { once } from 'node:events';
import net from 'node:net';
import { DbError } from '../../base/errors.js';
import { formatLsn, parseLsn, readLsnBE, writeLsnBE, type Lsn } from '../../engine/lsn.js';
import { writeNow } from '../../net/write-now.js';
import { Channel, typeOf, type Row } from '../../pgwire/channel.js';
import { cstring, errorFields, HEAD_BYTES, message as frameOf, startupMessage } from '../../pgwire/frames.js';
import { sessionOptions, SUPERUSER_SESSION_SETTINGS } from '../../postgres/session-settings.js';
import { encodeFeedback, PG_EPOCH_MS, type HotStandbyFeedback } from '../../pgwire/replication.js';

export interface ReplicationOptions {
  socketDir: string;
  port: number;
  user: string;
  /** Matched against synchronous_standby_names. */
  applicationName: string;
  /** How long an answer may take. */
  answerMs?: number;
}

export interface StreamHandlers {
  /**
   * WAL bytes at `begin`; the buffer is the callee's to keep. `serverEnd`: the end of the server's WAL when
   * these were sent.
   */
  onWal(begin: Lsn, bytes: Buffer, serverEnd: Lsn): void;
  /** All messages of one read of the socket have been passed on. */
  onRead?(): void;
  /** The server wants our position now, or is answering a status message that asked for a reply. */
  onKeepalive(isReplyWanted: boolean): void;
  /** The stream ended: null after the server's orderly end, otherwise why. */
  onEnd(reason: DbError | null): void;
}

const STATUS_BYTES = 34;
/** A WAL message carries at most 128 KiB of WAL, so anything much larger does not come from PostgreSQL. */
const MAX_MESSAGE = 64 * 1024 * 1024;
const WAL_HEADER = 25;
const KEEPALIVE_BYTES = 18;
const LSN_HIGH_MAX = 0x1f_ffff;
/** PostgreSQL's own authentication_timeout is a minute; commands are answered at once. */
const ANSWER_MS = 60_000;
const READ_BYTES = 256 * 1024;
const TWO_32 = 2 ** 32;

export class ReplicationClient {
  /** The WAL sender's process. */
  serverPid: number | null = null;
  private readonly channel: Channel;
  private isBusy = false;
  private handlers: StreamHandlers | null = null;
  private readonly status = Buffer.alloc(5 + STATUS_BYTES);

  private constructor(
    private readonly socket: net.Socket,
    private readonly answerMs: number,
  ) {
    this.status[0] = 0x64; // 'd' CopyData
    this.status.writeInt32BE(4 + STATUS_BYTES, 1);
    this.status[5] = 0x72; // 'r'
    const lost = (why: string): DbError =>
      new DbError('NET_PG_LOST', `replication connection to PostgreSQL failed: ${why}`);
    this.channel = new Channel(socket, lost, MAX_MESSAGE);
  }

  /** Takes over a socket on which another client has logged in, and whose server is ready for a command. */
  static over(socket: net.Socket, answerMs: number): ReplicationClient {
    return new ReplicationClient(socket, answerMs);
  }

  /** Connects over a unix socket, and authenticates. Throws NET_PG_LOST, NET_PG_REFUSED, NET_PG_PROTOCOL, NET_PG_TIMEOUT. */
  static async connect(options: ReplicationOptions): Promise<ReplicationClient> {
    const path = `${options.socketDir}/.s.PGSQL.${options.port}`;
    // Node.js would allocate 64 KiB for each read. PostgreSQL says nothing before it is spoken to.
    const inbox = Buffer.allocUnsafeSlow(READ_BYTES);
    const callback = (length: number): boolean => {
      client.channel.receive(Buffer.from(inbox.subarray(0, length)));
      return true;
    };
    const socket = net.connect({ path, onread: { buffer: inbox, callback } });
    const client = new ReplicationClient(socket, options.answerMs ?? ANSWER_MS);
    await once(socket, 'connect').catch((cause: Error) => {
      throw new DbError('NET_PG_LOST', `cannot connect to PostgreSQL at ${path}: ${cause.message}`, {
        cause,
      });
    });
    const startup = startupMessage({
      user: options.user,
      replication: 'true',
      application_name: options.applicationName,
      // While paused, the client cannot answer PostgreSQL's keepalives. A dead client closes the socket anyway.
      wal_sender_timeout: '0',
      options: sessionOptions(SUPERUSER_SESSION_SETTINGS),
    });
    try {
      await client.request(startup, 'Z');
    } catch (err) {
      client.destroy();
      throw err;
    }
    return client;
  }

  /**
   * Runs one replication command; rows of text columns. Throws NET_PG_REFUSED with the server's words and
   * SQLSTATE.
   */
  async query(text: string): Promise<Row[]> {
    return this.request(queryMessage(text), 'Z');
  }

  async identifySystem(): Promise<{ systemId: bigint; timeline: number; flushLsn: Lsn }> {
    const [systemId, timeline, flushLsn] = (await this.query('IDENTIFY_SYSTEM'))[0] ?? [];
    if (!/^\d+$/.test(systemId ?? '') || !/^\d+$/.test(timeline ?? '') || !flushLsn)
      throw new DbError('NET_PG_PROTOCOL', 'PostgreSQL gave an invalid answer to IDENTIFY_SYSTEM');
    return { systemId: BigInt(systemId!), timeline: Number(timeline), flushLsn: parseLsn(flushLsn) };
  }

  /** Makes the slot that keeps local WAL until it is shipped; an existing one is kept. */
  async ensureSlot(name: string): Promise<void> {
    try {
      await this.query(`CREATE_REPLICATION_SLOT "${name}" PHYSICAL (RESERVE_WAL)`);
    } catch (err) {
      if (!(err instanceof DbError) || err.details?.['sqlstate'] !== '42710') throw err;
    }
  }

  /** Starts streaming at `begin`; resolves once the server has switched to streaming. */
  async startStreaming(
    slot: string | null,
    begin: Lsn,
    timeline: number,
    handlers: StreamHandlers,
  ): Promise<void> {
    this.handlers = handlers;
    const using = slot === null ? '' : `SLOT "${slot}" `;
    await this.request(
      queryMessage(`START_REPLICATION ${using}PHYSICAL ${formatLsn(begin)} TIMELINE ${timeline}`),
      'W',
    );
    this.channel.listen(() => this.consume());
  }

  /** Reports the durable LSN to the server, which lets COMMIT return. `ask`: a keepalive shall answer it. */
  sendStatus(durable: Lsn, ask = false): void {
    if (this.socket.destroyed) return;
    const message = this.status;
    writeLsnBE(message, durable, 6);
    writeLsnBE(message, durable, 14);
    writeLsnBE(message, durable, 22);
    const micros = (Date.now() - PG_EPOCH_MS) * 1000;
    message.writeInt32BE(Math.floor(micros / TWO_32), 30);
    message.writeUInt32BE(micros >>> 0, 34);
    message[38] = ask ? 1 : 0;
    writeNow(this.socket, message);
  }

  /** Tells a primary which transactions its standbys' queries still need; it keeps them in the slot. */
  sendFeedback(feedback: HotStandbyFeedback): void {
    if (this.socket.destroyed) return;
    this.socket.write(encodeFeedback(feedback));
  }

  pause(): void {
    this.socket.pause();
  }

  resume(): void {
    this.socket.resume();
  }

  /** Ends the connection at once. Safe to repeat. */
  destroy(): void {
    this.handlers = null;
    this.channel.close(new DbError('NET_PG_LOST', 'replication connection closed by us'));
  }

  private async request(message: Buffer, last: 'Z' | 'W'): Promise<Row[]> {
    const { channel, answerMs } = this;
    if (channel.failure) throw channel.failure;
    if (this.isBusy) throw new DbError('BUG_REPLICATION_BUSY', 'one replication command at a time');
    const late = setTimeout(
      () => channel.close(new DbError('NET_PG_TIMEOUT', `PostgreSQL did not answer within ${answerMs} ms`)),
      answerMs,
    );
    this.isBusy = true;
    try {
      channel.post(message);
      return await channel.answer(last, serverError, (type, body) => this.startup(type, body));
    } finally {
      this.isBusy = false;
      clearTimeout(late);
    }
  }

  private startup(type: string, body: Buffer): void {
    if (type === 'K' && body.length >= 4) this.serverPid = body.readInt32BE(0);
    if (type !== 'R') return;
    if (body.length < 4) throw this.channel.garbled('an authentication message that is cut short');
    if (body.readInt32BE(0) !== 0)
      throw new DbError('NET_PG_REFUSED', 'PostgreSQL asks the compute daemon for a password', {
        hint: 'The daemon relies on its own peer rule, which precedes those of pg_hba.conf.',
      });
  }

  /** Passes on the stream's messages in the turn in which they were read, because commits wait for them. */
  private consume(): void {
    const { channel, handlers } = this;
    if (channel.failure) return this.end(channel.failure);
    for (let frame; !channel.failure && (frame = channel.take());) {
      const type = typeOf(frame);
      if (type === 'd') this.copyData(frame.subarray(HEAD_BYTES));
      else if (type === 'E') this.end(serverError(frame));
      else if (type === 'c') channel.post(frameOf('c'));
      // CopyDone: the server has sent all it will ever send. CommandComplete: it shuts down, and all its WAL is confirmed.
      if (type === 'c' || type === 'C') this.end(null);
    }
    handlers?.onRead?.();
  }

  private copyData(body: Buffer): void {
    const handlers = this.handlers;
    if (!handlers) return;
    const isWal = body[0] === 0x77;
    if (isWal ? body.length < WAL_HEADER : body[0] === 0x6b && body.length < KEEPALIVE_BYTES)
      return void this.channel.garbled(`a streaming message of ${body.length} bytes`);
    if (isWal) {
      if (body.readUInt32BE(1) > LSN_HIGH_MAX || body.readUInt32BE(9) > LSN_HIGH_MAX)
        return void this.channel.garbled('an impossible WAL position');
      if (body.length > WAL_HEADER)
        handlers.onWal(readLsnBE(body, 1), body.subarray(WAL_HEADER), readLsnBE(body, 9));
    } else if (body[0] === 0x6b) handlers.onKeepalive(body[KEEPALIVE_BYTES - 1] !== 0);
  }

  private end(reason: DbError | null): void {
    const handlers = this.handlers;
    this.handlers = null;
    // After an error PostgreSQL would keep listening for commands; an owner that streams has none.
    if (handlers && reason) this.socket.destroy();
    handlers?.onEnd(reason);
  }
}

const queryMessage = (text: string): Buffer => frameOf('Q', cstring(text));

function serverError(response: Buffer): DbError {
  const fields = errorFields(response.subarray(HEAD_BYTES));
  return new DbError('NET_PG_REFUSED', `PostgreSQL: ${fields.get('M') ?? 'unknown error'}`, {
    ...(fields.has('H') ? { hint: fields.get('H')! } : {}),
    details: { sqlstate: fields.get('C') },
  });
}
