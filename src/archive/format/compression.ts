/** The compression of objects: gzip, in other threads. */
import { promisify } from 'node:util';
import { constants, gunzip, gzip, type ZlibOptions } from 'node:zlib';

/** The fastest gzip level: a storage node's processor time is scarce. */
const USUAL: ZlibOptions = { level: 1 };
/**
 * Where it finds few repeated strings, as among hashes and compressed values, gzip is slowest and saves least. So a large
 * object gets the first of these ways that the usual one does not beat by an eighth on a sample. Any gunzip reads them.
 */
const CHEAPER: readonly ZlibOptions[] = [{ level: 0 }, { level: 1, strategy: constants.Z_RLE }];
const SAVING_MIN = 1 / 8;
const SAMPLED_BYTES_MIN = 1024 * 1024;
const SLICES = 8;
/** Two pages, so that what one repeats of the other is noticed. */
const SLICE_BYTES = 16 * 1024;
/** Upper bound for an unpacked object. The largest are the rows of a large database. */
const UNPACKED_BYTES_MAX = 1024 * 1024 * 1024;
/** After each chunk of output, the thread waits for the event loop, which may be busy. So chunks are large. */
const CHUNK_BYTES_MAX = 5 * 1024 * 1024;
/** A gzip file ends with the length of its content. */
const LENGTH_BYTES = 4;

const chunkFor = (bytes: number): number => Math.min(bytes + constants.Z_DEFAULT_CHUNK, CHUNK_BYTES_MAX);

export async function compress(bytes: Buffer): Promise<Buffer> {
  return gzipped(bytes, bytes.length < SAMPLED_BYTES_MIN ? USUAL : await wayFor(bytes));
}

async function wayFor(bytes: Buffer): Promise<ZlibOptions> {
  const stride = Math.floor(bytes.length / SLICES);
  const sample = Buffer.concat(
    Array.from({ length: SLICES }, (_, i) => bytes.subarray(i * stride, i * stride + SLICE_BYTES)),
  );
  const usual = await gzipped(sample, USUAL);
  for (const way of CHEAPER)
    if (usual.length > (1 - SAVING_MIN) * (await gzipped(sample, way)).length) return way;
  return USUAL;
}

function gzipped(bytes: Buffer, way: ZlibOptions): Promise<Buffer> {
  return promisify(gzip)(bytes, { ...way, chunkSize: chunkFor(bytes.length) });
}

/** Throws the errors of zlib. */
export function unpack(packed: Buffer): Promise<Buffer> {
  const length = packed.length < LENGTH_BYTES ? 0 : packed.readUInt32LE(packed.length - LENGTH_BYTES);
  return promisify(gunzip)(packed, { maxOutputLength: UNPACKED_BYTES_MAX, chunkSize: chunkFor(length) });
}
