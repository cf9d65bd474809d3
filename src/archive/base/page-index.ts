/**
 * The objects of a base backup: its page index, its packs of pages and its manifest.
 *
 * The index says where each page is. Pages of one relation fork or SLRU are listed in chunks of 65536, chunks
 * are grouped into objects of a few megabytes, and a chunk is found by its name. An entry, little-endian:
 *
 *   0  u32  block
 *   4  u64  version LSN of the page
 *  12  u32  pack, by its position in the base backup's list
 *  16  u32  position in the pack
 */
import { setImmediate as turn } from 'node:timers/promises';
import type { ControlState } from '../../engine/control/state.js';
import { DbError } from '../../base/errors.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { lsn, readLsn, writeLsn, type Lsn } from '../../engine/lsn.js';
import type { BaseImage } from '../../engine/pages/upkeep/base.js';
import type { RebuildStep } from '../../engine/pages/upkeep/rebuild.js';
import { decodeLongList, encodeLongList } from '../../net/long-list.js';
import { bytes, list, lsn as lsnField, str, struct, u32 } from '../../net/wire.js';
import { BACKUP_FORMAT, decodeBaseManifest } from '../../migrations/backups.js';
import { baseLsn, BASES, compressionOf, PACKS } from '../format/names.js';
import type { VolumeStore, Written } from '../format/volume.js';
import { awaitedLater, REQUESTS_AT_ONCE } from '../stores/ahead.js';

export const CHUNK_PAGES = 65_536;
const ENTRY = 20;
/** An index object is closed at this size. */
const OBJECT_BYTES = 4 * 1024 * 1024;
/** Objects kept in memory. */
const KEPT = 4;
/** Of those, the ones that a reader of the whole index fetches before it needs them. */
const OBJECTS_AHEAD = 2;
/** Yield to the event loop after this many entries or chunks. */
const MANY = 4096;

const chunk = struct('IndexChunk', { name: str, entries: bytes });

export interface PageEntry {
  readonly blkno: number;
  readonly version: Lsn;
  readonly pack: number;
  readonly place: number;
}

/** Names sort in the order in which the chunks are written. */
export function chunkName(part: RebuildStep, blkno: number): string {
  const hex = (value: number): string => value.toString(16).padStart(8, '0');
  const first = hex(Math.floor(blkno / CHUNK_PAGES));
  if (part.kind === 'slru') return `a${part.slru}/${first}`;
  const { spcOid, dbOid, relNumber, fork } = part.rel;
  return `b${[spcOid, dbOid, relNumber, fork].map(hex).join('/')}/${first}`;
}

export class IndexWriter {
  readonly objects: (Written & { first: string })[] = [];
  private waiting: { name: string; entries: Buffer }[] = [];
  private waitingBytes = 0;

  constructor(
    private readonly store: VolumeStore,
    private readonly directory: string,
  ) {}

  async add(name: string, entries: readonly PageEntry[]): Promise<void> {
    const encoded = Buffer.allocUnsafe(ENTRY * entries.length);
    entries.forEach(({ blkno, version, pack, place }, i) => {
      encoded.writeUInt32LE(blkno, ENTRY * i);
      writeLsn(encoded, version, ENTRY * i + 4);
      encoded.writeUInt32LE(pack, ENTRY * i + 12);
      encoded.writeUInt32LE(place, ENTRY * i + 16);
    });
    const last = this.waiting.at(-1);
    // An SLRU may have several ranges within a chunk.
    if (last?.name === name) last.entries = Buffer.concat([last.entries, encoded]);
    else {
      if (this.waitingBytes >= OBJECT_BYTES) await this.flush();
      this.waiting.push({ name, entries: encoded });
    }
    this.waitingBytes += encoded.length + name.length;
  }

  async flush(): Promise<void> {
    const [first] = this.waiting;
    if (!first) return;
    const body = await encodeLongList(chunk, this.waiting);
    this.waiting = [];
    this.waitingBytes = 0;
    const written = await this.store.write(`${this.directory}/index-${this.objects.length}`, body);
    this.objects.push({ ...written, first: first.name });
  }
}

/** Calls may overlap: they share the request for an object. */
export class IndexReader {
  private readonly kept = new Map<number, Promise<Map<string, Buffer>>>();

