/**
 * The volumes in a backup destination. Each is identified by its volume.json, which also shows that the
 * destination is the right one.
 */
import { DbError, isDbError } from '../engine/errors.js';
import { newestHistory, type MainPeriod } from '../engine/main-periods.js';
import { UNRECORDED_MAJOR, type OfMajorVersion } from '../engine/majors.js';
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
import { isName, type ObjectStore, type StoredObject } from './stores/object-store.js';

/** Lists the ids of the volumes that have a volume.json. */
export async function volumesIn(store: ObjectStore): Promise<string[]> {
  const found: string[] = [];
  for (let first = await firstObject(store, ''); first;) {
    const [directory = '', inside] = first.name.split('/');
    const isSubdirectory = inside !== undefined;
    if (isSubdirectory && isName(directory) && (await store.head(`${directory}/${VOLUME_OBJECT}`)))
      found.push(directory);
    // "0" sorts right after "/", so this skips the rest of the volume.
    first = await firstObject(store, '', isSubdirectory ? `${directory}0` : directory);
  }
  return found;
}

/**
 * Describes each volume in a line: those of `history` in its order, after the others. The times come from the store,
 * so no encryption key is needed.
 */
export async function describeVolumes(
  store: ObjectStore,
  ids: readonly string[],
  history: readonly MainPeriod[],
): Promise<string[]> {
  const text = (ms: number): string => formatMicros(microsOf(new Date(ms - (ms % 1000))));
  const lines: { period: number; logMs: number; line: string }[] = [];
  for (const id of ids) {
    let [baseMs, logMs] = [Infinity, 0];
    for (const prefix of [BASES, TAIL, WALS])
      for await (const page of store.list(`${id}/${prefix}`))
        for (const { name, modified } of page) {
          if (prefix !== BASES) logMs = Math.max(logMs, modified.getTime());
          else if (name.includes('/manifest.')) baseMs = Math.min(baseMs, modified.getTime());
        }
    const base = baseMs === Infinity ? 'no base backup' : `oldest base backup from ${text(baseMs)}`;
    const log = logMs === 0 ? 'no WAL' : `newest WAL from ${text(logMs)}`;
    const facts = await knownFacts(store, id);
    const major = facts ? `PostgreSQL ${facts.postgresMajor ?? UNRECORDED_MAJOR}, ` : '';
    const period = history.findLastIndex(({ volumeId }) => volumeId === id);
    lines.push({ period, logMs, line: `${store.url}/${id}  ${major}${base}, ${log}` });
  }
  return lines.sort((a, b) => a.period - b.period || a.logMs - b.logMs).map(({ line }) => line);
}

/** The newest history of main that names the volume `ofId`; empty if none of these volumes has one. */
export async function historyIn(
  store: ObjectStore,
  ids: readonly string[],
  ofId: string,
): Promise<readonly MainPeriod[]> {
  const copies: (readonly MainPeriod[])[] = [];
  for (const id of ids) copies.push(newestHistory([(await knownFacts(store, id))?.mainHistory]));
  return newestHistory(copies.filter((copy) => copy.some(({ volumeId }) => volumeId === ofId)));
}

/** Leaves out the volumes that are known to be branches, and never to have been main. */
export async function withoutBranches(store: ObjectStore, ids: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  for (const id of ids) {
    const facts = await knownFacts(store, id);
    if (!facts?.isBranch || facts.mainHistory) found.push(id);
  }
  return found;
}

/** Changes a volume's volume.json, if it has one. Throws the errors of ObjectStore. */
export async function amendVolumeFacts(
  store: ObjectStore,
  volumeId: string,
  change: Pick<VolumeFacts, 'mainHistory' | keyof typeof NOT_CLOSED>,
): Promise<void> {
  const there = await readableFacts(store, volumeId);
  if (there) await writeVolumeFacts(store, { ...there, ...change });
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

/** As readableFacts(), for a volume that may be a later release's. */
function knownFacts(store: ObjectStore, volumeId: string): Promise<VolumeFacts | null> {
  return readableFacts(store, volumeId).catch((err: unknown) => {
    if (isDbError(err, 'BACKUP_FORMAT')) return null;
    throw err;
  });
}

export async function readableFacts(store: ObjectStore, volumeId: string): Promise<VolumeFacts | null> {
  try {
    return await readVolumeFacts(store, volumeId);
  } catch (err) {
    if (isLoss(err)) return null;
    throw err;
  }
}

/** Skips empty pages, which a versioned bucket returns where many objects were deleted. */
export async function firstObject(
  store: ObjectStore,
  prefix: string,
  after?: string,
): Promise<StoredObject | null> {
  for await (const [first] of store.list(prefix, after)) if (first) return first;
  return null;
}
