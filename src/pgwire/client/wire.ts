/**
 * The protocol as psql needs it: raw text values, every result of a query string in
 * order, COPY in both directions, notices in their place between results, pipelines.
 * pg's client connects and authenticates; from there on we talk with the server.
 */
import net from 'node:net';
import type { Writable } from 'node:stream';
import type pg from 'pg';
import { drained } from '../drained.js';
import { CANCEL_REQUEST, int32, message } from '../frames.js';
import * as write from './message-writer.js';
import type { ServerConnection } from './server-connection.js';
import type { ServerMessage } from './server-message.js';
import type { Field, Message, QueryEvent, RowPiece, TextRow } from './wire-types.js';

export interface Notification {
  channel: string;
  payload: string;
  processId: number;
}

/** A request to the server. All but a plain query can be part of a pipeline. */
export type Command =
  | { kind: 'query'; text: string }
  | { kind: 'describe'; text: string }
  | { kind: 'parameters'; text: string; values: string[] }
  | { kind: 'prepare'; name: string; text: string }
  | { kind: 'prepared'; name: string; values: string[] }
  | { kind: 'close'; name: string };

/** The limit of unread events; beyond it the socket is paused. */
const QUEUE_LIMIT = 1000;
/** The same for COPY data, of which an event has all that has arrived at once. */
const COPY_QUEUE_LIMIT = 16;
const limitAt = ({ kind }: QueryEvent): number => (kind === 'copy-data' ? COPY_QUEUE_LIMIT : QUEUE_LIMIT);

const NOT_IN_PIPELINE = 'synchronous command execution functions are not allowed in pipeline mode';

export class Wire {
  readonly parameters = new Map<string, string>();
  readonly notifications: Notification[] = [];
  /** Notices that came while no query ran. */
  onIdleNotice: (notice: ServerMessage) => void = () => undefined;
  processId = 0;
  isLost = false;
  /** The FATAL error of a server that closed the connection while idle. */
  lastFatal: ServerMessage | null = null;
  usedPassword = false;
  /**
   * In a pipeline, whether what is sent next will run: not
   * after an error that has been read, up to the next sync.
   */
  pipeline: 'off' | 'on' | 'abort' = 'off';

  private transaction: 'I' | 'T' | 'E' = 'I';
  private secretKey = 0;
  private queue: QueryEvent[] = [];
  private waiting: (() => void) | null = null;
  private ready = true;
  private fields: Field[] | null = null;
  private rows: TextRow[] = [];
  /** In place of `rows`, unless they come in portions. */
  private pieces: RowPiece[] = [];
  private portion = 0;
  /** Commands that the server has not answered yet: all of a pipeline's, or the one that runs. */
  private sent: (Command['kind'] | 'sync')[] = [];
  private owesSync = false;
  /** The server skips commands up to the next sync. */
  private isSkipping = false;
  /** The answer to a command that was not sent, for the pipeline that is open. */
  private refusal: QueryEvent[] | null = null;
  private refusals = 0;

  private constructor(readonly client: pg.Client) {}

  /** Listens before the client connects, so that nothing of the startup is missed. */
  static attach(client: pg.Client): Wire {
    const wire = new Wire(client);
    client.connection.on('message', (message: Message) => wire.receive(message));
    const lost = (): void => wire.lose();
    client.on('error', lost);
    client.on('end', lost);
    return wire;
  }

  /** Whether a query is running, or a pipeline waits for answers. */
  get isBusy(): boolean {
    return !this.ready || this.sent.length > 0;
  }

  /**
   * Transaction state: Idle, in a Transaction, in a failed
   * one (E); Active while a pipeline has answers to come.
   */
  get status(): 'I' | 'T' | 'E' | 'A' {
    return this.pipeline !== 'off' && (this.sent.length > 0 || this.queue.length > 0)
      ? 'A'
      : this.transaction;
  }

  /** The client encoding, by the server's name for it. */
  get encoding(): string {
    return this.parameters.get('client_encoding') ?? 'UTF8';
  }

  private get stream(): Writable & NodeJS.ReadableStream {
    return this.client.connection.stream;
  }

  /** Sends a query string. */
  query(text: string): void {
    this.send({ kind: 'query', text });
  }

