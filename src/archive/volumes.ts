/**
 * The volumes in a backup destination. Each is identified by its volume.json, which also shows that the
 * destination is the right one.
 */
import { DbError } from '../engine/errors.js';
import type { OfMajorVersion } from '../engine/majors.js';
import { formatMicros, microsOf } from '../engine/moment.js';
import { BASES, TAIL, VOLUME_OBJECT, WALS } from './format/names.js';
import { isKeyOf, isLoss, readVolumeFacts, writeVolumeFacts, type VolumeFacts } from './format/volume.js';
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
 * Describes each volume in a line, the one with the newest WAL last. The times come from the store, so no
 * encryption key is needed.
 */
export async function describeVolumes(store: ObjectStore, ids: readonly string[]): Promise<string[]> {
  const text = (ms: number): string => formatMicros(microsOf(new Date(ms - (ms % 1000))));
  const lines: { logMs: number; line: string }[] = [];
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
    lines.push({ logMs, line: `${store.url}/${id}  ${base}, ${log}` });
  }
  return lines.sort((a, b) => a.logMs - b.logMs).map(({ line }) => line);
}

export interface OwnVolume extends OfMajorVersion {
  readonly volumeId: string;
  readonly systemIdentifier: string | undefined;
  readonly key: Buffer | null;
  /** The timeline in the names of its segments. */
  readonly timeline: number;
  /** The copy of volume.json in the settings; after a restore in place it is the former volume's. */
  readonly copy: VolumeFacts | undefined;
}

/**
 * Finds the volume's volume.json. If it is missing, writes it again, provided that other objects prove this
 * to be the configured destination: the volume's own, or those of the volume that it replaced in an in-place
 * restore. Returns null without such proof, as in the empty mount point of an unmounted disk. Throws the
 * errors of ObjectStore.
 */
export async function recoverVolumeFacts(store: ObjectStore, own: OwnVolume): Promise<VolumeFacts | null> {
  const { volumeId, timeline, copy, postgresMajor } = own;
  const there = await readableFacts(store, volumeId);
  if (there) return there;
  const model = copy && (await firstObject(store, `${volumeId}/`)) ? copy : await relativeOf(store, own);
  return model && writeVolumeFacts(store, { ...model, volumeId, timeline, postgresMajor });
}

/** Builds the error for a configured destination that lacks the volume. */
export function volumeGone({ url }: ObjectStore, volumeId: string): DbError {
  return new DbError(
    'BACKUP_NONE',
    `${url} has no ${volumeId}/${VOLUME_OBJECT}: it is not mounted, or backups were removed`,
    {
      reaction: 'usage',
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

async function readableFacts(store: ObjectStore, volumeId: string): Promise<VolumeFacts | null> {
  try {
    return await readVolumeFacts(store, volumeId);
  } catch (err) {
    if (isLoss(err)) return null;
    throw err;
  }
}

/** Skips empty pages, which a versioned bucket returns where many objects were deleted. */
async function firstObject(store: ObjectStore, prefix: string, after?: string): Promise<StoredObject | null> {
  for await (const [first] of store.list(prefix, after)) if (first) return first;
  return null;
}
