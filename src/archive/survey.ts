/**
 * A survey of a volume's backups: checks that every object that a base backup needs exists at the
 * destination. A manifest only shows that a base backup was once complete; lifecycle rules, cron jobs and
 * people remove objects later.
 */
import { DbError, reworded } from '../base/errors.js';
import { formatLsn, lsn, parseLsn, type Lsn } from '../engine/lsn.js';
import { assertComplete } from './base/completeness.js';
import { LogListing } from './log/log-listing.js';
import {
  idsAmong,
  logBegin,
  manifestName,
  readManifest,
  readPacks,
  type BaseManifest,
} from './base/page-index.js';
import { baseLsn, BASES, PACKS, type SegmentForm } from './format/names.js';
import { ancestorsOf, isLoss, type VolumeFacts, type VolumeStore, type Written } from './format/volume.js';
import { awaitedLater } from './stores/ahead.js';
import { noObject } from './stores/object-store.js';

/** A range of WAL that starts at a base backup, so that any point in it can be restored. */
export interface Restorable {
  readonly base: BaseManifest;
  readonly end: Lsn;
  /** One of its packs that is in an archive storage class, if there is any. */
  readonly archived?: Written;
}

export interface BrokenBase {
  readonly id: string;
  /** Null: its manifest cannot be read. */
  readonly base: BaseManifest | null;
  /** The first thing that was found wrong. */
  readonly error: DbError;
}

export interface BrokenJson {
  id: string;
  problem: string;
}

/** All lists are sorted oldest first. */
export interface Survey {
  readonly ids: readonly string[];
  readonly whole: readonly Restorable[];
  readonly broken: readonly BrokenBase[];
  /**
   * The farthest LSN in any object's name, or where the backups were closed. WAL is missing when no base backup leads
   * there.
   */
  readonly knownEnd: Lsn;
}

export interface SurveyOptions {
  /** Leaves out the base backups before the newest that is whole. */
  readonly newestOnly?: boolean;
  /** Objects that were read and found damaged, which a listing does not show. */
  readonly damaged?: ReadonlyMap<string, DbError>;
}

const BASES_AT_ONCE = 8;

/**
 * Costs a listing of the volume's objects, and two small reads for each base backup. Of one that does not count
 * its blocks, the rows and the index are read too. Throws the same errors as ObjectStore, BACKUP_FORMAT.
 */
