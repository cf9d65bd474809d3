/**
 * Parses the server's bytes into messages as the pg package names them. Its own reader decodes all text as UTF-8, with
 * U+FFFD for invalid bytes; here every byte is kept (see text.ts).
 */
import pg from 'pg';
import { HEAD_BYTES } from '../frames.js';
import { decodeText } from '../text/text.js';
import type { Field, Message, TextRow } from './wire-types.js';

/** Messages that consist only of their type. */
const BARE: Readonly<Record<string, string>> = {
  '1': 'parseComplete',
  '2': 'bindComplete',
  '3': 'closeComplete',
  n: 'noData',
  s: 'portalSuspended',
  c: 'copyDone',
  I: 'emptyQuery',
  t: 'parameterDescription',
  v: 'negotiateProtocolVersion',
};

/** Fields of errors and notices, by the letters that they come with. */
const MESSAGE_FIELDS: Readonly<Record<string, keyof pg.DatabaseError>> = {
  S: 'severity',
  C: 'code',
  D: 'detail',
  H: 'hint',
  P: 'position',
  p: 'internalPosition',
  q: 'internalQuery',
  W: 'where',
  s: 'schema',
  t: 'table',
  c: 'column',
  d: 'dataType',
  n: 'constraint',
  F: 'file',
  L: 'line',
  R: 'routine',
};

/** Longer values are decoded faster than they are checked for ASCII. */
const SHORT_VALUE = 200;
/** More bytes at once hold a huge value, which is not worth a second copy. */
const CUT_BYTES_MAX = 256 * 1024;

export class MessageReader {
  /**
   * The server sends a DataRow or a CopyData for each row. With this, all that have arrived make one message. That is
   * not for the pg package's client, nor for a replication stream.
   */
  joinsRows = false;
  /** The current client encoding, by the server's name for it. */
  private encoding = 'UTF8';
  private pending: Buffer[] = [];
  private pendingBytes = 0;
  /** Bytes that the first message waits for. */
  private wanted = HEAD_BYTES;

  /** Accepts more bytes, and delivers the messages that they complete. Changes `chunk`. */
  push(chunk: Buffer, deliver: (message: Message) => void): void {
    this.pending.push(chunk);
    this.pendingBytes += chunk.length;
    if (this.pendingBytes < this.wanted) return;
    const bytes = this.pending.length === 1 ? chunk : Buffer.concat(this.pending);
    let at = 0;
    for (let end = endOf(bytes, at); end <= bytes.length; at = end, end = endOf(bytes, at)) {
      const type = String.fromCharCode(bytes[at]!);
      if (type !== 'D' && type !== 'd') {
        deliver(this.read(type, bytes.subarray(at + HEAD_BYTES, end)));
        continue;
      }
      while (this.joinsRows && bytes[end] === bytes[at] && endOf(bytes, end) <= bytes.length)
        end = endOf(bytes, end);
      const [run, length, { encoding }] = [bytes.subarray(at, end), end - at - 1, this];
      if (type === 'd') deliver({ name: 'copyData', length, chunk: joinBodies(run) });
      else if (this.joinsRows) deliver({ name: 'dataRows', length, rows: () => rowsOf(run, encoding) });
      else deliver({ name: 'dataRow', length, fields: rowsOf(run, encoding)[0]! });
    }
    this.wanted = endOf(bytes, at) - at;
    this.pending = at < bytes.length ? [bytes.subarray(at)] : [];
    this.pendingBytes = bytes.length - at;
  }

  private read(type: string, body: Buffer): Message {
    const length = body.length + 4;
    const bare = BARE[type];
    if (bare !== undefined) return { name: bare, length };
    const fields = new Fields(body, this.encoding);
    switch (type) {
      case 'T':
        return { name: 'rowDescription', length, fields: fields.description() };
      case 'C':
        return { name: 'commandComplete', length, text: fields.text() };
      case 'Z':
        return { name: 'readyForQuery', length, status: body.toString('latin1', 0, 1) };
      case 'G':
      case 'H':
      case 'W': {
        const name = { G: 'copyInResponse', H: 'copyOutResponse', W: 'copyBothResponse' }[type];
        return { name, length, binary: body[0] !== 0 };
      }
      case 'S':
        return this.parameter(fields.text(), fields.text(), length);
      case 'A':
        return {
          name: 'notification',
          length,
          processId: fields.int32(),
          channel: fields.text(),
          payload: fields.text(),
        };
      case 'K':
        return { name: 'backendKeyData', length, processID: fields.int32(), secretKey: fields.int32() };
      case 'E':
        return fields.message('error', length);
      case 'N':
        return fields.message('notice', length);
      case 'R':
        return authentication(fields, body, length);
      default:
        throw new Error(`the server sent a message of an unknown type "${type}"`);
    }
  }

