/**
 * The page agent's end of a connection from the page-in library: the wire format of PROTOCOL.md, and one request
 * at a time. It bypasses Node.js streams where it can, because they cost more than the system calls.
 */
import { writevSync } from 'node:fs';
import type { Socket } from 'node:net';
import { DbError } from '../../base/errors.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { descriptorOf, readingInto } from '../../net/socket-handle.js';

export const OP = {
  fetch: 1,
  hint: 2,
  putFile: 3,
  directory: 4,
  copied: 5,
  slot: 6,
  segment: 7,
  group: 8,
  missed: 9,
  check: 10,
  dropped: 11,
  fetchAt: 12,
  damaged: 13,
  borrowed: 14,
} as const;
const WITH_CONTENT: ReadonlySet<number> = new Set([
  OP.putFile,
  OP.slot,
  OP.check,
  OP.fetchAt,
  OP.damaged,
  OP.borrowed,
]);
export const STATUS = { ok: 0, retry: 1, failed: 2, readOnly: 3, gone: 4, named: 5 } as const;

const REQUEST_MAGIC = 0x4950414f;
const REPLY_MAGIC = 0x5250414f;
const VERSION = 1;
const HEADER_BYTES = 16;
/** Added to the op of a request for a traced read, whose id follows the name. */
const TRACED = 0x80;
const ID_BYTES = 4;
const NAME_BYTES_MAX = 255;
const CONTENT_BYTES_MAX = 16 * 1024 * 1024;
/** Requests of one connection that wait for their turn; the library has one at a time, and hints. */
const PENDING_MAX = 64;
/** Answers that a reader has not taken yet; its next request waits until it has. */
const UNSENT_BYTES_MAX = 4 * 1024 * 1024;
/** All connections read into this buffer, and copy what they keep. */
const SCRATCH = Buffer.allocUnsafeSlow(64 * 1024);
const NO_BYTES = Buffer.alloc(0);

export interface Request {
  readonly op: number;
  readonly name: string;
  readonly first: number;
  readonly count: number;
  readonly content: Buffer;
  /** The id of the traced read that it belongs to; 0: none. */
  readonly traceId: number;
  /** The number of its connection. Each process has its own. */
  readonly process: number;
}

export interface AgentHandlers {
  /** Must lead to one call of reply(). */
  onRequest(request: Request, connection: AgentConnection): void;
  /** A request that has no reply, and does not wait for its turn. */
  onHint(request: Request): void;
  /** The peer sent something other than a request, and is disconnected. */
  onInvalid(err: DbError): void;
  onClose(connection: AgentConnection): void;
}

export class AgentConnection {
  private static count = 0;
  private readonly process = ++AgentConnection.count;
  private readonly socket: Socket;
  /** The beginning of a request. */
  private carried: Buffer = NO_BYTES;
  /** The first one is being answered. */
  private readonly pending: Request[] = [];
  private isPaused = false;
  /** The socket's stream may hold bytes, which later ones must not overtake. */
  private isQueuing = false;

  /** `accepted` comes from a server with `pauseOnConnect`. */
  constructor(
    accepted: Socket,
    private readonly handlers: AgentHandlers,
  ) {
    this.socket = readingInto(accepted, SCRATCH, (length) => this.receive(length));
    this.socket.on('close', () => handlers.onClose(this));
    this.socket.on('error', () => this.destroy()); // the process at the other end is gone
  }

  /** Requests under way are not answered. */
  destroy(): void {
    this.socket.destroy();
  }

