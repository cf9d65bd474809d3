/**
 * A volume's backups together with what it shares with its ancestors. A volume that a restore has made has its
 * parent's WAL and pages up to the branch point, and its own archive begins with the segment of that point. So its
 * commits can be restored from a base backup of the parent, before it has one of its own.
 */
import { reworded } from '../base/errors.js';
import type { Lsn } from '../engine/lsn.js';
import {
  baseLsn,
  BASES,
  FILES,
  PACKS,
  stretchOf,
  walName,
  walStart,
  type SegmentForm,
} from './format/names.js';
import {
  ancestorsOf,
  isKeyOf,
  isLoss,
  VolumeStore,
  type VolumeFacts,
  type Written,
} from './format/volume.js';
import type { ObjectStore, StoredObject } from './stores/object-store.js';
import { readableFacts } from './volumes.js';

interface Shared {
  readonly store: VolumeStore;
  readonly form: SegmentForm;
  /** Its WAL is the volume's up to here. */
  readonly upTo: Lsn;
}

/** Opens a volume's backups for reading. Throws BACKUP_FORMAT, and the errors of ObjectStore. */
export async function withAncestors(
  destination: ObjectStore,
  volume: VolumeFacts,
  key: Buffer | null,
): Promise<VolumeStore> {
  const shared: Shared[] = [];
  for (const { volumeId, lsn: upTo } of ancestorsOf(volume)) {
    const form = await readableFacts(destination, volumeId);
    if (form && !form.isExpired && isKeyOf(form, key))
      shared.push({ store: new VolumeStore(destination, volumeId, key), form, upTo });
  }
  return shared.length === 0
    ? new VolumeStore(destination, volume.volumeId, key)
    : new InheritingStore(destination, volume, key, shared);
}

/** The ancestors' objects follow the volume's own, under the names that they would have among those. */
class InheritingStore extends VolumeStore {
  private readonly ownBases = new Set<string>();

  constructor(
    destination: ObjectStore,
    private readonly volume: VolumeFacts,
    key: Buffer | null,
    private readonly shared: readonly Shared[],
  ) {
    super(destination, volume.volumeId, key);
  }

  override isInherited(id: string): boolean {
    return !this.ownBases.has(id);
  }

  override async *list(prefix: string, after?: string): AsyncGenerator<StoredObject[], void> {
    for await (const page of super.list(prefix, after)) {
      if (prefix === BASES) for (const { name } of page) this.ownBases.add(name.split('/')[1]!);
      yield page;
    }
    for (const one of this.shared)
      for await (const page of one.store.list(prefix, after && renamed(after, one.form)))
        yield page
          .filter(({ name }) => isShared(name, one))
          .map((object) => ({ ...object, name: renamed(object.name, this.volume) }));
  }

  override async has(name: string): Promise<StoredObject | null> {
    let found = await super.has(name);
    for (const { store, form } of this.sharing(name)) found ??= await store.has(renamed(name, form));
    return found;
  }

  override async read(name: string, written?: Written): Promise<Buffer> {
    const readers = [
      () => super.read(name, written),
      ...this.sharing(name).map(
        ({ store, form }) =>
          () =>
            store.read(renamed(name, form), written),
      ),
    ];
    for (const read of readers)
      try {
        return await read();
      } catch (err) {
        if (!isLoss(err)) throw err;
        // A restore rules the object out by the name that it knows.
        if (err.code !== 'BACKUP_NO_OBJECT')
          throw reworded(err, err.message, {
            reaction: 'corrupt',
            hint: err.hint,
            details: { object: name },
          });
      }
    throw this.absent(name);
  }

  private sharing(name: string): Shared[] {
    return this.shared.filter((one) => isShared(name, one));
  }
}

function isShared(name: string, { form, upTo }: Shared): boolean {
  if (name.startsWith(BASES) || name.startsWith(PACKS)) return baseLsn(name.split('/')[1]!) <= upTo;
  if (name.startsWith(FILES)) return (stretchOf(name)?.end ?? Infinity) <= upTo;
  return (walStart(name, form) ?? Infinity) + form.segmentSize <= upTo;
}

/** The names of WAL segments have the timeline on which their archive began. */
function renamed(name: string, form: SegmentForm): string {
  const begin = walStart(name, form);
  return begin === null ? name : walName(begin, form);
}
