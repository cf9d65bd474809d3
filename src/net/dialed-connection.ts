/** The client's end of a connection, which sends short frames, such as requests for pages, in one system call. */
import type { Socket } from 'node:net';
import type { WebSocket } from 'ws';
import { Connection, type KeepAlive } from './connection.js';
import { writeNow } from './write-now.js';

/** The longest payload whose length fits in the second byte of a WebSocket frame (RFC 6455, section 5.2). */
const SHORT_BYTES_MAX = 125;
const FINAL_BINARY = 0x82;
const MASKED = 0x80;
/** Two bytes and the mask, which is all zero as dial() explains. */
const HEADER_BYTES = 6;
/** A buffer for each length, made when it is first needed. */
const MESSAGES: Buffer[] = [];

export class DialedConnection extends Connection {
  private stream: Socket | undefined;

  /** `ws` must not compress: it would then queue messages, which short ones could overtake. */
  constructor(ws: WebSocket, peerName: string, keepAlive: KeepAlive) {
    super(ws, peerName, keepAlive);
    ws.once('upgrade', (response) => (this.stream = response.socket));
  }

  override sendEncoded(frame: Buffer): void {
    const { length } = frame;
    if (length > SHORT_BYTES_MAX || !this.stream || !this.isOpen) return super.sendEncoded(frame);
    const message = (MESSAGES[length] ??= Buffer.alloc(HEADER_BYTES + length));
    message[0] = FINAL_BINARY;
    message[1] = MASKED | length;
    message.set(frame, HEADER_BYTES);
    writeNow(this.stream, message);
  }
}
