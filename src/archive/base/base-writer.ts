/**
 * Writes a base backup. A page whose version LSN is the same as in the last base backup is not read again.
 */
import type { ControlState } from '../../engine/control/state.js';
import { INVALID_LSN, type Lsn } from '../../engine/lsn.js';
import type { BaseImage, BaseRow } from '../../engine/pages/upkeep/base.js';
import type { RebuildStep } from '../../engine/pages/upkeep/rebuild.js';
import { encodeBaseRows } from '../../net/codecs.js';
import { BASES, baseId, baseTimeMs, PACKS } from '../format/names.js';
import { isLoss, type VolumeStore } from '../format/volume.js';
import {
  CHUNK_PAGES,
  chunkName,
  IndexReader,
  IndexWriter,
  PackWriter,
  PageEntries,
  readPacks,
  writeManifest,
  type BaseManifest,
  type PackInfo,
  type PageEntry,
} from './page-index.js';

/** The state of a volume as of one LSN, which stays readable while it is copied. */
export interface BaseSource {
  readonly lsn: Lsn;
  readonly control: ControlState;
  readonly committedAt: number;
  readonly fileSecret: string | null;
  /** See BaseManifest. */
  readonly copies?: number | undefined;
  /** Asked when the base backup is complete. */
  readonly request?: (() => number) | undefined;
  rows(): Promise<readonly BaseRow[]>;
  /** Lists all relation forks and all ranges of SLRU pages that those rows name. */
  parts(): Promise<readonly RebuildStep[]>;
  /**
   * Reads the step's pages as basePages() does: without those that are still at their `known` version, or have none
   * and were never written. They are valid until the next call. Throws if it cannot read them all.
   */
  images(step: RebuildStep, known: readonly Lsn[]): Promise<readonly BaseImage[]>;
  /**
   * Resolves when the WAL up to `lsn` is in the archive: without it the base backup could not be restored.
   */
  archived(): Promise<void>;
  /** Whether clients need the machine just now. Default: never. */
  isBusy?(): boolean;
}

/** Number of pages compared or read at a time. */
const RUN = 128;
/**
 * A pack is rewritten when less than this share of it is in use. Otherwise its unused pages would stay
 * forever.
 */
const IN_USE_MIN = 0.3;

export class BaseWriter {
  pagesDone = 0;
  /** 0 until it is known. */
  pagesTotal = 0;
  private readonly id: string;
  private readonly startedAt = new Date();
  private readonly packs: PackWriter;
  private readonly index: IndexWriter;
  private pages = 0;

  constructor(
    private readonly store: VolumeStore,
    readonly source: BaseSource,
    /** The previous base backup, complete or not. */
    private readonly previous: BaseManifest | null,
  ) {
    // At the same LSN the ids decide which is the newer one, and the clock may have been set back.
    const earliestMs = previous?.lsn === source.lsn ? baseTimeMs(previous.id) + 1000 : 0;
    this.id = baseId(new Date(Math.max(this.startedAt.getTime(), earliestMs)), source.lsn);
    this.packs = new PackWriter(store, this.id, () => source.isBusy?.() ?? false);
    this.index = new IndexWriter(store, `${BASES}${this.id}`);
  }

  /**
   * Throws the errors of VolumeStore and of the source. No manifest refers to the objects of a failed base
   * backup, so retention removes them.
   */
  async write(): Promise<BaseManifest> {
    try {
      return await this.writeAll();
    } catch (err) {
      await this.packs.abandon();
      throw err;
    }
  }

