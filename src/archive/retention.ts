/**
 * Removes expired backups. Manifests are removed first, then the objects that no base backup needs. So after
 * an interruption, every base backup that has a manifest is still complete. A pinned one (pins.ts) loses its manifest
 * and its WAL when they expire, but not its pages.
 */
import {
  idsAmong,
  logBegin,
  manifestName,
  readPacks,
  type BaseManifest,
  type PackInfo,
} from './base/page-index.js';
import {
  BASES,
  COMPLETE,
  FILES,
  GAPS,
  PACKS,
  segmentName,
  stretchOf,
  TAIL,
  VOLUME_OBJECT,
  WALS,
  walStart,
  type SegmentForm,
} from './format/names.js';
import {
  ancestorsOf,
  isKeyOf,
  isLoss,
  VolumeStore,
  writeVolumeFacts,
  type VolumeFacts,
} from './format/volume.js';
import { pinnedBases } from './pins.js';
import type { ObjectStore } from './stores/object-store.js';
import { surveyBackups, type Restorable } from './survey.js';
import { readableFacts } from './volumes.js';

/**
 * An object that no manifest refers to is kept this long, because it may belong to a base backup in progress.
 */
const UNNAMED_MS = 86_400_000;

/** At a full destination such a base backup cannot get far, and its objects keep the WAL from being archived. */
const UNNAMED_IF_FULL_MS = 60_000;

export interface Removed {
  bases: number;
  objects: number;
}

/**
 * Keeps everything needed to restore to any point in time since `now - retentionMs`. `isFull`: the destination is,
 * and the caller is not writing a base backup. Throws the errors of VolumeStore.
 */
export async function applyRetention(
  store: VolumeStore,
  form: SegmentForm & Partial<Pick<VolumeFacts, 'volumeId' | 'lineage'>>,
  { retentionMs, now, isFull = false }: { retentionMs: number; now: Date; isFull?: boolean },
): Promise<Removed> {
  const removed: Removed = { bases: 0, objects: 0 };
  const { ids: all, whole, broken } = await surveyBackups(store, form);
  if (whole.length === 0) return removed;
  // A restore to the start of the window needs the newest complete base backup that existed at that time.
  const windowBeginMs = now.getTime() - retentionMs;
  let first = 0;
  for (const { base } of whole) {
    if (Date.parse(base.finishedAt) > windowBeginMs) break;
    first = all.indexOf(base.id);
  }
  for (const id of all.slice(0, first)) {
    await store.delete(manifestName(id));
    removed.bases += 1;
  }
  const pinned = await pinnedBases(store, now);
  const ids = new Set(all.slice(first));
  const kept = [...whole, ...broken].flatMap(({ base }) => (base && ids.has(base.id) ? [base] : []));
  // No pack is removed while a base backup's manifest or list of packs is unreadable: someone may restore it.
  const named = kept.length === ids.size ? await packsOf(store, kept, pinned) : null;
  const remove = async (
    prefix: string,
    isUnneeded: (name: string, age: number) => boolean,
  ): Promise<void> => {
    for await (const page of store.list(prefix))
      for (const { name, modified } of page) {
        if (!isUnneeded(name, now.getTime() - modified.getTime())) continue;
        await store.delete(name);
        removed.objects += 1;
      }
  };
  const unnamedMs = isFull ? UNNAMED_IF_FULL_MS : UNNAMED_MS;
  const inUse = new Set([...ids, ...pinned]);
  await remove(BASES, (name, age) => !inUse.has(name.split('/')[1]!) && age > unnamedMs);
  if (named) await remove(PACKS, (name, age) => !named.has(name) && age > unnamedMs);
  const needed = Math.min(...kept.map(logBegin));
  if (neededAncestors(form, whole, windowBeginMs).length === 0)
    await removeLog(store, form, needed - (needed % form.segmentSize), removed);
  if (form.volumeId !== undefined) await removeFormer(store, form.volumeId, { now, windowBeginMs }, removed);
  return removed;
}

/** The times before a volume's first base backup are restored from an ancestor's, until they leave the window. */
function neededAncestors(
  volume: Parameters<typeof ancestorsOf>[0],
  [oldest]: readonly Restorable[],
  windowBeginMs: number,
): string[] {
  const isCovered = oldest !== undefined && Date.parse(oldest.base.finishedAt) <= windowBeginMs;
  return isCovered ? [] : ancestorsOf(volume).map(({ volumeId }) => volumeId);
}

