/**
 * Writes to a socket that bypass Node.js streams, which cost more than the system call, and keep the caller's
 * buffer until they are done. Used on the commit path, and for pages.
 */
import { writeSync, writevSync } from 'node:fs';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { descriptorOf } from './socket-handle.js';

/** Like socket.write(bytes), but the caller may modify `bytes` afterwards. */
export function writeNow(socket: Socket, bytes: Buffer): void {
  const fd = idleDescriptor(socket);
  let written = 0;
  try {
    if (fd !== null) written = writeSync(fd, bytes, 0, bytes.length, null);
  } catch (err) {
    failed(socket, err);
  }
  if (written < bytes.length && !socket.destroyed) socket.write(Buffer.from(bytes.subarray(written)));
}

/** Like writeNow() of `head` followed by `body`, in one system call. Copies only what the kernel does not take. */
export function writeBothNow(socket: Socket, head: Buffer, body: Buffer): void {
  const fd = idleDescriptor(socket);
  let written = 0;
  try {
    if (fd !== null) written = writevSync(fd, [head, body]);
  } catch (err) {
    failed(socket, err);
  }
  if (written === head.length + body.length || socket.destroyed) return;
  socket.write(Buffer.concat([head.subarray(written), body.subarray(Math.max(0, written - head.length))]));
}

/** Null if bytes must go through the stream: to be encrypted, or to follow those that wait there. */
function idleDescriptor(socket: Socket): number | null {
  return (socket as Partial<TLSSocket>).encrypted || socket.writableLength > 0 ? null : descriptorOf(socket);
}

function failed(socket: Socket, err: unknown): void {
  if ((err as NodeJS.ErrnoException).code !== 'EAGAIN') socket.destroy(err as Error);
}
