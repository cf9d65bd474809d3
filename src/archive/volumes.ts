/**
 * The volumes in a backup destination. Each is identified by its volume.json, which also shows that the
 * destination is the right one.
 */
import { DbError, isDbError } from '../base/errors.js';
import { newestHistory, type MainPeriod } from '../engine/main-periods.js';
import type { OfMajorVersion } from '../engine/majors.js';
import { formatMicros, microsOf } from '../engine/moment.js';
import { BASES, TAIL, VOLUME_OBJECT, WALS } from './format/names.js';
import {
  isKeyOf,
  isLoss,
  NOT_CLOSED,
  readVolumeFacts,
  writeVolumeFacts,
  type Owner,
  type VolumeFacts,
} from './format/volume.js';
import { awaitedLater, fetchAhead } from './stores/ahead.js';
import { isName, type ObjectStore, type StoredObject } from './stores/object-store.js';

/** The volumes of a destination by their ids, in that order. Null: its volume.json is damaged, or a later release's. */
export type Volumes = ReadonlyMap<string, VolumeFacts | null>;

/** Lists the ids of the volumes that have a volume.json. */
export async function volumesIn(store: ObjectStore): Promise<string[]> {
  return [...(await readVolumes(store)).keys()];
}

/** Reads the volume.json of all volumes. Throws the errors of ObjectStore. */
export function readVolumes(store: ObjectStore): Promise<Volumes> {
  return askDirectories(store, (id) => volumeAt(store, id));
}

/** As a value of Volumes; undefined if the directory has no volume.json. */
export async function volumeAt(store: ObjectStore, id: string): Promise<VolumeFacts | null | undefined> {
  try {
    return (await readVolumeFacts(store, id)) ?? undefined;
  } catch (err) {
    if (isLoss(err) || isDbError(err, 'BACKUP_FORMAT')) return null;
    throw err;
  }
}

/** Collects the answers about each directory that may be a volume's, except for undefined ones. */
export async function askDirectories<T>(
  store: ObjectStore,
  ask: (id: string) => Promise<T | undefined>,
): Promise<Map<string, T>> {
  const found = new Map<string, T>();
  for (let page = await firstPage(store, ''); page.length > 0;) {
    const [last = '', inside] = page.at(-1)!.name.split('/');
    // "0" sorts right after "/", so this skips the rest of the volume.
    const next = awaitedLater(firstPage(store, '', inside === undefined ? last : `${last}0`));
    const directories = new Set(page.flatMap(({ name }) => /^[^/]*(?=\/)/.exec(name)?.[0] ?? []));
    const answers = fetchAhead([...directories].filter(isName), async (id) => ({
      id,
      answer: await ask(id),
    }));
    for await (const { id, answer } of answers) if (answer !== undefined) found.set(id, answer);
    page = await next;
  }
  return found;
}

/**
 * Describes each volume in a line: those of `history` in its order, after the others. The times come from the store,
 * so no encryption key is needed.
 */
export async function describeVolumes(
  store: ObjectStore,
  volumes: Volumes,
  history: readonly MainPeriod[],
): Promise<string[]> {
  const text = (ms: number): string => formatMicros(microsOf(new Date(ms)));
  const lines: { period: number; logMs: number; line: string }[] = [];
  for (const [id, facts] of volumes) {
    let [baseMs, logMs] = [Infinity, 0];
    for (const prefix of [BASES, TAIL, WALS])
      for await (const page of store.list(`${id}/${prefix}`))
        for (const { name, modified } of page) {
          if (prefix !== BASES) logMs = Math.max(logMs, modified.getTime());
          else if (name.includes('/manifest.')) baseMs = Math.min(baseMs, modified.getTime());
        }
    const base = baseMs === Infinity ? 'no base backup' : `oldest base backup from ${text(baseMs)}`;
    const log = logMs === 0 ? 'no WAL' : `newest WAL from ${text(logMs)}`;
    const major = facts ? `PostgreSQL ${facts.postgresMajor}, ` : '';
    const period = history.findLastIndex(({ volumeId }) => volumeId === id);
    const role =
      period >= 0
        ? period === history.length - 1
          ? ' (main)'
          : ' (an earlier main)'
        : facts?.isBranch
          ? ' (a branch)'
          : '';
    lines.push({ period, logMs, line: `${store.url}/${id}  ${major}${base}, ${log}${role}` });
  }
  return lines.sort((a, b) => a.period - b.period || a.logMs - b.logMs).map(({ line }) => line);
}

