/** The compression of objects, in other threads. names.ts says which objects get which. */
import { promisify } from 'node:util';
import { constants, gunzip, gzip, zstdCompress, zstdDecompress } from 'node:zlib';

export interface Compression {
  /** Follows the names of its objects. */
  readonly suffix: string;
  compress(bytes: Buffer): Promise<Buffer>;
  /** Throws if the bytes are damaged. */
  unpack(packed: Buffer): Promise<Buffer>;
}

/** The fastest of the usual levels: a storage node's processor time is scarce. */
const LEVEL = 1;
/** Upper bound for an unpacked object. The largest are the rows of a large database. */
const UNPACKED_BYTES_MAX = 1024 * 1024 * 1024;
/** After each chunk of output, the thread waits for the event loop, which may be busy. So chunks are large. */
const CHUNK_BYTES_MAX = 5 * 1024 * 1024;
/** A chunk that is much larger than the output only brings the next full garbage collection nearer. */
const USUAL_RATIO = 4;
/** A gzip file ends with the length of its content. */
const LENGTH_BYTES = 4;
/** A zstd frame begins with a magic number, and this byte of flags. */
const FLAGS_AT = 4;
const SINGLE_SEGMENT = 0x20;

const chunkFor = (bytes: number): number => Math.min(bytes + constants.Z_DEFAULT_CHUNK, CHUNK_BYTES_MAX);

export const ZSTD: Compression = {
  suffix: '.zst',
  compress: (bytes) =>
    promisify(zstdCompress)(bytes, {
      // No manifest has the checksum of a WAL object.
      params: { [constants.ZSTD_c_compressionLevel]: LEVEL, [constants.ZSTD_c_checksumFlag]: 1 },
      pledgedSrcSize: bytes.length,
      chunkSize: chunkFor(Math.ceil(bytes.length / USUAL_RATIO)),
    }),
  async unpack(packed) {
    const length = contentLength(packed);
    if (length === null || length > UNPACKED_BYTES_MAX)
      throw new Error(`its header does not give a length of at most ${UNPACKED_BYTES_MAX} bytes`);
    const options = { maxOutputLength: Math.max(length, 1), chunkSize: chunkFor(length) };
    const bytes = await promisify(zstdDecompress)(packed, options);
    // Not every release of Node.js reports a frame that is cut off.
    if (bytes.length !== length)
      throw new Error('its content does not have the length that its header gives');
    return bytes;
  },
};

export const GZIP: Compression = {
  suffix: '.gz',
  compress: (bytes) => promisify(gzip)(bytes, { level: LEVEL, chunkSize: chunkFor(bytes.length) }),
  unpack(packed) {
    const length = packed.length < LENGTH_BYTES ? 0 : packed.readUInt32LE(packed.length - LENGTH_BYTES);
    return promisify(gunzip)(packed, { maxOutputLength: UNPACKED_BYTES_MAX, chunkSize: chunkFor(length) });
  },
};

/** Reads the length of a zstd frame's content from its header (RFC 8878). Null if it has none, or one beyond 4 GB. */
function contentLength(frame: Buffer): number | null {
  const flags = frame[FLAGS_AT] ?? 0;
  const isSingleSegment = (flags & SINGLE_SEGMENT) !== 0;
  const at = FLAGS_AT + (isSingleSegment ? 1 : 2);
  const width = [isSingleSegment ? 1 : 0, 2, 4][flags >> 6];
  if (!width || frame.length < at + width) return null;
  return frame.readUIntLE(at, width) + (width === 2 ? 256 : 0);
}
