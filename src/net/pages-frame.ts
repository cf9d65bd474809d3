/**
 * Sends a Pages frame straight from the buffer in which the pages were built. ws would need the frame in one
 * buffer of its own, so the WebSocket header (RFC 6455, section 5.2) is written here. That is safe beside ws,
 * which holds nothing back as long as there is no compression: each of its messages is written whole, at once.
 */
import type { Socket } from 'node:net';
import { HEADER_BYTES, Pages, writeFrameHeader } from './messages.js';
import { writeBothNow } from './write-now.js';

/** The last fragment of a message, with binary data. */
const WHOLE_BINARY = 0x82;
/** In place of a length up to 125: the length follows as a big-endian u16, or u64. */
const LENGTH_16 = 126;
const LENGTH_64 = 127;

const SHORT_HEAD = Buffer.alloc(4 + HEADER_BYTES);
const LONG_HEAD = Buffer.alloc(10 + HEADER_BYTES);
SHORT_HEAD.set([WHOLE_BINARY, LENGTH_16]);
LONG_HEAD.set([WHOLE_BINARY, LENGTH_64]);

/**
 * `socket`: the server's end of an open WebSocket; a client would have to mask its frames. `pages`: at least
 * one. The caller may modify them afterwards.
 */
export function writePagesFrame(socket: Socket, pages: Buffer, requestId: number): void {
  const length = HEADER_BYTES + pages.length;
  const head = length <= 0xffff ? SHORT_HEAD : LONG_HEAD;
  if (head === SHORT_HEAD) head.writeUInt16BE(length, 2);
  else head.writeUInt32BE(length, 6);
  writeFrameHeader(head, head.length - HEADER_BYTES, Pages.code, requestId);
  writeBothNow(socket, head, pages);
}
