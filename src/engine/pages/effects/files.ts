/**
 * Effects of LogicalMessage records, and the volume's files that travel in them: settings and statistics that
 * PostgreSQL does not log, under the prefix `aurora.file`. Any SQL user may write such a record with
 * pg_logical_emit_message(), so the payload carries an authentication code made with the volume's secret:
 *   one line of JSON { "name", "mac" }, "\n", content; mac = hex HMAC-SHA256(secret, name + "\0" + content)
 * The line may also have "ms", the time of the change (record-times.ts).
 */
import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  hkdfSync,
  randomBytes,
  timingSafeEqual,
} from 'node:crypto';
import { RecordReader, unknownRecord } from '../../control/record-reader.js';
import { DbError } from '../../../base/errors.js';
import type { WalRecord } from '../../wal/types.js';
import { BLOCKS_MESSAGE_PREFIX, openBlocksMessage } from './blocks.js';
import { NO_EFFECTS, type Effect, type EffectContext } from './types.js';

export const FILE_MESSAGE_PREFIX = 'aurora.file';
const NEWLINE = 0x0a;

/** The payload of an `aurora.file` message. `name` is relative to the data directory. */
export function encodeFileMessage(secret: Buffer, name: string, content: Buffer, ms?: number): Buffer {
  const header = JSON.stringify({ name, mac: fileMac(secret, name, content).toString('hex'), ms });
  return Buffer.concat([Buffer.from(`${header}\n`), content]);
}

/** Returns the payload's effects, or the reason why it is rejected. */
function openFileMessage(payload: Buffer, secret: Buffer): Effect[] | string {
  const headerEnd = payload.indexOf(NEWLINE);
  if (headerEnd < 0) return 'no header';
  const header = parseHeader(payload.toString('utf8', 0, headerEnd));
  if (header === null) return 'bad header';
  const content = Buffer.from(payload.subarray(headerEnd + 1));
  const expected = fileMac(secret, header.name, content);
  const given = Buffer.from(header.mac, 'hex');
  if (given.length !== expected.length || !timingSafeEqual(given, expected))
    return 'wrong authentication code';
  if (!isPlainPath(header.name))
    return `not a path inside the data directory: ${JSON.stringify(header.name)}`;
  return [{ kind: 'file', name: header.name, content }];
}

function parseHeader(text: string): { name: string; mac: string; ms: unknown } | null {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    return null;
  }
  if (typeof parsed !== 'object' || parsed === null) return null;
  const { name, mac, ms } = parsed as Record<string, unknown>;
  return typeof name === 'string' && typeof mac === 'string' ? { name, mac, ms } : null;
}

function isPlainPath(name: string): boolean {
  return name !== '' && name.split('/').every((part) => /^[\w.-]+$/.test(part) && !/^\.+$/.test(part));
}

function fileMac(secret: Buffer, name: string, content: Buffer): Buffer {
  return createHmac('sha256', secret).update(`${name}\0`).update(content).digest();
}

/** The opcode of a LogicalMessage record (replication/message.h, 18). */
const MESSAGE = 0x00;
/** The prefixes that computes use, each with the function that opens its payload. */
const OPEN: readonly (readonly [
  prefix: Buffer,
  (payload: Buffer, secret: Buffer) => readonly Effect[] | string,
])[] = [
  [prefixBytes(FILE_MESSAGE_PREFIX), openFileMessage],
  [prefixBytes(BLOCKS_MESSAGE_PREFIX), openBlocksMessage],
];

export function logicalMessageEffects(rec: WalRecord, ctx: EffectContext): readonly Effect[] {
  if ((rec.info & 0xf0) !== MESSAGE) throw unknownRecord(rec, 'LogicalMessage');
  const r = new RecordReader(rec, 'MESSAGE');
  r.skip(8); // database, transactional
  const prefixSize = r.u64();
  const messageSize = r.u64();
  const prefix = r.bytes(prefixSize);
  const payload = r.bytes(messageSize);
  r.end();
  const open = OPEN.find(([known]) => known.equals(prefix))?.[1];
  if (!open) return NO_EFFECTS;
  const effects = ctx.secret ? open(payload, ctx.secret) : 'the secret of the volume is not known here';
  if (typeof effects !== 'string') return effects;
  ctx.onRejectedFile?.(rec, effects);
  return NO_EFFECTS;
}

const FILE_PREFIX = prefixBytes(FILE_MESSAGE_PREFIX);
const PREFIX_AT = 24;
const HEADER_LINE_MAX = 4096;

/**
 * The time in the LogicalMessage record of a file, in microseconds since 1970, or null. It is not authenticated, since
 * backups may lack the secret. A forged time can neither add a commit to a state nor remove one.
 */
export function fileTimeOf(rec: WalRecord): number | null {
  const ms = fileHeaderOf(rec)?.ms;
  return typeof ms === 'number' && ms > 0 && Number.isSafeInteger(ms * 1000) ? ms * 1000 : null;
}

/** The header in a LogicalMessage record, without authentication; null unless the record carries a file. */
export function fileHeaderOf({ mainData }: WalRecord): { name: string; ms: unknown } | null {
  const payloadAt = PREFIX_AT + FILE_PREFIX.length;
  if (!mainData.subarray(PREFIX_AT, payloadAt).equals(FILE_PREFIX)) return null;
  const [line] = mainData.toString('utf8', payloadAt, payloadAt + HEADER_LINE_MAX).split('\n', 1);
  return parseHeader(line!);
}

function prefixBytes(prefix: string): Buffer {
  return Buffer.from(`${prefix}\0`);
}

// Sealed files: files of the volume that only its computes may read, such as private keys. They are encrypted
// with a key derived from the volume's secret, so that neither WAL nor pages reveal them.
//   01, 12 bytes of nonce, 16 bytes of tag, AES-256-GCM(content); the file's name is authenticated with it

const CIPHER = 'aes-256-gcm';
const VERSION = 1;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const HEADER_BYTES = 1 + NONCE_BYTES + TAG_BYTES;

export function sealContent(secret: Buffer, name: string, content: Buffer): Buffer {
  const nonce = randomBytes(NONCE_BYTES);
  const cipher = createCipheriv(CIPHER, keyOf(secret), nonce).setAAD(Buffer.from(name));
  const sealed = Buffer.concat([cipher.update(content), cipher.final()]);
  return Buffer.concat([Buffer.from([VERSION]), nonce, cipher.getAuthTag(), sealed]);
}

/** Throws VOLUME_SEALED when it was sealed with another secret, or by a later release. */
export function openSealed(secret: Buffer, name: string, sealed: Buffer): Buffer {
  if (sealed.length < HEADER_BYTES || sealed[0] !== VERSION)
    throw new DbError('VOLUME_SEALED', `"${name}" in the volume has a form that this release does not know`);
  const nonce = sealed.subarray(1, 1 + NONCE_BYTES);
  const decipher = createDecipheriv(CIPHER, keyOf(secret), nonce)
    .setAAD(Buffer.from(name))
    .setAuthTag(sealed.subarray(1 + NONCE_BYTES, HEADER_BYTES));
  try {
    return Buffer.concat([decipher.update(sealed.subarray(HEADER_BYTES)), decipher.final()]);
  } catch (cause) {
    throw new DbError('VOLUME_SEALED', `"${name}" in the volume was sealed with another secret`, { cause });
  }
}

function keyOf(secret: Buffer): Buffer {
  return Buffer.from(hkdfSync('sha256', secret, Buffer.alloc(0), 'aurora.file sealed', 32));
}
