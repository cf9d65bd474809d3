/**
 * The messages of physical replication: what a walreceiver may send, checked, and what it is answered. While WAL is
 * streamed, each CopyData has one of these, with its fields at these offsets:
 *
 *   XLogData   'w': 1 start LSN, 9 end of WAL here, 17 send time, 25 WAL bytes
 *   keepalive  'k': 1 end of WAL here, 9 time, 17 reply requested
 *   status     'r': 1 written, 9 flushed, 17 applied, 25 time, 33 reply requested
 *   feedback   'h': 1 time, 9 xmin, 13 its epoch, 17 catalog xmin, 21 its epoch
 */
import { DbError } from '../base/errors.js';
import { parseLsn, readLsnBE, writeLsnBE, type Lsn } from '../engine/lsn.js';
import {
  cstring,
  errorResponse,
  frameAt,
  int16,
  int32,
  message,
  PROTOCOL_3_0,
  type Frame,
} from './frames.js';
import { parseOpening } from './startup.js';

/** A walreceiver's messages are small. */
const MESSAGE_BYTES_MAX = 16 * 1024;
const TWO_32 = 0x1_0000_0000;
export const PG_EPOCH_MS = 946684800000;
const INT8_OID = 20;
const TEXT_OID = 25;

export type Startup = { kind: 'encryption' } | { kind: 'startup'; parameters: ReadonlyMap<string, string> };

export interface StandbyStatus {
  readonly written: Lsn;
  readonly flushed: Lsn;
  readonly applied: Lsn;
  readonly replyRequested: boolean;
}

/** Full transaction ids, epoch * 2^32 + xid; 0 = none. */
export interface HotStandbyFeedback {
  readonly xmin: number;
  readonly catalogXmin: number;
}

/** Cuts the byte stream of one connection. Throws NET_PG_PROTOCOL when it cannot be a walreceiver's. */
export class FrontendReader {
  private pending: Buffer = Buffer.alloc(0);

  push(bytes: Buffer): void {
    this.pending = this.pending.length === 0 ? bytes : Buffer.concat([this.pending, bytes]);
  }

  /** Null: needs more bytes. */
  startup(): Startup | null {
    const opening = parseOpening(this.pending);
    if (opening === null) return null;
    if (opening === 'bad' || opening.kind === 'tls') throw garbled('a message of impossible length');
    this.pending = this.pending.subarray(opening.packet.length);
    if (opening.kind === 'encryption') return { kind: 'encryption' };
    const [code, body] = [opening.packet.readInt32BE(4), opening.packet.subarray(8)];
    if (code !== PROTOCOL_3_0 || body.at(-1) !== 0) throw garbled(`a startup message with code ${code}`);
    const words = body.toString('utf8').split('\0');
    const parameters = new Map<string, string>();
    for (let i = 0; i + 1 < words.length && words[i] !== ''; i += 2) parameters.set(words[i]!, words[i + 1]!);
    return { kind: 'startup', parameters };
  }

  /** Null: needs more bytes. */
  message(): Frame | null {
    const frame = frameAt(this.pending, 0, MESSAGE_BYTES_MAX);
    if (frame === 'bad') throw garbled('a message of impossible length');
    if (frame) this.pending = this.pending.subarray(frame.end);
    return frame;
  }
}

/** A command of the replication grammar, as PostgreSQL's walreceiver writes them. */
export type ReplicationCommand =
  | { kind: 'identify' }
  | { kind: 'show'; name: string }
  | { kind: 'history'; timeline: number }
  | { kind: 'start'; begin: Lsn; timeline: number };

/** Throws NET_PG_PROTOCOL for a command that a physical standby does not need. */
export function parseCommand(body: Buffer): ReplicationCommand {
  const text = body.toString('utf8').replace(/\0$/, '').trim().replace(/;$/, '');
  if (/^IDENTIFY_SYSTEM$/i.test(text)) return { kind: 'identify' };
  const show = /^SHOW\s+"?([a-z_]{1,63})"?$/i.exec(text);
  if (show) return { kind: 'show', name: show[1]!.toLowerCase() };
  const history = /^TIMELINE_HISTORY\s+(\d{1,9})$/i.exec(text);
  if (history) return { kind: 'history', timeline: Number(history[1]) };
  const start =
    /^START_REPLICATION\s+(?:PHYSICAL\s+)?([0-9A-F]{1,8}\/[0-9A-F]{1,8})(?:\s+TIMELINE\s+(\d{1,9}))?$/i.exec(
      text,
    );
  if (start) return { kind: 'start', begin: parseLsn(start[1]!), timeline: Number(start[2] ?? 1) };
  throw garbled(`a command that is not served here: ${text.slice(0, 100)}`);
}

/**
 * The payload of a CopyData from the standby; null for kinds without a meaning here. Throws NET_PG_PROTOCOL.
 */
