/**
 * The index of a WAL, saved beside it: the result of replaying its files up to some position. A start that
 * finds it reads only the later frames, not the whole WAL. The index is optional: if it is missing or does
 * not match the files, all of them are read.
 *
 * The file: "AURIDX1\n", CRC-32C of what follows (u32), length of the JSON (u32), the JSON, and the points of
 * all runs one after the other, as float64. Little-endian.
 */
import { unlessAbsent } from '../../base/absent-files.js';
import { crc32c } from '../native-crc32c.js';
import type { Lsn } from '../lsn.js';
import type { EpochHistory } from '../quorum/types.js';
import { Extents, type Patch, type Run } from './extents.js';
import type { LogFs } from './fs.js';

const MAGIC = Buffer.from('AURIDX1\n', 'latin1');
const HEAD = MAGIC.length + 8;
const POINT_BYTES = 8;

/** A position in a WAL's files, after the last valid frame. */
export interface Place {
  readonly sequence: number;
  readonly offset: number;
}

export interface SavedIndex {
  /** Everything before it is in the index, and on disk. */
  readonly upTo: Place;
  readonly volumeId: string;
  readonly nodeId: string;
  readonly history: EpochHistory;
  readonly extents: Extents;
}

interface Json {
  readonly upTo: Place;
  readonly volumeId: string;
  readonly nodeId: string;
  readonly history: EpochHistory;
  readonly base: Lsn;
  readonly runs: readonly (Omit<Run, 'points'> & { readonly count: number })[];
  readonly patches: readonly Patch[];
}

function encodeIndex({ extents, ...about }: SavedIndex): Buffer {
  const runs = extents.runs.map(({ points, ...run }) => ({ ...run, count: points.length }));
  const json: Json = { ...about, base: extents.start, runs, patches: extents.patches };
  const text = Buffer.from(JSON.stringify(json));
  const numbers = new Float64Array(runs.reduce((sum, { count }) => sum + count, 0));
  let at = 0;
  for (const { points } of extents.runs) {
    numbers.set(points, at);
    at += points.length;
  }
  const points = Buffer.from(numbers.buffer);
  const head = Buffer.alloc(HEAD);
  MAGIC.copy(head);
  head.writeUInt32LE(crc32c(points, crc32c(text)), MAGIC.length);
  head.writeUInt32LE(text.length, MAGIC.length + 4);
  return Buffer.concat([head, text, points]);
}

/** Returns null unless the bytes are an intact result of encodeIndex(). */
function decodeIndex(bytes: Buffer): SavedIndex | null {
  if (bytes.length < HEAD || !bytes.subarray(0, MAGIC.length).equals(MAGIC)) return null;
  if (crc32c(bytes.subarray(HEAD)) !== bytes.readUInt32LE(MAGIC.length)) return null;
  const textEnd = HEAD + bytes.readUInt32LE(MAGIC.length + 4);
  const { base, runs, patches, ...about } = JSON.parse(bytes.toString('utf8', HEAD, textEnd)) as Json;
  const extents = new Extents(base);
  let at = textEnd;
  for (const { count, ...run } of runs) {
    const points = Array.from({ length: count }, (_, i) => bytes.readDoubleLE(at + i * POINT_BYTES));
    at += count * POINT_BYTES;
    extents.runs.push({ ...run, points });
  }
  extents.patches = [...patches];
  return { ...about, extents };
}

/**
 * Saves the index of one WAL next to it. Writes are serialised, and the newest wins. A failed write only
 * makes the next start read more.
 */
export class IndexKeeper {
  private last: Promise<void> = Promise.resolve();

  /** If `file` is undefined, nothing is saved. */
  constructor(
    private readonly fs: LogFs,
    private readonly file: string | undefined,
  ) {}

  /**
   * Saves the index, unless the WAL has damage: the next start must find that again before the node votes.
   */
  save(index: SavedIndex): void {
    const { file } = this;
    if (file === undefined || index.extents.damages.length > 0) return;
    const bytes = encodeIndex(index);
    this.next(() => this.fs.replaceFile(file, bytes));
  }

  /** Removes the index: the next start reads the whole WAL. */
  forget(): void {
    this.next(() => this.remove());
  }

  /** Like forget(), but throws on failure. */
  async remove(): Promise<void> {
    if (this.file !== undefined) await unlessAbsent(this.fs.unlink(this.file), null);
  }

  /** Resolves when all requested writes are done. */
  settled(): Promise<void> {
    return this.last;
  }

  private next(step: () => Promise<void>): void {
    this.last = this.last.then(step).catch(() => undefined);
  }
}

/** Null when there is none that can be used. */
export async function readIndex(fs: LogFs, file: string): Promise<SavedIndex | null> {
  return unlessAbsent(fs.readFile(file).then(decodeIndex), null);
}
