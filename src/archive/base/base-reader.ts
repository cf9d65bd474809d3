/** Reads the rows and pages of a base backup. */
import { DbError } from '../../base/errors.js';
import type { BaseImage, BaseRow } from '../../engine/pages/upkeep/base.js';
import type { RebuildStep } from '../../engine/pages/upkeep/rebuild.js';
import { decodeBaseRows } from '../../net/codecs.js';
import type { VolumeStore } from '../format/volume.js';
import { fetchAhead } from '../stores/ahead.js';
import {
  CHUNK_PAGES,
  chunkName,
  IndexReader,
  PackReader,
  readPacks,
  type BaseManifest,
} from './page-index.js';

/** About eight packs. */
const PAGES_AHEAD = 4096;

export class BaseReader {
  private constructor(
    private readonly store: VolumeStore,
    private readonly manifest: BaseManifest,
    private readonly index: IndexReader,
    private readonly packs: PackReader,
  ) {}

  /** Throws the same errors as VolumeStore. */
  static async open(store: VolumeStore, manifest: BaseManifest): Promise<BaseReader> {
    const packs = new PackReader(store, await readPacks(store, manifest));
    return new BaseReader(store, manifest, new IndexReader(store, manifest.index), packs);
  }

  async rows(): Promise<BaseRow[]> {
    const { rows } = this.manifest;
    return decodeBaseRows(await this.store.read(rows.name, rows));
  }

  /** Reads the step's pages, except those that were never written. Throws BACKUP_DAMAGED. */
  pages(step: RebuildStep): Promise<BaseImage[]> {
    return this.pagesBy(this.index, step);
  }

  /** Like pages() for each of the steps, which are in the volume's order. Their packs are fetched ahead. */
  allPages(steps: Iterable<RebuildStep>): AsyncGenerator<{ step: RebuildStep; images: BaseImage[] }, void> {
    const index = new IndexReader(this.store, this.manifest.index, true);
    return fetchAhead(
      steps,
      async (step) => ({ step, images: await this.pagesBy(index, step) }),
      PAGES_AHEAD,
      ({ count }) => count,
    );
  }

  private async pagesBy(index: IndexReader, step: RebuildStep): Promise<BaseImage[]> {
    const images: BaseImage[] = [];
    const end = step.first + step.count;
    for (let first = step.first; first < end;) {
      const next = Math.min(end, (Math.floor(first / CHUNK_PAGES) + 1) * CHUNK_PAGES);
      const entries = await index.chunk(chunkName(step, first));
      for (const { blkno, version, pack, place } of entries.range(first, next - first)) {
        const image = await this.packs.page(pack, place);
        if (image?.blkno !== blkno || image.version !== version)
          throw new DbError(
            'BACKUP_DAMAGED',
            `block ${blkno} of ${chunkName(step, first)} is not where the index of base backup ${this.manifest.id} says`,
            { reaction: 'corrupt' },
          );
        images.push(image);
      }
      first = next;
    }
    return images;
  }
}