  private async writeAll(): Promise<BaseManifest> {
    const { source, store, id } = this;
    const rows = await store.write(`${BASES}${id}/rows`, await encodeBaseRows(await source.rows()));
    const former = await Former.open(store, this.previous);
    const parts = inOrder(await source.parts());
    this.pagesTotal = parts.reduce((pages, { count }) => pages + count, 0);
    for (const part of parts)
      for (let first = part.first; first < part.first + part.count;) {
        const end = Math.min(part.first + part.count, (Math.floor(first / CHUNK_PAGES) + 1) * CHUNK_PAGES);
        await this.chunk({ ...part, first, count: end - first }, former);
        first = end;
      }
    await this.index.flush();
    const packs = await this.packs.finish();
    const list = await store.write(`${BASES}${id}/packs`, Buffer.from(JSON.stringify(packs)));
    await source.archived();
    const own = packs.filter(({ name }) => name.includes(`/${id}/`));
    return writeManifest(store, {
      id,
      lsn: source.lsn,
      committedAt: source.committedAt,
      startedAt: this.startedAt.toISOString(),
      finishedAt: new Date().toISOString(),
      request: source.request?.() ?? 0,
      control: source.control,
      rows,
      index: this.index.objects,
      packs: list,
      pages: this.pages,
      blocks: this.pagesDone,
      newPages: this.packs.newPages,
      newBytes: [...own, ...this.index.objects, rows, list].reduce((sum, { bytes }) => sum + bytes, 0),
      fileSecret: source.fileSecret,
      copies: source.copies,
    });
  }

  private async chunk(part: RebuildStep, former: Former): Promise<void> {
    const name = chunkName(part, part.first);
    const before = await former.chunk(name);
    const entries: PageEntry[] = [];
    for (let first = part.first; first < part.first + part.count; first += RUN) {
      const step = { ...part, first, count: Math.min(RUN, part.first + part.count - first) };
      await this.run(step, former, before, entries);
      this.pagesDone += step.count;
    }
    this.pages += entries.length;
    if (entries.length > 0) await this.index.add(name, entries);
  }

  private async run(
    step: RebuildStep,
    former: Former,
    before: PageEntries,
    entries: PageEntry[],
  ): Promise<void> {
    const reusable = before.range(step.first, step.count).filter(({ pack }) => former.isWorthIt(pack));
    const kept = new Map(reusable.map((entry) => [entry.blkno, entry]));
    const blocks = Array.from({ length: step.count }, (_, i) => step.first + i);
    const known = kept.size === 0 ? [] : blocks.map((blkno) => kept.get(blkno)?.version ?? INVALID_LSN);
    const changed = new Map((await this.source.images(step, known)).map((image) => [image.blkno, image]));
    for (const blkno of blocks) {
      const [entry, image] = [kept.get(blkno), changed.get(blkno)];
      if (image?.version === INVALID_LSN) continue; // it has been dropped, and not written again
      if (image) entries.push({ blkno, version: image.version, ...(await this.packs.add(image)) });
      else if (entry) entries.push({ ...entry, pack: this.packs.reuse(former.packs[entry.pack]!) });
    }
  }
}

/** Sorts parts by chunk name, which the index is searched by. Forks are sorted already, and may be many. */
function inOrder(parts: readonly RebuildStep[]): RebuildStep[] {
  const name = (part: RebuildStep): string => chunkName(part, part.first);
  const slrus = parts.filter(({ kind }) => kind === 'slru');
  slrus.sort((a, b) => (name(a) < name(b) ? -1 : 1));
  return [...slrus, ...parts.filter(({ kind }) => kind === 'pages')];
}

/** The pages of the previous base backup whose packs still exist at the destination. */
class Former {
  private constructor(
    readonly packs: readonly PackInfo[],
    private readonly index: IndexReader | null,
    private readonly inUse: ReadonlyMap<number, number>,
  ) {}

  static async open(store: VolumeStore, manifest: BaseManifest | null): Promise<Former> {
    const none = new Former([], null, new Map());
    if (!manifest) return none;
    try {
      const packs = await readPacks(store, manifest);
      const index = new IndexReader(store, manifest.index, true);
      const inUse = await index.packUse();
      const there = await store.sizes(PACKS);
      for (const [at, { name, bytes }] of packs.entries()) if (there.get(name) !== bytes) inUse.delete(at);
      return new Former(packs, index, inUse);
    } catch (err) {
      // Without its lists the last base backup is of no use, and all pages are written again.
      if (isLoss(err)) return none;
      throw err;
    }
  }

  async chunk(name: string): Promise<PageEntries> {
    return this.index ? this.index.chunk(name) : new PageEntries(Buffer.alloc(0));
  }

  /** Whether enough of that pack is in use to reuse its pages. */
  isWorthIt(pack: number): boolean {
    return (this.inUse.get(pack) ?? 0) >= IN_USE_MIN * this.packs[pack]!.pages;
  }
}