export function parseStandbyMessage(
  body: Buffer,
): { kind: 'status'; status: StandbyStatus } | { kind: 'feedback'; feedback: HotStandbyFeedback } | null {
  try {
    switch (body[0]) {
      case 0x72:
        return {
          kind: 'status',
          status: {
            written: readLsnBE(body, 1),
            flushed: readLsnBE(body, 9),
            applied: readLsnBE(body, 17),
            replyRequested: body.readUInt8(33) !== 0,
          },
        };
      case 0x68:
        return { kind: 'feedback', feedback: { xmin: fullXid(body, 9), catalogXmin: fullXid(body, 17) } };
      default:
        return null;
    }
  } catch (cause) {
    throw garbled(`a standby message of ${body.length} bytes`, cause);
  }
}

function fullXid(body: Buffer, at: number): number {
  const xid = body.readUInt32BE(at);
  const epoch = body.readUInt32BE(at + 4);
  if (epoch > 0x1f_ffff) throw garbled('a transaction id beyond 2^53');
  return xid === 0 ? 0 : epoch * TWO_32 + xid;
}

/** A client's 'h' message as CopyData, for a primary. */
export function encodeFeedback({ xmin, catalogXmin }: HotStandbyFeedback): Buffer {
  const out = Buffer.alloc(5 + 25);
  out[0] = 0x64; // 'd'
  out.writeInt32BE(4 + 25, 1);
  out[5] = 0x68; // 'h'
  out.writeBigInt64BE(pgTime(), 6);
  out.writeUInt32BE(xmin % TWO_32, 14);
  out.writeUInt32BE(Math.floor(xmin / TWO_32), 18);
  out.writeUInt32BE(catalogXmin % TWO_32, 22);
  out.writeUInt32BE(Math.floor(catalogXmin / TWO_32), 26);
  return out;
}

function pgTime(): bigint {
  return BigInt(Date.now() - PG_EPOCH_MS) * 1000n;
}

/** The answers that a walreceiver is given, each one whole message or a sequence of them. */
export const backend = {
  noEncryption: Buffer.from('N'),

  /** AuthenticationOk, the parameters, BackendKeyData, ReadyForQuery. */
  welcome(parameters: Readonly<Record<string, string>>): Buffer {
    return Buffer.concat([
      message('R', int32(0)),
      ...Object.entries(parameters).map(([name, value]) => message('S', cstring(name), cstring(value))),
      message('K', int32(process.pid), int32(0)),
      backend.ready(),
    ]);
  },

  ready(): Buffer {
    return message('Z', Buffer.from('I'));
  },

  complete(tag: string): Buffer {
    return message('C', cstring(tag));
  },

  /** One row of text columns. */
  row(columns: readonly { name: string; value: string | null; int8?: boolean }[], tag: string): Buffer {
    const description = columns.map(({ name, int8 }) =>
      Buffer.concat([
        cstring(name),
        int32(0),
        int16(0),
        int32(int8 ? INT8_OID : TEXT_OID),
        int16(int8 ? 8 : -1),
        int32(-1),
        int16(0),
      ]),
    );
    const values = columns.map(({ value }) => {
      if (value === null) return int32(-1);
      const bytes = Buffer.from(value, 'utf8');
      return Buffer.concat([int32(bytes.length), bytes]);
    });
    return Buffer.concat([
      message('T', int16(columns.length), ...description),
      message('D', int16(columns.length), ...values),
      backend.complete(tag),
    ]);
  },

  error(sqlstate: string, text: string): Buffer {
    return errorResponse('ERROR', sqlstate, text);
  },

  copyBoth(): Buffer {
    return message('W', Buffer.from([0]), int16(0));
  },

  copyDone(): Buffer {
    return message('c');
  },

  /** Header of one XLogData message of `bytes` WAL bytes, which follow it. */
  walHeader(begin: Lsn, end: Lsn, bytes: number): Buffer {
    const out = Buffer.allocUnsafe(5 + 25);
    out[0] = 0x64;
    out.writeInt32BE(4 + 25 + bytes, 1);
    out[5] = 0x77; // 'w'
    writeLsnBE(out, begin, 6);
    writeLsnBE(out, end, 14);
    out.writeBigInt64BE(pgTime(), 22);
    return out;
  },

  keepalive(end: Lsn, replyRequested: boolean): Buffer {
    const out = Buffer.allocUnsafe(5 + 18);
    out[0] = 0x64;
    out.writeInt32BE(4 + 18, 1);
    out[5] = 0x6b; // 'k'
    writeLsnBE(out, end, 6);
    out.writeBigInt64BE(pgTime(), 14);
    out[22] = replyRequested ? 1 : 0;
    return out;
  },
};

export function garbled(what: string, cause?: unknown): DbError {
  return new DbError('NET_PG_PROTOCOL', `the standby sent ${what}`, cause === undefined ? {} : { cause });
}