export async function surveyBackups(
  store: VolumeStore,
  form: SegmentForm & Partial<Pick<VolumeFacts, 'closedLsn' | 'volumeId' | 'lineage'>>,
  { newestOnly = false, damaged = new Map() }: SurveyOptions = {},
): Promise<Survey> {
  // Manifests are listed first, because everything that they refer to was written before them.
  const ofBases = await store.sizes(BASES);
  const inArchive = new Set<string>();
  const listing = awaitedLater(
    Promise.all([
      store.sizes(PACKS, (name) => inArchive.add(name)),
      LogListing.read(store, form, { without: damaged }),
    ]),
  );

  async function requireAll(objects: readonly Written[], sizes: ReadonlyMap<string, number>): Promise<void> {
    for (const { name, bytes } of objects) {
      if (damaged.has(name)) throw damaged.get(name)!;
      // Listings of some servers lag behind.
      const found = sizes.get(name) ?? (await store.has(name))?.bytes;
      if (found === undefined) throw store.absent(name);
      if (found !== bytes) throw store.damaged(name, `it has ${found} bytes instead of ${bytes}`);
    }
  }

  async function examine(id: string): Promise<Restorable | BrokenBase> {
    let base: BaseManifest | null = null;
    try {
      base = await readManifest(store, id);
      if (damaged.has(manifestName(id))) throw damaged.get(manifestName(id))!;
      await requireAll([base.rows, ...base.index, base.packs], ofBases);
      const packs = await readPacks(store, base);
      const [ofPacks, log] = await listing;
      await requireAll(packs, ofPacks);
      if (base.blocks === undefined) await assertComplete(store, form, base);
      const { end } = log.from(logBegin(base));
      if (end < base.lsn)
        throw noObject(store.objects.url, `WAL from ${formatLsn(end)} to ${formatLsn(base.lsn)}`);
      const archived = packs.findLast(({ name }) => inArchive.has(name));
      return { base, end, ...(archived && { archived }) };
    } catch (error) {
      if (!isLoss(error)) throw error;
      return { id, base, error };
    }
  }

  const listed = idsAmong([...ofBases.keys()]);
  const ids = listed.filter((id) => !store.isInherited(id));
  const found: (Restorable | BrokenBase)[] = [];
  for (const left = [...ids]; left.length > 0;) {
    found.unshift(...(await Promise.all(left.splice(newestOnly ? -1 : -BASES_AT_ONCE).map(examine))));
    if (newestOnly && 'end' in found[0]!) break;
  }
  // Of the ancestors' base backups, only the newest that is whole is shown, as long as it leads into this volume's WAL.
  for (const id of listed.filter((one) => store.isInherited(one)).reverse()) {
    const one = await examine(id);
    if ('error' in one) continue;
    if (one.end >= ancestorsOf(form)[0]!.lsn) {
      found.unshift(one);
      ids.unshift(id);
    }
    break;
  }
  const [, log] = await listing;
  const closedEnd = form.closedLsn === undefined ? 0 : parseLsn(form.closedLsn);
  return {
    ids,
    whole: found.filter((one) => 'end' in one),
    broken: found.filter((one) => 'error' in one),
    knownEnd: lsn(Math.max(log.farthest, closedEnd, ...ids.slice(-1).map(baseLsn))),
  };
}

/** Finds the base backup of this id. Throws BACKUP_NONE, or what is wrong with it. */
export function requireBase({ whole, broken }: Survey, id: string): Restorable {
  const found = whole.find(({ base }) => base.id === id);
  if (found) return found;
  const hint = 'List the base backups with: aurora backup list [URL]';
  const lost = broken.find((one) => one.id === id);
  if (!lost) throw new DbError('BACKUP_NONE', `there is no base backup "${id}"`, { hint });
  throw reworded(lost.error, brokenText(lost), { reaction: 'corrupt', hint });
}

export function brokenText({ id, error }: BrokenBase): string {
  return `base backup ${id} cannot be restored: ${error.message}`;
}

export function brokenJson(broken: BrokenBase): BrokenJson {
  return { id: broken.id, problem: brokenText(broken) };
}

/** Describes the ranges between base backups that cannot be restored. */
export function gapsBetween(whole: readonly Restorable[]): string[] {
  return whole.flatMap(({ end }, i) => {
    const next = whole[i + 1]?.base;
    return next && end < next.lsn
      ? [`WAL is missing between ${formatLsn(end)} and ${formatLsn(next.lsn)}`]
      : [];
  });
}

/** Says why the state as of `wanted` cannot be restored; null when it can. */
export function shortfall({ whole, broken }: Survey, wanted: Lsn): string | null {
  const [newest, lost] = [whole.at(-1), broken.at(-1)];
  if (!newest)
    return lost ? `no base backup is complete; ${brokenText(lost)}` : 'there is no complete base backup';
  return newest.end < wanted ? logGone(newest, wanted).message : null;
}

/**
 * Builds the error for a base backup whose WAL ends before `wanted`, an LSN that the volume is known to have
 * reached.
 */
export function logGone({ base, end }: Restorable, wanted: Lsn): DbError {
  return new DbError(
    'BACKUP_LOG_GONE',
    `WAL is missing or damaged: base backup ${base.id} can be restored only up to ${formatLsn(end)}, but the volume reached ${formatLsn(wanted)}`,
    { hint: `Restore what came before with --target-lsn ${formatLsn(end)}.` },
  );
}
