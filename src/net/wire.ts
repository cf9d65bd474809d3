/**
 * Declarative wire structs: fields are declared once, in wire order, and give encode, decode and the
 * TypeScript type. All integers are little-endian; there is no padding. Variable fields are a length prefix
 * (u16 or u32) and the bytes; `rest` has no prefix and must come last. Decoding is strict: a short or an
 * overlong buffer throws WIRE_SHORT or WIRE_TRAILING, a value out of its range WIRE_BAD_VALUE. Decoded byte
 * fields are views into the frame, not copies.
 */
import { DbError } from '../base/errors.js';
import { jsonWithDirectoryNames } from '../base/held-paths.js';
import {
  readForeignLsn,
  readLsn,
  writeForeignLsn,
  writeLsn,
  type ForeignLsn,
  type Lsn,
} from '../engine/lsn.js';

interface FixedField<T> {
  readonly kind: 'fixed';
  readonly size: number;
  put(buf: Buffer, at: number, value: T): void;
  get(buf: Buffer, at: number): T;
}

interface VarField<T> {
  readonly kind: 'var';
  /** Bytes of the length prefix; 0 = takes the rest of the frame. */
  readonly prefix: 0 | 2 | 4;
  toBytes(value: T): Buffer;
  fromBytes(bytes: Buffer): T;
}

export type Field<T> = FixedField<T> | VarField<T>;
export type Shape = Record<string, Field<unknown>>;
type ValueOf<F> = F extends Field<infer T> ? T : never;
export type Of<S> = { [K in keyof S]: ValueOf<S[K]> };

const fixed = <T>(size: number, put: FixedField<T>['put'], get: FixedField<T>['get']): FixedField<T> => ({
  kind: 'fixed',
  size,
  put,
  get,
});

export const u8 = fixed<number>(
  1,
  (b, at, v) => void b.writeUInt8(v, at),
  (b, at) => b.readUInt8(at),
);
export const u16 = fixed<number>(
  2,
  (b, at, v) => void b.writeUInt16LE(v, at),
  (b, at) => b.readUInt16LE(at),
);
export const u32 = fixed<number>(
  4,
  (b, at, v) => void b.writeUInt32LE(v, at),
  (b, at) => b.readUInt32LE(at),
);
/** Rejects values beyond 2^53 when they are decoded. */
export const lsn = fixed<Lsn>(8, (b, at, v) => writeLsn(b, v, at), readLsn);
/** All 64 bits. */
export const foreignLsn = fixed<ForeignLsn>(8, (b, at, v) => writeForeignLsn(b, v, at), readForeignLsn);
/** Unsigned 64 bits holding a safe integer (epochs, counters). */
export const u64 = fixed<number>(8, (b, at, v) => writeLsn(b, v, at), readLsn);
export const bool = fixed<boolean>(
  1,
  (b, at, v) => void b.writeUInt8(v ? 1 : 0, at),
  (b, at) => {
    const byte = b.readUInt8(at);
    if (byte > 1) throw new DbError('WIRE_BAD_VALUE', `a boolean is 0 or 1, not ${byte}`);
    return byte === 1;
  },
);

/** One of a few strings, encoded as its index in `values`. */
export function oneOf<T extends string>(values: readonly T[]): FixedField<T> {
  return fixed<T>(
    1,
    (b, at, v) => void b.writeUInt8(values.indexOf(v), at),
    (b, at) => {
      const value = values[b.readUInt8(at)];
      if (value === undefined)
        throw new DbError('WIRE_BAD_VALUE', `invalid index ${b.readUInt8(at)} into ${values.join(', ')}`);
      return value;
    },
  );
}

export const bytes: VarField<Buffer> = {
  kind: 'var',
  prefix: 4,
  toBytes: (v) => v,
  fromBytes: (b) => b,
};
export const rest: VarField<Buffer> = { kind: 'var', prefix: 0, toBytes: (v) => v, fromBytes: (b) => b };
export const str: VarField<string> = {
  kind: 'var',
  prefix: 2,
  toBytes: (v) => Buffer.from(v, 'utf8'),
  fromBytes: (b) => b.toString('utf8'),
};

/**
 * JSON of a type that both peers trust each other to send well-formed (the connection is authenticated by
 * then).
 */
export function json<T>(check: (value: unknown) => T = (value) => value as T): VarField<T> {
  return {
    kind: 'var',
    prefix: 4,
    toBytes: (v) => Buffer.from(jsonWithDirectoryNames(JSON.stringify(v)), 'utf8'),
    fromBytes: (b) => {
      let value: unknown;
      try {
        value = JSON.parse(b.toString('utf8'));
      } catch (cause) {
        throw new DbError('WIRE_BAD_VALUE', 'a JSON field does not parse', { cause });
      }
      return check(value);
    },
  };
}

