/** The compression of objects: gzip, in other threads. */
import { promisify } from 'node:util';
import { constants, gunzip, gzip } from 'node:zlib';

/** The fastest gzip level: a storage node's processor time is scarce. */
const LEVEL = 1;
/** Upper bound for an unpacked object. The largest are the rows of a large database. */
const UNPACKED_BYTES_MAX = 1024 * 1024 * 1024;
/** After each chunk of output, the thread waits for the event loop, which may be busy. So chunks are large. */
const CHUNK_BYTES_MAX = 2 * 1024 * 1024;
/** A gzip file ends with the length of its content. */
const LENGTH_BYTES = 4;

const chunkFor = (bytes: number): number => Math.min(bytes + constants.Z_DEFAULT_CHUNK, CHUNK_BYTES_MAX);

export function compress(bytes: Buffer): Promise<Buffer> {
  return promisify(gzip)(bytes, { level: LEVEL, chunkSize: chunkFor(bytes.length) });
}

/** Throws the errors of zlib. */
export function unpack(packed: Buffer): Promise<Buffer> {
  const length = packed.length < LENGTH_BYTES ? 0 : packed.readUInt32LE(packed.length - LENGTH_BYTES);
  return promisify(gunzip)(packed, { maxOutputLength: UNPACKED_BYTES_MAX, chunkSize: chunkFor(length) });
}
