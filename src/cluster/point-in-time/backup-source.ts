/** Finds the backups that have a moment of main or a branch, with the credentials and the key of the storage nodes. */
import { hasCommitBy } from '../../archive/catalog.js';
import { isKeyOf, readVolumeFacts, type VolumeFacts } from '../../archive/format/volume.js';
import { assertOwner } from '../../archive/ownership.js';
import { keyOf } from '../../archive/settings.js';
import { openStore, type StorePlace } from '../../archive/stores/open.js';
import { volumeGone } from '../../archive/volumes.js';
import { DbError, fallBackTo } from '../../base/errors.js';
import { parseLsn } from '../../engine/lsn.js';
import { overlapWarning, periodAt, type MainPeriod } from '../../engine/main-periods.js';
import { isoOfMicros, microsOfIso, type Moment } from '../../engine/moment.js';
import { backupsInUse } from '../backup/configure.js';
import { formerStates } from '../branches/create/former.js';
import { homeOf, nameOfRoot } from '../branches/registry/branch-directory.js';
import {
  creationOf,
  directoryOf,
  MAIN,
  readRegistry,
  type BranchRegistry,
} from '../branches/registry/registry.js';
import type { Volume } from '../records/branch-entries.js';

export interface BackupSource {
  readonly place: StorePlace;
  /** In hexadecimal; null: the backups are not encrypted. */
  readonly key: string | null;
  readonly volume: VolumeFacts;
  /** The moment in that volume. */
  readonly moment: Moment;
  /** Its present name; null if its branch was deleted. */
  readonly branch: string | null;
  readonly clockWarning?: string;
}

/** A volume that has the wanted state, and where. */
export interface Holder {
  readonly volumeId: string;
  readonly moment: Moment;
}

type Destination = Awaited<ReturnType<typeof backupsInUse>>;

/**
 * Returns null if no volume that has the moment has backups in a destination that is in use. Whether they reach back
 * far enough is not checked. Throws BACKUP_KEY, BACKUP_NONE, BACKUP_OTHER_OWNER, INSPECT_NO_NODE,
 * and the errors of ObjectStore.
 */
export async function findBackups(root: string, moment: Moment): Promise<BackupSource | null> {
  const [home, name] = [homeOf(root), nameOfRoot(root)];
  const registry = readRegistry(home);
  const { history } = registry;
  const isByHistory = name === MAIN && moment.kind === 'time';
  const then = isByHistory ? periodAt(history, moment.micros) : null;
  const holders = then?.volumeId ? [{ volumeId: then.volumeId, moment }] : holdersOf(registry, name, moment);
  // The backups of a volume that has been replaced are closed, and lie beside those of its successor.
  const ready = registry.all.filter(({ state }) => state === 'ready');
  const named = holders.filter((holder) => ready.some(({ volumeId }) => volumeId === holder.volumeId));
  const roots = [...named.map((holder) => directoryOf(home, holder)), root, home];
  const destinations = await destinationsOf([...new Set(roots)]);
  const later = then ? history.slice(history.indexOf(then) + 1) : [];
  for (const holder of holders)
    for (const destination of destinations) {
      const overlapping = await overlappingMain(destination, later, moment);
      const volumeId = overlapping ?? holder.volumeId;
      const volume = await factsIn(destination, volumeId);
      if (!volume) continue;
      const { place, key } = destination.settings;
      const found = registry.holderOf(volumeId);
      const source = { place, key, volume, moment: holder.moment, branch: found?.name ?? null };
      return overlapping === null ? source : { ...source, clockWarning: overlapWarning(holder.volumeId) };
    }
  for (const { settings, volumeId } of destinations) {
    const store = openStore(settings.place);
    if (!(await readVolumeFacts(store, volumeId))) throw volumeGone(store, volumeId);
  }
  return null;
}

/**
 * Lists the volumes that have a moment of the branch `name`, the nearest first. Before its branch point, a volume's
 * history is that of its parent.
 */
export function holdersOf(registry: BranchRegistry, name: string, moment: Moment): Holder[] {
  const branch = name === MAIN ? registry.main : registry.find(name);
  if (!branch) return [];
  // A branch has no history from before its init SQL, which may have masked data.
  const parentOf = ({ parentId, origin }: Volume): Volume | undefined =>
    name === MAIN || origin !== 'set-up' ? registry.entry(parentId) : undefined;
  const holders: Holder[] = [];
  let volume: Volume | undefined = branch;
  if (moment.kind === 'time') {
    volume = formerStates(registry, branch, moment)[0] ?? branch;
    // The branch had another volume then, which a reset has discarded.
    const existed = microsOfIso(creationOf(branch)) <= moment.micros;
    if (name !== MAIN && existed && moment.micros < microsOfIso(volume.createdAt)) return [];
  }
  for (let at = moment; volume; volume = parentOf(volume)) {
    const point: Moment = { kind: 'lsn', lsn: parseLsn(volume.lsn) };
    if (at.kind === 'time') {
      if (volume.parentId === '' || at.micros >= microsOfIso(volume.createdAt))
        return [{ volumeId: volume.volumeId, moment: at }];
      if (volume.committedAt === null) return [];
      // The branch has none of its parent's later commits. Earlier releases have cut that time to milliseconds.
      const last = microsOfIso(volume.committedAt);
      if (at.micros < last + (volume.committedAt === isoOfMicros(last) ? 0n : 1000n)) continue;
      at = point;
    }
    if (at.lsn >= point.lsn) holders.push({ volumeId: volume.volumeId, moment: at });
    if (at.lsn > point.lsn) break;
  }
  return holders;
}

async function destinationsOf(roots: readonly string[]): Promise<Destination[]> {
  const found = await Promise.all(
    roots.map((root) => backupsInUse(root).catch(fallBackTo([], 'BACKUP_OFF'))),
  );
  return found.flat();
}

/** Throws BACKUP_OTHER_OWNER, BACKUP_KEY. */
async function factsIn({ settings, owner }: Destination, volumeId: string): Promise<VolumeFacts | null> {
  const store = openStore(settings.place);
  const volume = await readVolumeFacts(store, volumeId);
  if (!volume) return null;
  assertOwner(store, volume, owner);
  assertKey(settings, volume);
  return volume;
}

function assertKey(settings: Destination['settings'], volume: VolumeFacts): void {
  if (isKeyOf(volume, keyOf(settings))) return;
  const url = `${openStore(settings.place).url}/${volume.volumeId}`;
  throw new DbError('BACKUP_KEY', `the cluster does not have the key of the backups in ${url}`, {
    hint: `Set AURORA_BACKUP_PASSPHRASE, and restore them with: aurora restore ${url} -D DIRECTORY`,
  });
}

/** The latest of these mains that has a commit by that time, which happens only after a wrong clock. */
async function overlappingMain(
  { settings }: Destination,
  later: readonly MainPeriod[],
  moment: Moment,
): Promise<string | null> {
  if (moment.kind !== 'time') return null;
  const keyFor = async (volume: VolumeFacts): Promise<Buffer | null> => {
    assertKey(settings, volume);
    return keyOf(settings);
  };
  for (const period of later.toReversed())
    if (await hasCommitBy(openStore(settings.place), period, moment.micros, keyFor)) return period.volumeId;
  return null;
}
