/**
 * Small writes to a socket that bypass Node.js streams, which cost more than the system call. Used on the
 * commit path.
 */
import { writeSync } from 'node:fs';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { descriptorOf } from './socket-handle.js';

/** Like socket.write(bytes), but the caller may modify `bytes` afterwards. */
export function writeNow(socket: Socket, bytes: Buffer): void {
  const fd = (socket as Partial<TLSSocket>).encrypted ? null : descriptorOf(socket);
  let written = 0;
  if (fd !== null && socket.writableLength === 0) {
    try {
      written = writeSync(fd, bytes, 0, bytes.length, null);
    } catch (err) {
      if ((err as NodeJS.ErrnoException).code !== 'EAGAIN') socket.destroy(err as Error);
    }
  }
  if (written < bytes.length && !socket.destroyed) socket.write(Buffer.from(bytes.subarray(written)));
}