  /**
   * `portion` > 0: rows come in portions of that many. In a pipeline the answer waits until it is asked for.
   */
  send(command: Command, portion = 0): void {
    if (this.pipeline === 'off') this.begin(portion);
    else if (command.kind === 'query' || command.kind === 'describe') {
      // As libpq's do, complaints pile up until an answer is read.
      this.refusals = this.status === 'A' ? this.refusals + 1 : 1;
      const message = new Array<string>(this.refusals).fill(NOT_IN_PIPELINE).join('\n');
      this.refusal = [{ kind: 'error', error: { message } }];
      return;
    }
    if (this.isLost) return;
    // A command after a sync runs, even while the sync has not been answered.
    if (this.isSkipping && this.sent.length === 0) this.queue.push({ kind: 'aborted' });
    else this.sent.push(command.kind);
    const messages = messagesOf(command);
    if (this.pipeline === 'off' && command.kind !== 'query') {
      // The statement may be a COPY, which ignores a Sync that precedes its data. So the Sync is sent after the answer.
      this.owesSync = command.kind === 'parameters' || command.kind === 'prepared';
      messages.push(this.owesSync ? write.FLUSH : write.SYNC);
    }
    this.stream.write(Buffer.concat(messages));
  }

  /** A point in a pipeline up to which an error reaches, and where the server sends all that it has. */
  sync(): void {
    if (this.isLost) return;
    this.sent.push('sync');
    this.stream.write(write.SYNC);
  }

  /** Requests all answers that are pending now. */
  requestFlush(): void {
    if (!this.isLost) this.stream.write(write.FLUSH);
  }

  /**
   * The next event of the running query, null when it is over;
   * in a pipeline the next one, whichever command it is of.
   */
  async next(): Promise<QueryEvent | null> {
    if (this.refusal) {
      const event = this.refusal.shift() ?? null;
      if (!event) this.refusal = null;
      return event;
    }
    for (;;) {
      const event = this.queue.shift();
      if (event) {
        this.refusals = 0;
        if (this.queue.length < limitAt(event) / 2) this.stream.resume();
        if (this.pipeline !== 'off' && event.kind === 'error') this.pipeline = 'abort';
        else if (event.kind === 'sync') this.pipeline = 'on';
        return event;
      }
      if (this.ready && this.sent.length === 0) return null;
      await new Promise<void>((resolve) => (this.waiting = resolve));
    }
  }

  /** COPY data; resolves when more may be sent. */
  async copyData(chunk: Buffer): Promise<void> {
    if (this.isLost) return;
    if (!this.stream.write(write.copyDataMessage(chunk))) await drained(this.stream);
  }

  /** Ends COPY data, with a reason when it was not complete. */
  endCopy(failure: string | null): void {
    if (this.isLost) return;
    this.stream.write(failure === null ? write.COPY_DONE : write.copyFailMessage(failure));
    if (this.owesSync) this.stream.write(write.FLUSH);
  }

  /** Asks the server, over a connection of its own, to stop the running query. */
  cancel(): void {
    const { host, port } = this.client;
    const socket = host.startsWith('/') ? net.connect(`${host}/.s.PGSQL.${port}`) : net.connect(port, host);
    const request = message('', ...[CANCEL_REQUEST, this.processId, this.secretKey].map(int32));
    socket.on('error', () => socket.destroy()); // the query then simply runs on
    socket.end(request);
  }

  async close(): Promise<void> {
    if (!this.isLost) await this.client.end();
  }

  private begin(portion: number): void {
    this.queue = [];
    this.portion = portion;
    this.forgetResult();
    this.ready = false;
    if (!this.isLost) return;
    if (this.lastFatal) this.queue.push({ kind: 'error', error: this.lastFatal });
    this.queue.push({ kind: 'lost' });
    this.ready = true;
  }

  private emit(event: QueryEvent): void {
    this.queue.push(event);
    if (this.queue.length >= limitAt(event)) this.stream.pause();
    this.wake();
  }

  private wake(): void {
    const { waiting } = this;
    this.waiting = null;
    waiting?.();
  }

  private lose(): void {
    if (this.isLost) return;
    this.isLost = true;
    if (!this.isBusy) return;
    this.ready = true;
    this.sent = [];
    this.emit({ kind: 'lost' });
  }