  /** Answers the current request. `parts` must not be modified afterwards. */
  reply(status: number, flags: number, parts: readonly Buffer[]): void {
    const { socket } = this;
    const header = Buffer.allocUnsafe(HEADER_BYTES);
    const message: Buffer[] = [header];
    let size = 0;
    for (let i = 0; i < parts.length; i++) {
      message.push(parts[i]!);
      size += parts[i]!.length;
    }
    header.writeUInt32LE(REPLY_MAGIC, 0);
    header.writeUInt32LE(VERSION | (status << 8) | (flags << 16), 4);
    header.writeUInt32LE(status === STATUS.ok ? Math.floor(size / BLCKSZ) : 0, 8);
    header.writeUInt32LE(size, 12);
    const written = this.writeNow(message);
    if (written < HEADER_BYTES + size) this.writeLater(message, written);
    if (this.isQueuing && socket.writableLength > UNSENT_BYTES_MAX) socket.once('drain', () => this.next());
    else this.next();
  }

  /** Returns the number of bytes that the kernel took. */
  private writeNow(message: Buffer[]): number {
    const fd = descriptorOf(this.socket);
    if (this.isQueuing) this.isQueuing = this.socket.writableLength > 0;
    try {
      if (fd !== null && !this.isQueuing) return writevSync(fd, message);
    } catch (err) {
      if ((err as NodeJS.ErrnoException).code !== 'EAGAIN') this.destroy();
    }
    return 0;
  }

  private writeLater(message: Buffer[], written: number): void {
    const { socket } = this;
    if (!socket.writable) return;
    this.isQueuing = true;
    socket.cork();
    for (const part of message) {
      if (written < part.length) socket.write(part.subarray(written));
      written = Math.max(0, written - part.length);
    }
    socket.uncork();
  }

  private next(): void {
    const { pending } = this;
    pending.shift();
    if (this.isPaused && pending.length < PENDING_MAX) {
      this.isPaused = false;
      this.socket.resume();
    }
    if (pending.length > 0) queueMicrotask(() => this.handlers.onRequest(pending[0]!, this));
  }

  private receive(length: number): void {
    const { carried, pending, handlers } = this;
    const bytes = carried.length === 0 ? SCRATCH : Buffer.concat([carried, SCRATCH.subarray(0, length)]);
    const end = carried.length + length;
    let at = 0;
    while (end - at >= HEADER_BYTES) {
      const op = bytes[at + 5]! & ~TRACED;
      const idBytes = bytes[at + 5] === op ? 0 : ID_BYTES;
      const nameBytes = bytes.readUInt16LE(at + 6);
      const count = bytes.readUInt32LE(at + 12);
      const contentBytes = WITH_CONTENT.has(op) ? count : 0;
      if (
        bytes.readUInt32LE(at) !== REQUEST_MAGIC ||
        bytes[at + 4] !== VERSION ||
        op < OP.fetch ||
        op > OP.borrowed ||
        nameBytes > NAME_BYTES_MAX ||
        contentBytes > CONTENT_BYTES_MAX
      ) {
        handlers.onInvalid(new DbError('COMPUTE_AGENT_REQUEST', 'page agent: not a request'));
        return this.destroy();
      }
      const nameEnd = at + HEADER_BYTES + nameBytes;
      const contentAt = nameEnd + idBytes;
      if (end < contentAt + contentBytes) break;
      const request: Request = {
        op,
        name: bytes.toString('latin1', at + HEADER_BYTES, nameEnd),
        first: bytes.readUInt32LE(at + 8),
        count,
        content: kept(bytes, contentAt, contentAt + contentBytes),
        traceId: idBytes === 0 ? 0 : bytes.readUInt32LE(nameEnd),
        process: this.process,
      };
      at = contentAt + contentBytes;
      if (op === OP.hint) handlers.onHint(request);
      else if (pending.push(request) === 1) handlers.onRequest(request, this);
    }
    this.carried = kept(bytes, at, end);
    if (pending.length < PENDING_MAX) return;
    this.isPaused = true;
    this.socket.pause();
  }
}

/** A part of `bytes` that outlasts the next read. */
function kept(bytes: Buffer, from: number, to: number): Buffer {
  if (from === to) return NO_BYTES;
  return bytes === SCRATCH ? Buffer.from(bytes.subarray(from, to)) : bytes.subarray(from, to);
}