  /** `isInOrder`: all chunks will be read, in their order, so the next objects are fetched ahead. */
  constructor(
    private readonly store: VolumeStore,
    private readonly objects: BaseManifest['index'],
    private readonly isInOrder = false,
  ) {
    if (isInOrder && objects.length > 0) void awaitedLater(this.object(0));
  }

  /** Empty when no page of the chunk was ever written. */
  async chunk(name: string): Promise<PageEntries> {
    let at = -1;
    while (at + 1 < this.objects.length && this.objects[at + 1]!.first <= name) at++;
    const found = at < 0 ? undefined : (await this.object(at)).get(name);
    return new PageEntries(found ?? Buffer.alloc(0));
  }

  /** Counts the pages in use in each pack. */
  async packUse(): Promise<Map<number, number>> {
    const use = new Map<number, number>();
    let seen = 0;
    for (let object = 0; object < this.objects.length; object++)
      for (const encoded of (await this.object(object)).values()) {
        const entries = new PageEntries(encoded);
        for (let i = 0; i < entries.length; i++) {
          const { pack } = entries.at(i);
          use.set(pack, (use.get(pack) ?? 0) + 1);
        }
        seen += entries.length;
        if (seen < MANY) continue;
        seen = 0;
        await turn();
      }
    return use;
  }

  private object(at: number): Promise<Map<string, Buffer>> {
    const wanted = this.request(at);
    const end = this.isInOrder ? Math.min(at + 1 + OBJECTS_AHEAD, this.objects.length) : 0;
    for (let next = at + 1; next < end; next++) void this.request(next);
    return wanted;
  }

  private request(at: number): Promise<Map<string, Buffer>> {
    const kept = this.kept.get(at);
    if (kept) return kept;
    const made = readIndexObject(this.store, this.objects[at]!);
    // Its callers get the error, and a later one asks again.
    made.catch(() => this.kept.delete(at));
    this.kept.set(at, made);
    if (this.kept.size > KEPT) this.kept.delete(this.kept.keys().next().value!);
    return made;
  }
}

/** Entries of a chunk, by block. */
export class PageEntries {
  readonly length: number;

  constructor(private readonly encoded: Buffer) {
    this.length = encoded.length / ENTRY;
    if (!Number.isInteger(this.length))
      throw new DbError('BACKUP_DAMAGED', 'an index chunk ends in the middle of an entry', {
        reaction: 'corrupt',
      });
  }

  at(i: number): PageEntry {
    const from = ENTRY * i;
    return {
      blkno: this.encoded.readUInt32LE(from),
      version: readLsn(this.encoded, from + 4),
      pack: this.encoded.readUInt32LE(from + 12),
      place: this.encoded.readUInt32LE(from + 16),
    };
  }