/**
 * Removes the backups of former mains that were closed before the window, since no node looks after them any more.
 * Their volume.json stays, with the timelines that were taken.
 */
async function removeFormer(
  { destination, key }: VolumeStore,
  mainId: string,
  { now, windowBeginMs }: { now: Date; windowBeginMs: number },
  removed: Removed,
): Promise<void> {
  const history = (await readableFacts(destination, mainId))?.mainHistory ?? [];
  const over: VolumeFacts[] = [];
  const needed = new Set<string>();
  for (const id of new Set(history.flatMap(({ volumeId }) => volumeId ?? []))) {
    const facts = await readableFacts(destination, id);
    if (!facts) continue;
    if (id !== mainId && (await isOver(destination, facts, windowBeginMs))) over.push(facts);
    else if (ancestorsOf(facts).length > 0 && isKeyOf(facts, key)) {
      const { whole } = await surveyBackups(new VolumeStore(destination, id, key), facts);
      for (const ancestor of neededAncestors(facts, whole, windowBeginMs)) needed.add(ancestor);
    }
  }
  for (const facts of over) {
    const { volumeId: id, isExpired } = facts;
    if (!isExpired && needed.has(id)) continue;
    // First, so that no check takes the removed objects for lost ones.
    if (!isExpired) await writeVolumeFacts(destination, { ...facts, isExpired: true });
    const store = new VolumeStore(destination, id, key);
    for (const base of idsAmong(await store.names(BASES))) {
      await store.delete(manifestName(base));
      removed.bases += 1;
    }
    if (!isExpired) await store.delete(COMPLETE);
    const isPinned = (await pinnedBases(store, now)).size > 0;
    for (const prefix of [...(isPinned ? [] : [BASES, PACKS]), WALS, TAIL, GAPS, FILES])
      for await (const page of store.list(prefix)) {
        for (const { name } of page) await store.delete(name);
        removed.objects += page.length;
      }
  }
}

/** Whether backups were closed before the window, by the clock of the command that did it and by the store's. */
async function isOver(destination: ObjectStore, facts: VolumeFacts, windowBeginMs: number): Promise<boolean> {
  if (facts.closedAt === undefined) return false;
  if (facts.isExpired) return true;
  const stored = await destination.head(`${facts.volumeId}/${VOLUME_OBJECT}`);
  return Math.max(Date.parse(facts.closedAt), stored?.modified.getTime() ?? Infinity) < windowBeginMs;
}

/** Collects the names of the packs of these base backups, and of the pinned ones; null when the list of one is lost. */
async function packsOf(
  store: VolumeStore,
  bases: readonly BaseManifest[],
  pinned: ReadonlySet<string>,
): Promise<Set<string> | null> {
  const named = new Set<string>();
  try {
    for (const base of bases) for (const { name } of await readPacks(store, base)) named.add(name);
    for (const id of pinned)
      for (const { name } of await store.readJson<PackInfo[]>(`${BASES}${id}/packs`)) named.add(name);
    return named;
  } catch (err) {
    if (isLoss(err)) return null;
    throw err;
  }
}

/**
 * Removes the WAL before the segment that begins at `needed`. Names sort by LSN, so it stops at the first
 * needed one.
 */
async function removeLog(
  store: VolumeStore,
  form: SegmentForm,
  needed: number,
  removed: Removed,
): Promise<void> {
  const first = segmentName(needed, form);
  const isOld = (name: string): boolean => {
    if (name.startsWith(WALS)) return (walStart(name, form) ?? needed) < needed;
    if (name.startsWith(GAPS) || name.startsWith(FILES)) return (stretchOf(name)?.end ?? needed) < needed;
    return name.split('/')[1]! < first;
  };
  for (const prefix of [WALS, TAIL, GAPS, FILES])
    for await (const page of store.list(prefix)) {
      const old = page.filter(({ name }) => isOld(name));
      for (const { name } of old) await store.delete(name);
      removed.objects += old.length;
      if (old.length < page.length) break;
    }
}