  private receive(message: Message): void {
    switch (message.name) {
      case 'dataRows':
        if (this.portion === 0) return void this.pieces.push(message.rows!);
        for (const row of message.rows!()) {
          if (this.rows.push(row) < this.portion) continue;
          this.emit({ kind: 'rows', fields: this.fields!, rows: this.rows });
          this.rows = [];
        }
        return;
      case 'rowDescription':
        this.fields = message.fields as Field[];
        return;
      case 'commandComplete':
        this.complete(
          this.fields ? this.tuples(this.fields, message.text!) : { kind: 'command', tag: message.text! },
        );
        this.forgetResult();
        return;
      case 'emptyQuery':
        return this.complete({ kind: 'empty' });
      case 'parseComplete':
        if (this.sent[0] === 'prepare') this.complete({ kind: 'command', tag: '' });
        return;
      case 'closeComplete':
        return this.complete({ kind: 'command', tag: '' });
      case 'noData':
        this.fields = null;
        return;
      case 'copyInResponse':
        return this.emit({ kind: 'copy-in', binary: message.binary! });
      case 'copyOutResponse':
        return this.emit({ kind: 'copy-out' });
      case 'copyBothResponse':
        this.stream.write(write.COPY_DONE);
        return this.emit({ kind: 'copy-both' });
      case 'copyData':
        return this.emit({ kind: 'copy-data', chunk: message.chunk! });
      case 'copyDone':
        return this.emit({ kind: 'copy-done' });
      case 'error':
        return this.fail(message);
      case 'notice':
        return this.isBusy ? this.emit({ kind: 'notice', notice: message }) : this.onIdleNotice(message);
      case 'notification':
        this.notifications.push({
          channel: message.channel!,
          payload: message.payload ?? '',
          processId: message.processId!,
        });
        return;
      case 'readyForQuery':
        return this.becomeReady(message.status as 'I' | 'T' | 'E');
      default:
        this.startup(message);
    }
  }

  private tuples(fields: Field[], tag: string): QueryEvent {
    const { pieces } = this;
    let rows = pieces.length === 0 ? this.rows : null;
    return {
      kind: 'tuples',
      fields,
      tag,
      pieces,
      get rows() {
        return (rows ??= pieces.flatMap((piece) => piece()));
      },
    };
  }

  private forgetResult(): void {
    this.fields = null;
    this.rows = [];
    this.pieces = [];
  }

  /** A result: in a pipeline, the only one of its command. */
  private complete(event: QueryEvent): void {
    if (this.pipeline !== 'off') this.sent.shift();
    else if (this.owesSync) {
      this.owesSync = false;
      this.stream.write(write.SYNC);
    }
    this.emit(event);
  }

  private fail(message: Message): void {
    this.forgetResult();
    if (!this.isBusy) {
      this.lastFatal = message;
      return;
    }
    // A sync commits, and so a deferred constraint can fail there. Its own answer still follows, and no command is skipped.
    if (this.sent.at(0) === 'sync') return this.emit({ kind: 'error', error: message });
    this.complete({ kind: 'error', error: message });
    if (this.pipeline === 'off') return;
    this.isSkipping = true;
    for (; this.sent.length > 0 && this.sent[0] !== 'sync'; this.sent.shift()) this.emit({ kind: 'aborted' });
  }

  private becomeReady(transaction: 'I' | 'T' | 'E'): void {
    this.transaction = transaction;
    if (this.pipeline !== 'off') {
      this.isSkipping = false;
      return this.complete({ kind: 'sync' });
    }
    if (this.fields) {
      this.emit({ kind: 'description', fields: this.fields }); // a Describe ends without a command tag
      this.fields = null;
    }
    this.sent = [];
    this.ready = true;
    this.wake();
  }

  private startup(message: Message): void {
    if (message.name === 'parameterStatus')
      this.parameters.set(message.parameterName!, message.parameterValue!);
    else if (message.name === 'backendKeyData') {
      this.processId = message.processID!;
      this.secretKey = message.secretKey!;
    } else if (/^authentication.*(Password|SASL)$/.test(message.name)) this.usedPassword = true;
  }
}

/** Takes over a connection that has logged in. */
export function takeOver(wire: Wire): void {
  (wire.client.connection as ServerConnection).handOver();
}

function messagesOf(command: Command): Buffer[] {
  switch (command.kind) {
    case 'query':
      return [write.queryMessage(command.text)];
    case 'describe':
      return [write.parseMessage('', command.text), write.describeMessage('S', '')];
    case 'prepare':
      return [write.parseMessage(command.name, command.text)];
    case 'close':
      return [write.closeMessage(command.name)];
    case 'parameters':
    case 'prepared': {
      const isNew = command.kind === 'parameters';
      const statement = isNew ? '' : command.name;
      const parse = isNew ? [write.parseMessage('', command.text)] : [];
      const run = [
        write.bindMessage(statement, command.values),
        write.describeMessage('P', ''),
        write.executeMessage(),
      ];
      return [...parse, ...run];
    }
  }
}