  /** The number of entries of lower blocks. */
  countBefore(blkno: number): number {
    let low = 0;
    for (let high = this.length; low < high;) {
      const middle = (low + high) >> 1;
      if (this.encoded.readUInt32LE(ENTRY * middle) < blkno) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Entries of `count` blocks from `first` on. */
  range(first: number, count: number): PageEntry[] {
    const found: PageEntry[] = [];
    for (let i = this.countBefore(first), end = this.countBefore(first + count); i < end; i++)
      found.push(this.at(i));
    return found;
  }
}

const image = struct('PackedPage', { blkno: u32, version: lsnField, image: bytes });
/** A pack: a few hundred pages in one object, in the volume's order. */
const pack = struct('Pack', { images: list(image) });
/**
 * Uncompressed size of a pack: small enough to encode without blocking the event loop. Its buffers stay below 4 MiB, from
 * which on a storage node maps new memory for each.
 */
const PACK_BYTES = 4_100_000;
/** A pack begins with the length of its list. */
const PACK_HEAD = 4;
/** Overhead of one image in a pack. A page of zeros takes only this much. */
const IMAGE_HEAD = 16;
/**
 * Size of a reader's cache of unpacked packs. It uses one pack at a time from each base backup that
 * contributes pages.
 */
const KEPT_BYTES = 256 * 1024 * 1024;

/** Node.js has four threads for such work, and the WAL is synced in them too. */
const COMPRESSED_AT_ONCE = 2;

export interface PackInfo extends Written {
  readonly pages: number;
}

export class PackWriter {
  newPages = 0;
  /** Indexed by the numbers that add() and reuse() return; null while a pack is being filled or written. */
  private readonly packs: (PackInfo | null)[] = [];
  private readonly known = new Map<string, number>();
  private readonly directory: string;
  private filling = 0;
  /** The pack that is being filled. Buffers are reused, because new ones of this size cause full garbage collections. */
  private buffer: Buffer | null = null;
  private readonly spareBuffers: Buffer[] = [];
  private end = PACK_HEAD;
  private pages = 0;
  /** The packs that are being compressed, and all that are not known to be stored; the oldest first. */
  private readonly compressing: Promise<unknown>[] = [];
  private readonly writing: Promise<void>[] = [];

  /** While `isBusy` says so, one pack is compressed at a time. */
  constructor(
    private readonly store: VolumeStore,
    id: string,
    private readonly isBusy: () => boolean,
  ) {
    this.directory = `${PACKS}${id}`;
  }

  /** Returns this base backup's number for a pack of an earlier base backup. */
  reuse(pack: PackInfo): number {
    let at = this.known.get(pack.name);
    if (at === undefined) this.known.set(pack.name, (at = this.packs.push(pack) - 1));
    return at;
  }

  /** Encodes the page at once, as the struct `pack` would, which saves two copies of it. */
  async add({ blkno, version, image: content }: BaseImage): Promise<{ pack: number; place: number }> {
    if (this.end >= PACK_BYTES) await this.flush();
    if (!this.buffer) {
      this.buffer = this.spareBuffers.pop() ?? Buffer.allocUnsafeSlow(PACK_BYTES + IMAGE_HEAD + BLCKSZ);
      this.filling = this.packs.push(null) - 1;
    }
    const { buffer, end } = this;
    buffer.writeUInt32LE(blkno, end);
    writeLsn(buffer, version, end + 4);
    buffer.writeUInt32LE(content.length, end + 12);
    buffer.set(content, end + IMAGE_HEAD);
    this.end += IMAGE_HEAD + content.length;
    this.newPages += 1;
    return { pack: this.filling, place: this.pages++ };
  }

  /** Writes the last pack, and waits until all are stored. */
  async finish(): Promise<PackInfo[]> {
    await this.flush();
    await Promise.all(this.writing);
    return this.packs.map((written) => written!);
  }

  /** Waits until nothing is being written. For a base backup that has failed already, so it reports no error. */
  async abandon(): Promise<void> {
    await Promise.allSettled(this.writing);
  }

  /** Closes the pack. It is written while the next ones fill; an error shows at a later flush. */
  private async flush(): Promise<void> {
    const { buffer, end, pages, filling: at, compressing, writing } = this;
    if (!buffer) return;
    while (writing.length >= REQUESTS_AT_ONCE) await writing.shift();
    while (compressing.length >= (this.isBusy() ? 1 : COMPRESSED_AT_ONCE)) await compressing.shift();
    this.buffer = null;
    this.end = PACK_HEAD;
    this.pages = 0;
    buffer.writeUInt32LE(end - PACK_HEAD);
    const name = `${this.directory}/${at}`;
    const compressed = compressionOf(name).compress(buffer.subarray(0, end));
    compressing.push(compressed);
    const stored = compressed.then(async (packed) => {
      this.spareBuffers.push(buffer);
      this.packs[at] = { ...(await this.store.writeCompressed(name, packed)), pages };
    });
    writing.push(awaitedLater(stored));
  }
}

/** Reads the list of packs that hold a base backup's pages. */
export async function readPacks(
  store: VolumeStore,
  { packs }: Pick<BaseManifest, 'packs'>,
): Promise<PackInfo[]> {
  return JSON.parse((await store.read(packs.name, packs)).toString('utf8')) as PackInfo[];
}

/** Calls may overlap: they share the request for a pack. */
export class PackReader {
  /** The least recently used first. */
  private readonly kept = new Map<number, readonly BaseImage[]>();
  private keptBytes = 0;
  private readonly requested = new Map<number, Promise<readonly BaseImage[]>>();

  constructor(
    private readonly store: VolumeStore,
    private readonly packs: readonly PackInfo[],
  ) {}

  async page(at: number, place: number): Promise<BaseImage | undefined> {
    const kept = this.kept.get(at);
    if (!kept) return (await this.request(at))[place];
    // A pack of scattered changes is needed again and again, while many others pass.
    this.kept.delete(at);
    this.kept.set(at, kept);
    return kept[place];
  }

  private request(at: number): Promise<readonly BaseImage[]> {
    const images = this.requested.get(at) ?? this.unpack(at).finally(() => this.requested.delete(at));
    this.requested.set(at, images);
    return images;
  }

  private async unpack(at: number): Promise<readonly BaseImage[]> {
    const images = await readPack(this.store, this.packs[at]!);
    this.kept.set(at, images);
    const bytesOf = (all: readonly BaseImage[]): number =>
      all.reduce((sum, one) => sum + one.image.length, 0);
    this.keptBytes += bytesOf(images);
    while (this.keptBytes > KEPT_BYTES && this.kept.size > 1) {
      const [oldest, dropped] = this.kept.entries().next().value!;
      this.kept.delete(oldest);
      this.keptBytes -= bytesOf(dropped);
    }
    return images;
  }
}

/**
 * A base backup: the state of a volume as of one LSN. Its manifest is written last, so a base backup that has
 * one was once complete. A base backup refers to pages in the packs of earlier ones, but needs none of their
 * manifests.
 */
export interface BaseManifest {
  readonly format: number;
  readonly id: string;
  readonly lsn: Lsn;
  /** The latest commit time up to that LSN, in microseconds since 1970; 0 if unknown. */
  readonly committedAt: number;
  readonly startedAt: string;
  readonly finishedAt: string;
  /** The latest BackupSettings.baseAfterMs whose commits it has. */
  readonly request: number;
  readonly control: ControlState;
  /** Forks and facts (net/codecs.ts). */
  readonly rows: Written;
  /** The objects of the page index. `first`: the name of the first chunk. */
  readonly index: readonly (Written & { readonly first: string })[];
  /** The list of packs, Written[]. Index entries refer to positions in it. */
  readonly packs: Written;
  /** The entries of the index. */
  readonly pages: number;
  /** The blocks that the writer has read: those pages, and the ones that were never written. See completeness.ts. */
  readonly blocks?: number | undefined;
  /** Pages that were read and written for this base backup, and the bytes that it added to the store. */
  readonly newPages: number;
  readonly newBytes: number;
  /**
   * The secret that signs settings files in the WAL; null in an unencrypted base backup, which would expose
   * it.
   */
  readonly fileSecret: string | null;
  /** Only for a spread cluster: on how many nodes it kept each page. The base backup has all pages, once. */
  readonly copies?: number | undefined;
}

const NAME = /^base\/([^/]+)\/manifest$/;

export function manifestName(id: string): string {
  return `${BASES}${id}/manifest`;
}

/**
 * Returns the ids of the base backups whose manifests are among these names, oldest first. They are sorted by
 * LSN, because clocks can be wrong.
 */
export function idsAmong(names: readonly string[]): string[] {
  return names.flatMap((name) => NAME.exec(name)?.[1] ?? []).sort((a, b) => baseLsn(a) - baseLsn(b));
}

/** The WAL that a compute needs to start at the base backup begins in the segment of this LSN. */
export function logBegin({ control, lsn: at }: Pick<BaseManifest, 'control' | 'lsn'>): Lsn {
  return lsn(Math.min(control.lastRecordLsn || at, at));
}

/** Throws BACKUP_NO_OBJECT, BACKUP_FORMAT. */
export async function readManifest(store: VolumeStore, id: string): Promise<BaseManifest> {
  return decodeBaseManifest(await store.readJson<BaseManifest>(manifestName(id)), id);
}

export async function writeManifest(
  store: VolumeStore,
  manifest: Omit<BaseManifest, 'format'>,
): Promise<BaseManifest> {
  const whole = { format: BACKUP_FORMAT, ...manifest };
  await store.write(manifestName(manifest.id), Buffer.from(JSON.stringify(whole)));
  return whole;
}

/** The chunks of one object of the index, by name. */
export async function readIndexObject(store: VolumeStore, written: Written): Promise<Map<string, Buffer>> {
  const chunks = new Map<string, Buffer>();
  for (const { name, entries } of await decodeLongList(chunk, await store.read(written.name, written)))
    if (chunks.set(name, entries).size % MANY === 0) await turn();
  return chunks;
}

export async function readPack(store: VolumeStore, written: Written): Promise<readonly BaseImage[]> {
  return pack.decode(await store.read(written.name, written)).images;
}