/** The newest history of main that names the volume `ofId`; empty if none of these volumes has one. */
export function historyIn(volumes: Volumes, ofId: string): readonly MainPeriod[] {
  const copies = [...volumes.values()].map((facts) => newestHistory([facts?.mainHistory]));
  return newestHistory(copies.filter((copy) => copy.some(({ volumeId }) => volumeId === ofId)));
}

/** The ids of the volumes, without those that are known to be branches, and never to have been main. */
export function withoutBranches(volumes: Volumes): string[] {
  return [...volumes].filter(([, facts]) => !facts?.isBranch || facts.mainHistory).map(([id]) => id);
}

export interface OwnVolume extends OfMajorVersion {
  readonly volumeId: string;
  readonly systemIdentifier: string | undefined;
  readonly key: Buffer | null;
  /** The timeline in the names of its segments. */
  readonly timeline: number;
  /** The copy of volume.json in the settings; after a restore in place it is the former volume's. */
  readonly copy: VolumeFacts | undefined;
  readonly owner: Owner;
}

/**
 * Finds the volume's volume.json. If it is missing, writes it again, provided that other objects prove this
 * to be the configured destination: the volume's own, or those of the volume that it replaced in an in-place
 * restore. It also gets the newest history of main. Returns null without such proof, as in the empty mount point of an unmounted disk. Throws the
 * errors of ObjectStore.
 */
export async function recoverVolumeFacts(store: ObjectStore, own: OwnVolume): Promise<VolumeFacts | null> {
  const { volumeId, timeline, copy, postgresMajor } = own;
  const there = await readableFacts(store, volumeId);
  const { mainHistory, isBranch } = copy ?? {};
  if (there) {
    const isNewer = (mainHistory?.length ?? 0) > (there.mainHistory?.length ?? 0);
    if (!isNewer && there.closedAt === undefined && there.isBranch === isBranch) return there;
    return writeVolumeFacts(store, { ...there, ...(isNewer && { mainHistory }), isBranch, ...NOT_CLOSED });
  }
  const model = copy && (await firstObject(store, `${volumeId}/`)) ? copy : await relativeOf(store, own);
  return (
    model &&
    writeVolumeFacts(store, {
      ...model,
      volumeId,
      timeline,
      postgresMajor,
      mainHistory,
      isBranch,
      lineage: copy?.lineage,
      owner: own.owner,
      ...NOT_CLOSED,
    })
  );
}

/** Builds the error for a configured destination that lacks the volume. */
export function volumeGone({ url }: ObjectStore, volumeId: string): DbError {
  return new DbError(
    'BACKUP_NONE',
    `${url} has no ${volumeId}/${VOLUME_OBJECT}: it is not mounted, or backups were removed`,
    {
      hint: 'Mount it, or start over with: aurora backup configure --to URL',
    },
  );
}

async function relativeOf(
  store: ObjectStore,
  { systemIdentifier, key }: OwnVolume,
): Promise<VolumeFacts | null> {
  for (const id of await volumesIn(store)) {
    const facts = await readableFacts(store, id);
    if (facts && facts.systemIdentifier === systemIdentifier && isKeyOf(facts, key)) return facts;
  }
  return null;
}

export async function readableFacts(store: ObjectStore, volumeId: string): Promise<VolumeFacts | null> {
  try {
    return await readVolumeFacts(store, volumeId);
  } catch (err) {
    if (isLoss(err)) return null;
    throw err;
  }
}

export async function firstObject(store: ObjectStore, prefix: string): Promise<StoredObject | null> {
  return (await firstPage(store, prefix))[0] ?? null;
}

/** Skips empty pages, which a versioned bucket returns where many objects were deleted. */
async function firstPage(store: ObjectStore, prefix: string, after?: string): Promise<StoredObject[]> {
  for await (const page of store.list(prefix, after)) if (page.length > 0) return page;
  return [];
}
