/**
 * Reads a base backup in parts and in any order, for an instant restore. A pack does not say which relations its pages
 * belong to, so a part is what one object of the index lists of one pack. A pack may have parts in several objects.
 */
import { setImmediate as turn } from 'node:timers/promises';
import type { BackupPart } from '../../engine/pages/rows/unfetched.js';
import type { PageKey } from '../../engine/pages/types.js';
import type { BaseImage } from '../../engine/pages/upkeep/base.js';
import type { VolumeStore } from '../format/volume.js';
import {
  chunkName,
  PageEntries,
  readIndexObject,
  readPack,
  readPacks,
  type BaseManifest,
  type PackInfo,
  type PageEntry,
} from './page-index.js';

type Fork = Omit<PageKey, 'blkno'>;

/** The pages of a part that belong to one fork, in the order of their blocks. */
export interface ForkPages<T> {
  readonly rel: Fork;
  readonly pages: readonly T[];
}

/** The entries of one chunk among which a pack has its pages. */
interface Span {
  readonly chunk: string;
  readonly from: number;
  to: number;
}

/** Objects of the index that stay in memory. Each takes 4 MB, and lists 1.6 GB of pages. */
const OBJECTS_KEPT = 16;
const ENTRIES_PER_TURN = 16_384;

export class IndexObject {
  private constructor(
    private readonly chunks: ReadonlyMap<string, Buffer>,
    private readonly spans: ReadonlyMap<number, readonly Span[]>,
  ) {}

  static async of(chunks: ReadonlyMap<string, Buffer>): Promise<IndexObject> {
    const spans = new Map<number, Span[]>();
    let seen = 0;
    for (const [chunk, encoded] of chunks) {
      const entries = new PageEntries(encoded);
      for (let i = 0; i < entries.length; i++) {
        const { pack } = entries.at(i);
        if (!spans.has(pack)) spans.set(pack, []);
        const last = spans.get(pack)!.at(-1);
        if (last?.chunk === chunk) last.to = i + 1;
        else spans.get(pack)!.push({ chunk, from: i, to: i + 1 });
        if (++seen % ENTRIES_PER_TURN === 0) await turn();
      }
    }
    return new IndexObject(chunks, spans);
  }

  /** The packs that it refers to, in the order of their first pages. */
  get packs(): number[] {
    return [...this.spans.keys()];
  }

  /** The entries of `count` blocks from this one on, as far as they are in its chunk. */
  entries(page: PageKey, count: number): PageEntry[] {
    const encoded = this.chunks.get(chunkOf(page));
    return encoded ? new PageEntries(encoded).range(page.blkno, count) : [];
  }

  /** The entries of a pack. `all` also counts those of SLRUs, which are not listed. */
  async ofPack(pack: number): Promise<{ forks: ForkPages<PageEntry>[]; all: number }> {
    const forks: ForkPages<PageEntry>[] = [];
    let [all, seen] = [0, 0];
    for (const { chunk, from, to } of this.spans.get(pack) ?? []) {
      const entries = new PageEntries(this.chunks.get(chunk)!);
      const pages: PageEntry[] = [];
      for (let i = from; i < to; i++) {
        const entry = entries.at(i);
        if (entry.pack === pack) pages.push(entry);
        if (++seen % ENTRIES_PER_TURN === 0) await turn();
      }
      all += pages.length;
      const rel = forkOf(chunk);
      if (rel) forks.push({ rel, pages });
    }
    return { forks, all };
  }
}

/** Its methods throw the errors of VolumeStore. Each object is checked against the manifest's checksums. */
export class BaseParts {
  /** The size of the packs that were read. */
  fetchedBytes = 0;
  /** The least recently used first. */
  private readonly kept = new Map<number, IndexObject>();
  private readonly loading = new Map<number, Promise<IndexObject>>();
  private packs: Promise<PackInfo[]> | null = null;

  constructor(
    /** It may be replaced by another with the same objects. */
    public store: VolumeStore,
    readonly base: Pick<BaseManifest, 'id' | 'index' | 'packs'>,
  ) {}

  /** The number of the object that would list a page; -1 if none would. */
  objectOf(page: PageKey): number {
    const name = chunkOf(page);
    return this.base.index.findLastIndex(({ first }) => first <= name);
  }

  /** Whether the index is known to lack a page. */
  omits(page: PageKey): boolean {
    const at = this.objectOf(page);
    return at < 0 || this.kept.get(at)?.entries(page, 1).length === 0;
  }

  async object(at: number): Promise<IndexObject> {
    const { kept, loading } = this;
    if (!kept.has(at) && !loading.has(at))
      loading.set(
        at,
        this.load(at).finally(() => loading.delete(at)),
      );
    const object = kept.get(at) ?? (await loading.get(at)!);
    kept.delete(at);
    kept.set(at, object);
    if (kept.size > OBJECTS_KEPT) kept.delete(kept.keys().next().value!);
    return object;
  }

  /** Fetches a part's pack, and returns the images of these entries. */
  async images(
    { pack }: BackupPart,
    forks: readonly ForkPages<PageEntry>[],
  ): Promise<ForkPages<BaseImage>[]> {
    const written = (await this.listPacks())[pack]!;
    const images = await readPack(this.store, written);
    this.fetchedBytes += written.bytes;
    const imageOf = ({ blkno, version, place }: PageEntry): BaseImage => {
      const image = images[place];
      if (image?.blkno === blkno && image.version === version) return image;
      throw this.store.damaged(written.name, `block ${blkno} is not where the index of ${this.base.id} says`);
    };
    return forks.map(({ rel, pages }) => ({ rel, pages: pages.map(imageOf) }));
  }

  private async load(at: number): Promise<IndexObject> {
    // The list is needed next. If it cannot be read, images() says so.
    this.listPacks().catch(() => undefined);
    return IndexObject.of(await readIndexObject(this.store, this.base.index[at]!));
  }

  private listPacks(): Promise<PackInfo[]> {
    return (this.packs ??= readPacks(this.store, this.base).catch((err: unknown) => {
      this.packs = null;
      throw err;
    }));
  }
}

function chunkOf(page: PageKey): string {
  return chunkName({ kind: 'pages', rel: { ...page, nblocks: 0 }, first: page.blkno, count: 1 }, page.blkno);
}

/** The inverse of chunkName(); null for an SLRU. */
function forkOf(chunk: string): Fork | null {
  if (!chunk.startsWith('b')) return null;
  const [spcOid = 0, dbOid = 0, relNumber = 0, fork = 0] = chunk
    .slice(1)
    .split('/')
    .map((hex) => parseInt(hex, 16));
  return { spcOid, dbOid, relNumber, fork };
}
