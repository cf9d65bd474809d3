/**
 * Removes expired backups. Manifests are removed first, then the objects that no base backup needs. So after
 * an interruption, every base backup that has a manifest is still complete.
 */
import { idsAmong, logBegin, manifestName, readPacks, type BaseManifest } from './base/page-index.js';
import {
  BASES,
  FILES,
  GAPS,
  PACKS,
  segmentName,
  stretchOf,
  TAIL,
  WALS,
  walStart,
  type SegmentForm,
} from './format/names.js';
import { isLoss, VolumeStore, writeVolumeFacts } from './format/volume.js';
import { surveyBackups } from './survey.js';
import { readableFacts } from './volumes.js';

/**
 * An object that no manifest refers to is kept this long, because it may belong to a base backup in progress.
 */
const UNNAMED_MS = 86_400_000;

export interface Removed {
  bases: number;
  objects: number;
}

/**
 * Keeps everything needed to restore to any point in time since `now - retentionMs`. Throws the errors of
 * VolumeStore.
 */
export async function applyRetention(
  store: VolumeStore,
  form: SegmentForm & { readonly volumeId?: string },
  { retentionMs, now }: { retentionMs: number; now: Date },
): Promise<Removed> {
  const removed: Removed = { bases: 0, objects: 0 };
  const { ids: all, whole, broken } = await surveyBackups(store, form);
  if (whole.length === 0) return removed;
  // A restore to the start of the window needs the newest complete base backup that existed at that time.
  let first = 0;
  for (const { base } of whole) {
    if (Date.parse(base.finishedAt) > now.getTime() - retentionMs) break;
    first = all.indexOf(base.id);
  }
  for (const id of all.slice(0, first)) {
    await store.delete(manifestName(id));
    removed.bases += 1;
  }
  const ids = new Set(all.slice(first));
  const kept = [...whole, ...broken].flatMap(({ base }) => (base && ids.has(base.id) ? [base] : []));
  // No pack is removed while a base backup's manifest or list of packs is unreadable: someone may restore it.
  const named = kept.length === ids.size ? await packsOf(store, kept) : null;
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
  await remove(BASES, (name, age) => !ids.has(name.split('/')[1]!) && age > UNNAMED_MS);
  if (named) await remove(PACKS, (name, age) => !named.has(name) && age > UNNAMED_MS);
  const needed = Math.min(...kept.map(logBegin));
  await removeLog(store, form, needed - (needed % form.segmentSize), removed);
  if (form.volumeId !== undefined)
    await removeFormer(store, form.volumeId, now.getTime() - retentionMs, removed);
  return removed;
}

/**
 * Removes the backups of former mains that were closed before the window, since no node looks after them any more.
 * Their volume.json stays, with the timelines that were taken.
 */
async function removeFormer(
  { destination, key }: VolumeStore,
  mainId: string,
  windowBeginMs: number,
  removed: Removed,
): Promise<void> {
  const history = (await readableFacts(destination, mainId))?.mainHistory ?? [];
  for (const id of new Set(history.flatMap(({ volumeId }) => volumeId ?? []))) {
    const facts = id === mainId ? null : await readableFacts(destination, id);
    if (facts?.closedAt === undefined) continue;
    if (!facts.isExpired) {
      if (!(Date.parse(facts.closedAt) < windowBeginMs)) continue;
      // First, so that no check takes the removed objects for lost ones.
      await writeVolumeFacts(destination, { ...facts, isExpired: true });
    }
    const store = new VolumeStore(destination, id, key);
    for (const base of idsAmong(await store.names(BASES))) {
      await store.delete(manifestName(base));
      removed.bases += 1;
    }
    for (const prefix of [BASES, PACKS, WALS, TAIL, GAPS, FILES])
      for await (const page of store.list(prefix)) {
        for (const { name } of page) await store.delete(name);
        removed.objects += page.length;
      }
  }
}

/** Collects the names of the packs of these base backups; null when the list of one is lost. */
async function packsOf(store: VolumeStore, bases: readonly BaseManifest[]): Promise<Set<string> | null> {
  const named = new Set<string>();
  try {
    for (const base of bases) for (const { name } of await readPacks(store, base)) named.add(name);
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
