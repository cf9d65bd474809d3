/** Our subclasses of the pg package's connection. A pg.Client takes one as its option `connection`. */
import type { Duplex } from 'node:stream';
import type { ConnectionOptions as TlsOptions } from 'node:tls';
import pg from 'pg';
import { MessageReader } from './message-reader.js';
import { startupMessage } from './message-writer.js';
import type { Message } from './wire-types.js';

/** Members of pg's connection that its type declarations leave out. */
const Base = pg.Connection as new (config: { ssl: TlsOptions | false; stream?: Duplex }) => pg.Connection;

/** Speaks over a stream that the caller supplies, and lets the caller send the start-up packet. */
export class RelayedConnection extends Base {
  constructor(
    stream: Duplex,
    readonly startup: () => void,
  ) {
    const connect = (): void => queueMicrotask(() => stream.emit('connect'));
    super({ ssl: false, stream: Object.assign(stream, { connect, setNoDelay: () => undefined }) });
  }
}

/** Its messages keep every byte of their text, and its client encoding is not always UTF-8. */
export class ServerConnection extends Base {
  private isHandedOver = false;
  private reader: MessageReader | null = null;

  constructor(
    config: { ssl: TlsOptions | false },
    /** The client encoding to ask for; null leaves it to the server, which takes the database's own. */
    private readonly clientEncoding: string | null,
  ) {
    super(config);
  }

  /** Called by the base class for the socket, and again for the TLS stream on it. */
  attachListeners(stream: Duplex): void {
    const reader = (this.reader = new MessageReader());
    stream.on('data', (chunk: Buffer) => {
      try {
        reader.push(chunk, (message) => this.deliver(message));
      } catch (err) {
        stream.destroy(err as Error); // the following bytes could not be parsed either
      }
    });
  }

  startup(parameters: Record<string, string>): void {
    const all = { ...parameters };
    if (this.clientEncoding !== null) all['client_encoding'] = this.clientEncoding;
    this.stream.write(startupMessage(all));
  }

  /** Stops passing messages to the pg package's client: from now on the listener of "message" runs the protocol. */
  handOver(): void {
    this.isHandedOver = this.reader!.joinsRows = true;
  }

  private deliver(message: Message): void {
    this.emit('message', message);
    if (!this.isHandedOver) this.emit(message.name === 'error' ? 'errorMessage' : message.name, message);
  }
}