  private parameter(parameterName: string, parameterValue: string, length: number): Message {
    if (parameterName === 'client_encoding') this.encoding = parameterValue;
    return { name: 'parameterStatus', length, parameterName, parameterValue };
  }
}

/** The end of the message at `at`, or of its head while that is incomplete. */
function endOf(bytes: Buffer, at: number): number {
  if (bytes.length - at < HEAD_BYTES) return at + HEAD_BYTES;
  const length = bytes.readUInt32BE(at + 1);
  if (length < HEAD_BYTES - 1) throw new Error(`the server sent a message of length ${length}`);
  return at + 1 + length;
}

/** Moves the bodies of these messages together, in place. */
function joinBodies(messages: Buffer): Buffer {
  let length = endOf(messages, 0);
  for (let at = length; at < messages.length;) {
    const end = endOf(messages, at);
    messages.copyWithin(length, at + HEAD_BYTES, end);
    length += end - at - HEAD_BYTES;
    at = end;
  }
  return messages.subarray(HEAD_BYTES, length);
}

/** Decodes DataRow messages. */
function rowsOf(messages: Buffer, encoding: string): TextRow[] {
  const rows: TextRow[] = [];
  // To cut a value out of this costs a fraction of decoding it.
  const latin1 = messages.length <= CUT_BYTES_MAX ? messages.toString('latin1') : null;
  for (let start = 0; start < messages.length; start = endOf(messages, start)) {
    const values: TextRow = new Array<string | null>(messages.readInt16BE(start + HEAD_BYTES));
    for (let i = 0, at = start + HEAD_BYTES + 2; i < values.length; i++) {
      const length = messages.readInt32BE(at);
      const from = at + 4;
      at = from + Math.max(length, 0);
      if (length < 0) values[i] = null;
      else if (latin1 !== null && isShortAscii(messages, from, at)) values[i] = latin1.slice(from, at);
      else values[i] = decodeValue(messages, from, at, encoding);
    }
    rows.push(values);
  }
  return rows;
}

function isShortAscii(bytes: Buffer, from: number, to: number): boolean {
  if (to - from > SHORT_VALUE) return false;
  let bits = 0;
  for (let at = from; at < to; at++) bits |= bytes[at]!;
  return bits < 0x80;
}

/** Most values are plain; the slow path is needed only when the fast one meets a doubtful byte. */
function decodeValue(bytes: Buffer, from: number, to: number, encoding: string): string {
  if (encoding === 'UTF8') {
    const text = bytes.toString('utf8', from, to);
    if (!text.includes('\ufffd')) return text;
  }
  return decodeText(bytes.subarray(from, to), encoding);
}

/** Reads a message's body from front to back. */
class Fields {
  private at = 0;

  constructor(
    private readonly body: Buffer,
    private readonly encoding: string,
  ) {}

  int16(): number {
    return this.body.readInt16BE((this.at += 2) - 2);
  }

  int32(): number {
    return this.body.readInt32BE((this.at += 4) - 4);
  }

  /** A text that ends in a zero byte. */
  text(): string {
    const end = this.body.indexOf(0, this.at);
    const text = decodeText(this.body.subarray(this.at, end), this.encoding);
    this.at = end + 1;
    return text;
  }

  description(): Field[] {
    const fields = new Array<Field>(this.int16());
    for (let i = 0; i < fields.length; i++) {
      const name = this.text();
      this.at += 6; // table and column that it comes from
      const dataTypeID = this.int32() >>> 0;
      this.at += 2; // size
      const dataTypeModifier = this.int32();
      this.at += 2; // format
      fields[i] = { name, dataTypeID, dataTypeModifier };
    }
    return fields;
  }

  message(name: 'error' | 'notice', length: number): Message {
    const found: Record<string, string> = {};
    while (this.body[this.at] !== 0) {
      const letter = String.fromCharCode(this.body[this.at++]!);
      found[letter] = this.text();
    }
    const message = new pg.DatabaseError(found['M'] ?? '', length, name);
    for (const [letter, field] of Object.entries(MESSAGE_FIELDS))
      if (found[letter] !== undefined) Object.assign(message, { [field]: found[letter] });
    return message as Message;
  }
}

function authentication(fields: Fields, body: Buffer, length: number): Message {
  const rest = body.subarray(4);
  switch (fields.int32()) {
    case 0:
      return { name: 'authenticationOk', length };
    case 3:
      return { name: 'authenticationCleartextPassword', length };
    case 5:
      return { name: 'authenticationMD5Password', length, salt: rest };
    case 10:
      return {
        name: 'authenticationSASL',
        length,
        mechanisms: rest.toString('latin1').split('\0').filter(Boolean),
      };
    case 11:
      return { name: 'authenticationSASLContinue', length, data: rest.toString('latin1') };
    case 12:
      return { name: 'authenticationSASLFinal', length, data: rest.toString('latin1') };
    default:
      throw new Error('the server asks for a kind of authentication that is not known here');
  }
}
