/** Prepares the new nodes of an instant restore, whose relation pages stay in the base backup for now. */
import { BaseParts } from '../../archive/base/base-parts.js';
import { BaseReader } from '../../archive/base/base-reader.js';
import { assertCounted } from '../../archive/base/completeness.js';
import { manifestName, type BaseManifest } from '../../archive/base/page-index.js';
import type { Catalog } from '../../archive/catalog.js';
import { ancestorsOf, VolumeStore } from '../../archive/format/volume.js';
import { pinName, writePin } from '../../archive/pins.js';
import { placeOf } from '../../archive/stores/open.js';
import { isDbError } from '../../base/errors.js';
import { finish } from '../../engine/pages/rows/scan.js';
import { contentsInSteps } from '../../engine/pages/upkeep/base-contents.js';
import { PageRebuild } from '../../engine/pages/upkeep/rebuild.js';
import { shareOf, type Placement } from '../../engine/placement/placement.js';
import { PageFetcher } from '../fetch/page-fetcher.js';
import { savePageSource, type InstantMode } from '../fetch/source-file.js';
import type { NewNode, OpenNode } from './new-nodes.js';

/** A cluster may be stopped for a long time before it has its pages, and has commits of its own by then. */
const PIN_DAYS: Readonly<Record<InstantMode, number>> = { fill: 30, 'on-demand': 1 };
const SLRU_PAGES_AT_ONCE = 128;

/** Links the nodes of one restore to one base backup. Its methods throw the errors of VolumeStore. */
export class BackupLink {
  private readonly pins: string[] = [];
  private isWarned = false;

  private constructor(
    private readonly catalog: Catalog,
    private readonly volumeId: string,
    private readonly parts: BaseParts,
    private readonly base: BaseManifest,
    private readonly mode: InstantMode,
    private readonly warn: (line: string) => void,
  ) {}

  static async to(
    { catalog, base }: { readonly catalog: Catalog; readonly base: BaseManifest },
    mode: InstantMode,
    warn: (line: string) => void,
  ): Promise<BackupLink> {
    const volumeId = await takerOf(catalog, base);
    const store = new VolumeStore(catalog.store.destination, volumeId, catalog.store.key);
    return new BackupLink(catalog, volumeId, new BaseParts(store, base), base, mode, warn);
  }

  /** Fills the stores with all but the relation pages, and runs `work`, in which they can fetch those. */
  async withStores<T>(
    nodes: readonly OpenNode[],
    placement: Placement | undefined,
    work: (pages: number) => Promise<T>,
  ): Promise<T> {
    const { catalog, base } = this;
    const reader = await BaseReader.open(catalog.store, base);
    const rows = await reader.rows();
    const contents = finish(contentsInSteps(rows));
    await assertCounted(catalog.store, catalog.volume, base, contents);
    const rebuilds = nodes.map(({ nodeId, store }) =>
      PageRebuild.begin(store, base.lsn, rows, base.control, null, placement && shareOf(placement, nodeId)),
    );
    for (const step of rebuilds[0]!.steps(SLRU_PAGES_AT_ONCE)) {
      if (step.kind !== 'slru') break;
      const images = await reader.pages(step);
      for (const rebuild of rebuilds) rebuild.put(step, images);
    }
    const fetchers = rebuilds.map((rebuild) => {
      rebuild.finishWithoutPages();
      return (rebuild.store.parts.unfetched.fetcher = new PageFetcher(rebuild.store, this.parts));
    });
    try {
      return await work(contents.parts.reduce((pages, { count }) => pages + count, 0));
    } finally {
      await Promise.all(fetchers.map((fetcher) => fetcher.settled()));
    }
  }

  /** Pins the base backup for these nodes of the new volume, and tells them where it is. */
  async attach(newVolumeId: string, nodes: readonly NewNode[]): Promise<void> {
    const { catalog, base, mode, volumeId } = this;
    const { store } = this.parts;
    const { id, lsn, pages, index, packs } = base;
    const place = placeOf(catalog.store.destination);
    const key = store.key?.toString('hex') ?? null;
    const pins = nodes.map(({ dir, nodeId }) => {
      const pin = pinName(id, PIN_DAYS[mode], `${newVolumeId}-${nodeId}`);
      savePageSource(dir, { mode, place, volumeId, key, base: { id, lsn, pages, index, packs }, pin });
      return pin;
    });
    await Promise.all(pins.map((pin) => this.pin(pin)));
    if (!(await store.has(manifestName(id)))) throw store.absent(manifestName(id));
  }

  /** For a restore that has failed. A pin that cannot be removed expires. */
  async release(): Promise<void> {
    await Promise.allSettled(this.pins.splice(0).map((pin) => this.parts.store.delete(pin)));
  }

  /** Credentials that can only read must not prevent a restore. */
  private async pin(name: string): Promise<void> {
    try {
      await writePin(this.parts.store, name);
      this.pins.push(name);
    } catch (err) {
      if (!isDbError(err) || err.reaction === 'retry' || !err.code.startsWith('BACKUP_STORE_')) throw err;
      if (!this.isWarned)
        this.warn(
          `warning: base backup ${this.base.id} is not pinned, so its retention may remove it while it is being read: ${err.message}`,
        );
      this.isWarned = true;
    }
  }
}

/** The volume in whose directory the base backup and all its packs are. */
async function takerOf({ store, volume }: Catalog, base: BaseManifest): Promise<string> {
  const ancestors = ancestorsOf(volume).map(({ volumeId }) => volumeId);
  if (ancestors.length === 0) return volume.volumeId;
  const name = manifestName(base.id);
  for (const id of [volume.volumeId, ...ancestors])
    if (await new VolumeStore(store.destination, id, store.key).has(name)) return id;
  throw store.absent(name);
}
