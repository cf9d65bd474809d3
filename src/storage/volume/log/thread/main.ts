/**
 * The log thread of a storage node: reads appends from append channels (net/append-channel.ts), then writes,
 * syncs and acknowledges them. It uses blocking calls, because it has nothing else to do. It makes no
 * protocol decisions: it extends a WAL that is granted to it (engine/log/permit.ts), and passes every other append
 * to the main thread.
 *
 * storage/volume/log/README.md explains the design.
 */
import { closeSync, fdatasyncSync, openSync, writevSync } from 'node:fs';
import { Socket, type OnReadOpts, type SocketConstructorOpts } from 'node:net';
import { createSecureContext, TLSSocket, type TLSSocketOptions } from 'node:tls';
import { parentPort } from 'node:worker_threads';
import { errorMessage } from '../../../../base/errors.js';
import { PermittedEnd, type PermitDisk, type PermitTerms } from '../../../../engine/log/permit.js';
import type { Lsn } from '../../../../engine/lsn.js';
import {
  newChannelAck,
  setChannelAck,
  GO,
  CHANNEL_TLS,
  ChannelReader,
  type AppendHead,
  type Standing,
} from '../../../../net/append-channel.js';
import { writeNow } from '../../../../net/write-now.js';
import type { Order, Report } from './orders.js';

/** Maximum WAL covered by one sync. */
const GATHERED_BYTES = 2 * 1024 * 1024;
/**
 * After a shorter read, nothing more has arrived. After a longer one, more may be waiting and can share the
 * sync: TLS delivers 16 KiB at a time.
 */
const WHOLE_READ_BYTES = 16 * 1024;
/** All channels share this read buffer, because each read is copied immediately. */
const inbox = Buffer.allocUnsafeSlow(256 * 1024);

const port = parentPort!;
const report = (message: Report, moved?: ArrayBuffer): void =>
  port.postMessage(message, moved ? [moved] : []);

class ServedChannel implements PermitDisk {
  private socket: Socket;
  private readonly reader = new ChannelReader((head, bytes) => this.gather(head, bytes));
  private permit: { readonly end: PermittedEnd; readonly epoch: number; readonly ack: Buffer } | null = null;
  /** This thread opens the file itself: the main thread may close its own descriptor at any time. */
  private file: { readonly name: string; fd: number | null } | null = null;
  /** Consecutive appends that arrived in this turn of the event loop. */
  private readonly gathered = Buffer.allocUnsafeSlow(GATHERED_BYTES);
  private length = 0;
  private epoch = 0;
  private begin = 0 as Lsn;
  private commitLsn = 0 as Lsn;
  private failure: string | null = null;

  constructor(
    private readonly channel: number,
    fd: number,
    key: Uint8Array,
    private readonly syncUs: number | null,
  ) {
    const onread: OnReadOpts = { buffer: inbox, callback: (length) => this.receive(inbox, length) };
    const plain = (this.socket = new Socket({ fd, onread } as SocketConstructorOpts));
    plain.write(GO);
    if (key.length > 0) {
      const secureContext = createSecureContext(CHANNEL_TLS);
      const options = { isServer: true, secureContext, pskCallback: () => key };
      plain.on('error', (err) => this.socket.destroy(err));
      this.socket = new TLSSocket(plain, options as TLSSocketOptions);
      this.socket.on('data', (chunk: Buffer) => this.receive(chunk, chunk.length));
      this.socket.on('_tlsError', (err: Error) => this.socket.destroy(err));
    }
    this.socket.on('error', (err) => (this.failure ??= err.message));
    this.socket.on('end', () => this.close());
    this.socket.on('close', () => {
      this.flush();
      this.useFile(null);
      channels.delete(channel);
      report({ kind: 'closed', channel, failure: this.failure });
    });
  }

  accept(terms: PermitTerms, standing: Standing): void {
    this.useFile(terms.file);
    this.permit = { end: new PermittedEnd(terms, this), epoch: standing.epoch, ack: newChannelAck(standing) };
  }

  close(): void {
    this.socket.destroy();
  }

  writev(buffers: Buffer[], position: number): number {
    const file = this.file!;
    return writevSync((file.fd ??= openSync(file.name, 'r+')), buffers, position);
  }

  datasync(): void {
    if (this.syncUs === null) fdatasyncSync(this.file!.fd!);
    else pause(this.syncUs);
  }

  private receive(chunk: Buffer, length: number): boolean {
    try {
      this.reader.push(chunk, length);
    } catch (err) {
      this.socket.destroy(err as Error);
    }
    if (length < WHOLE_READ_BYTES) this.flush();
    else setImmediate(this.flush);
    return true;
  }

  private gather({ epoch, begin, commitLsn }: AppendHead, bytes: Buffer): void {
    const follows = epoch === this.epoch && begin === this.begin + this.length;
    if (!follows || this.length + bytes.length > GATHERED_BYTES) this.flush();
    if (this.length === 0) {
      this.epoch = epoch;
      this.begin = begin;
    }
    this.commitLsn = commitLsn;
    this.gathered.set(bytes, this.length);
    this.length += bytes.length;
  }

  private readonly flush = (): void => {
    if (this.length === 0) return;
    const { channel, permit, epoch, begin, commitLsn } = this;
    const bytes = this.gathered.subarray(0, this.length);
    this.length = 0;
    let failure: string | null = null;
    try {
      if (permit?.epoch === epoch && permit.end.append(begin, bytes, commitLsn)) {
        setChannelAck(permit.ack, permit.end.end, permit.end.appliedLsn);
        writeNow(this.socket, permit.ack);
        if (permit.end.takeWake()) report({ kind: 'written', channel });
        return;
      }
    } catch (err) {
      failure = errorMessage(err);
    }
    this.useFile(null);
    const copy = new Uint8Array(bytes);
    report({ kind: 'append', channel, epoch, begin, commitLsn, bytes: copy, failure }, copy.buffer);
  };

  /** Ends the permit, if there is one. */
  private useFile(name: string | null): void {
    const { file } = this;
    this.permit = null;
    if (file?.name === name) return;
    this.file = name === null ? null : { name, fd: null };
    if (file && file.fd !== null) closeSync(file.fd);
  }
}

/** The kernel wakes a thread about this much too late, so the end of a pause is a busy wait. */
const LATE_MS = 0.1;
const never = new Int32Array(new SharedArrayBuffer(4));

function pause(us: number): void {
  const untilMs = performance.now() + us / 1000;
  Atomics.wait(never, 0, 0, Math.max(0, us / 1000 - LATE_MS));
  while (performance.now() < untilMs);
}

const channels = new Map<number, ServedChannel>();

port.on('message', (order: Order) => {
  if (order.kind === 'serve')
    channels.set(order.channel, new ServedChannel(order.channel, order.fd, order.key, order.syncUs));
  else if (order.kind === 'grant') channels.get(order.channel)?.accept(order.terms, order.standing);
  else channels.get(order.channel)?.close();
});