/** A sequence of structs: u32 byte length, then the items back to back. */
export function list<S extends Shape>(item: Struct<S>): VarField<Of<S>[]> {
  return {
    kind: 'var',
    prefix: 4,
    toBytes: (items) => item.encodeAll(items),
    fromBytes: (b) => {
      const out: Of<S>[] = [];
      let at = 0;
      while (at < b.length) {
        const [value, next] = item.decodeAt(b, at);
        out.push(value);
        at = next;
      }
      return out;
    },
  };
}

export interface Struct<S extends Shape> {
  readonly name: string;
  /** Encodes after `headroom` bytes that the caller fills (the frame header). */
  encode(value: Of<S>, headroom?: number): Buffer;
  /** Encodes the values back to back, and copies the bytes of each only once. */
  encodeAll(values: readonly Of<S>[]): Buffer;
  /** Decodes the whole of `buf` from `at` on. Throws WIRE_SHORT, WIRE_TRAILING, WIRE_BAD_VALUE. */
  decode(buf: Buffer, at?: number): Of<S>;
  /** Decodes one struct and says where it ended. */
  decodeAt(buf: Buffer, at: number): [Of<S>, number];
}

export function struct<S extends Shape>(name: string, shape: S): Struct<S> {
  const slots = Object.entries(shape);
  slots.forEach(([key, field], i) => {
    if (field.kind === 'var' && field.prefix === 0 && i !== slots.length - 1)
      throw new DbError('WIRE_BAD_STRUCT', `${name}.${key}: a field without a length must come last`);
  });

  const keys = Object.keys(shape);
  const fields = Object.values(shape);
  /** Where the struct that read() has just returned ends. */
  let end = 0;

  // Indexed loops: most messages are too rare for V8 to optimise iterators away.
  function read(buf: Buffer, start: number): Of<S> {
    const out: Record<string, unknown> = {};
    let at = start;
    for (let i = 0; i < fields.length; i++) {
      const key = keys[i]!;
      const field = fields[i]!;
      const head = field.kind === 'fixed' ? field.size : field.prefix;
      need(name, key, buf, at, head);
      if (field.kind === 'fixed') {
        out[key] = field.get(buf, at);
        at += head;
        continue;
      }
      const length = head === 0 ? buf.length - at : head === 2 ? buf.readUInt16LE(at) : buf.readUInt32LE(at);
      need(name, key, buf, at + head, length);
      out[key] = field.fromBytes(buf.subarray(at + head, at + head + length));
      at += head + length;
    }
    end = at;
    return out as Of<S>;
  }

  /** Returns the size of a value, and appends the bytes of its variable fields to `parts`. */
  function measure(given: Record<string, unknown>, parts: Buffer[]): number {
    let size = 0;
    for (let i = 0; i < fields.length; i++) {
      const field = fields[i]!;
      if (field.kind === 'fixed') {
        size += field.size;
        continue;
      }
      const part = field.toBytes(given[keys[i]!]);
      if (field.prefix === 2 && part.length > 0xffff)
        throw new DbError('WIRE_BAD_VALUE', `${name}.${keys[i]}: ${part.length} bytes, at most 65535`);
      size += field.prefix + part.length;
      parts.push(part);
    }
    return size;
  }

  function write(values: readonly Record<string, unknown>[], headroom: number): Buffer {
    const parts: Buffer[] = [];
    let size = headroom;
    for (let n = 0; n < values.length; n++) size += measure(values[n]!, parts);
    const out = Buffer.allocUnsafe(size); // every byte after the headroom is written below
    for (let n = 0, at = headroom, next = 0; n < values.length; n++)
      for (let i = 0; i < fields.length; i++) {
        const field = fields[i]!;
        if (field.kind === 'fixed') {
          field.put(out, at, values[n]![keys[i]!]);
          at += field.size;
          continue;
        }
        const part = parts[next++]!;
        if (field.prefix === 2) out.writeUInt16LE(part.length, at);
        else if (field.prefix === 4) out.writeUInt32LE(part.length, at);
        at += field.prefix;
        at += part.copy(out, at);
      }
    return out;
  }

  return {
    name,
    encode: (value, headroom = 0) => write([value], headroom),
    encodeAll: (values) => write(values, 0),
    decode(buf, at = 0) {
      const value = read(buf, at);
      if (end !== buf.length)
        throw new DbError('WIRE_TRAILING', `${name}: ${buf.length - end} bytes after the end`);
      return value;
    },
    decodeAt: (buf, at) => [read(buf, at), end],
  };
}

function need(name: string, key: string, buf: Buffer, at: number, size: number): void {
  if (buf.length - at < size)
    throw new DbError(
      'WIRE_SHORT',
      `${name}.${key}: need ${size} bytes, have ${Math.max(0, buf.length - at)}`,
    );
}
