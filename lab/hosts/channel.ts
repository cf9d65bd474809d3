/** Messages over an ssh connection's standard input and output, with heartbeats that show when it has broken. */
import type { Readable, Writable } from 'node:stream';
import { deserialize, serialize } from 'node:v8';
import { errorMessage } from '../../src/base/errors.js';
import type { Answer, Call } from './calls.js';

const LENGTH_BYTES = 4;
const MESSAGE_BYTES_MAX = 2 ** 30;
const BEAT_MS = 1000;

/** What the agent needs to start its worker. It is the first message that a host gets. */
export interface Greeting {
  readonly kind: 'greeting';
  readonly name: string;
  readonly environment: Readonly<Record<string, string>>;
}

/** `output`: a line that the experiment has printed. */
export type Message = Call | Answer | Greeting | { readonly kind: 'output'; readonly line: string };

export class Channel {
  /** Resolves with the reason when nothing more will arrive. */
  readonly ended: Promise<string>;
  private chunks: Buffer[] = [];
  private bytes = 0;
  /** Of the message that is arriving; null while its length has not. */
  private length: number | null = null;

  constructor(
    input: Readable,
    private readonly output: Writable,
    timeoutSeconds: number,
    private readonly onMessage: (message: Message) => void,
  ) {
    // Beats are counted, not timed: a pause of this process says nothing about the other end.
    let silentBeats = 0;
    let timer: NodeJS.Timeout | undefined;
    this.ended = new Promise<string>((end) => {
      timer = setInterval(() => {
        if (++silentBeats * BEAT_MS > timeoutSeconds * 1000) end(`no answer for ${timeoutSeconds} s`);
        this.write(Buffer.alloc(0));
      }, BEAT_MS);
      input.on('data', (chunk: Buffer) => {
        silentBeats = 0;
        try {
          this.take(chunk);
        } catch (err) {
          end(`an invalid message arrived: ${errorMessage(err)}`);
        }
      });
      for (const event of ['close', 'end', 'error']) input.on(event, () => end('the connection was closed'));
      output.on('error', () => end('the connection was closed'));
      input.resume();
    }).finally(() => clearInterval(timer));
  }

  send(message: Message): void {
    this.write(serialize(message));
  }

  /** An empty message is a heartbeat. */
  private write(body: Buffer): void {
    const length = Buffer.alloc(LENGTH_BYTES);
    length.writeUInt32BE(body.length);
    if (this.output.writable) this.output.write(Buffer.concat([length, body]));
  }

  private take(chunk: Buffer): void {
    this.chunks.push(chunk);
    this.bytes += chunk.length;
    for (let wanted; this.bytes >= (wanted = this.length ?? LENGTH_BYTES);) {
      const all = this.chunks.length === 1 ? this.chunks[0]! : Buffer.concat(this.chunks);
      [this.chunks, this.bytes] = [[all.subarray(wanted)], all.length - wanted];
      if (this.length === null) {
        this.length = all.readUInt32BE();
        if (this.length > MESSAGE_BYTES_MAX) throw new Error(`it would have ${this.length} bytes`);
        continue;
      }
      this.length = null;
      if (wanted > 0) this.onMessage(deserialize(all.subarray(0, wanted)) as Message);
    }
  }
}
