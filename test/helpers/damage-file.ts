/** Changes bytes of a file in place, as a faulty disk would. */
import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';

export function overwrite(file: string, at: number, bytes: Buffer): void {
  const fd = openSync(file, 'r+');
  try {
    writeSync(fd, bytes, 0, bytes.length, at);
  } finally {
    closeSync(fd);
  }
}

/** Flips the lowest bit of a byte. */
export function flipBit(file: string, at: number): void {
  overwrite(file, at, Buffer.of(readFileSync(file).readUInt8(at) ^ 1));
}
