/** Standard output that goes to a file. */
import { fstatSync, writeFileSync } from 'node:fs';

/** Node.js ignores a short write to a file, so output whose last piece fills the disk would be cut off without an error. */
export function writeWholeOrFail(): void {
  if (!fstatSync(1).isFile()) return;
  process.stdout._write = (chunk: Buffer, _encoding, done): void => {
    try {
      writeFileSync(1, chunk);
    } catch (err) {
      return done(err as Error);
    }
    done();
  };
}
