/**
 * Lists of hundreds of thousands of structs, encoded and decoded without blocking the event loop. The bytes
 * are those of a struct whose only field is a list() (wire.ts).
 */
import { setImmediate as turn } from 'node:timers/promises';
import { bytes, struct, type Of, type Shape, type Struct } from './wire.js';

/** About a millisecond. */
const ITEMS_PER_TURN = 1024;
const LENGTH_BYTES = 4;
const whole = struct('List', { items: bytes });

export async function encodeLongList<S extends Shape>(
  item: Struct<S>,
  items: readonly Of<S>[],
): Promise<Buffer> {
  const parts: Buffer[] = [];
  let length = 0;
  for (let from = 0; from < items.length; from += ITEMS_PER_TURN) {
    const part = Buffer.concat(items.slice(from, from + ITEMS_PER_TURN).map((value) => item.encode(value)));
    parts.push(part);
    length += part.length;
    await turn();
  }
  const out = Buffer.allocUnsafe(LENGTH_BYTES + length);
  let at = out.writeUInt32LE(length);
  for (const part of parts) {
    at += part.copy(out, at);
    await turn();
  }
  return out;
}

/** Buffers in the result are views into `buf`. Throws WIRE_*. */
export async function decodeLongList<S extends Shape>(item: Struct<S>, buf: Buffer): Promise<Of<S>[]> {
  const encoded = whole.decode(buf).items;
  const items: Of<S>[] = [];
  for (let at = 0; at < encoded.length;) {
    const [value, next] = item.decodeAt(encoded, at);
    at = next;
    if (items.push(value) % ITEMS_PER_TURN === 0) await turn();
  }
  return items;
}
