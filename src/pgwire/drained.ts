/** Waiting for a stream whose buffer is full. */
import type { Writable } from 'node:stream';

/** Also resolves when the stream closes. */
export function drained(stream: Writable): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      stream.off('drain', done).off('close', done);
      resolve();
    };
    stream.on('drain', done).on('close', done);
  });
}
