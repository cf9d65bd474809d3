/**
 * Up to release 0.14, one record was both a branch and a volume, in cluster.db and in the members' document. Each host
 * converts its own table, and any host the document, so the result depends on nothing but the records. Pure.
 */
import { newestHistory, type MainPeriod, type MainReason } from '../engine/main-periods.js';
import { UNRECORDED_MAJOR } from '../engine/majors.js';

const MAIN = 'main';
/** SHA-256 of an empty script. */
const NO_MASK = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';
const OF_VOLUME =
  'volumeId parentId lsn committedAt createdAt state postgresMajor timeline ordinaryOwner isTold'.split(' ');
const OF_BRANCH =
  'name updatedAt expiresAt isProtected hosts settings database password initSqlDigest allowedDestinations'.split(
    ' ',
  );

export interface Earlier {
  readonly name: string;
  readonly volumeId: string;
  readonly parentId: string;
  readonly createdAt: string;
  readonly postgresMajor?: number | undefined;
  readonly initSqlDigest?: string;
  readonly updatedAt?: string | undefined;
  /** The creation of the branch, or the time at which this volume was kept; absent: `createdAt`. */
  readonly existsSince?: string;
  /** The branch's ID; absent: `volumeId`. */
  readonly identity?: string;
  /** The branches that have had this volume before, the earliest first. */
  readonly formerly?: readonly { readonly identity: string; readonly until: string }[];
  /** Shared by a branch that was restored from its own history, and its former states. */
  readonly lineId?: string;
  /** Until then it was main. */
  readonly keptAt?: string | undefined;
  /** It is the previous state of another branch. */
  readonly isPutAside?: boolean;
  /** It has a false name, and is there for its children. */
  readonly isGivenUp?: boolean;
  readonly isInitVolume?: boolean;
  readonly wasMasked?: boolean;
  readonly history?: readonly MainPeriod[];
  readonly awaitsSettings?: true;
}

/** Returns a list in today's shape (cluster/records/branch-entries.ts), which it may have already. */
export function presentEntries<Entry>(stored: readonly Entry[]): Entry[] {
  const all = stored as readonly Earlier[];
  if (!all.some((one) => 'name' in one)) return [...stored];
  const entries = all.map((one) => {
    const parent = parentIn(all, one);
    return {
      ...fieldsOf(one, OF_VOLUME),
      origin: parent?.isInitVolume ? 'set-up' : isOfLine(one, parent) ? 'own-history' : undefined,
      hasMask: one.wasMasked || (one.initSqlDigest ?? NO_MASK) !== NO_MASK || undefined,
      branch: one.isGivenUp ? undefined : branchOf(all, one),
    };
  });
  // Entries are compared with stored ones, which have no undefined fields.
  return JSON.parse(JSON.stringify(entries)) as Entry[];
}

function branchOf(all: readonly Earlier[], one: Earlier): object {
  const common = { ...fieldsOf(one, OF_BRANCH), id: idOf(one), parentBranchId: parentBranchOf(all, one) };
  if (one.name === MAIN) {
    // Release 0.5 has left the mark in an entry that it replaced and brought back.
    const isAwaiting = one.awaitsSettings && one.history?.at(-1)?.since === one.updatedAt;
    const settingsFrom = isAwaiting ? one.history!.at(-2)!.volumeId : one.history ? undefined : null;
    return { ...common, history: mainHistory(all, one), settingsFrom };
  }
  const { volumeId, postgresMajor = UNRECORDED_MAJOR, existsSince } = one;
  const { createdAt } = withoutInitVolume(all, one);
  const [present, since] = [{ volumeId, postgresMajor }, existsSince ?? createdAt];
  const history =
    one.keptAt !== undefined || one.isPutAside
      ? [{ ...present, since, reason: 'kept' }]
      : (one.identity ?? existsSince) === undefined
        ? [{ ...present, since, reason: 'creation' }]
        : [
            { volumeId: null, postgresMajor: null, since, reason: 'creation' },
            { ...present, since: createdAt, reason: 'restore' },
          ];
  return { ...common, history };
}

/** The branch that had the parent volume when this one was made. A restore from its own history keeps the parent. */
function parentBranchOf(all: readonly Earlier[], one: Earlier): string | undefined {
  const child = withoutInitVolume(all, one);
  const parent = parentIn(all, child);
  // The first volume has no record until main is restored.
  if (!parent) return all.some(({ name }) => name === MAIN) ? undefined : MAIN;
  if (parent.name === MAIN) return MAIN;
  if (isOfLine(one, parent)) return parentBranchOf(all, parent);
  if (parent.keptAt !== undefined && child.createdAt < parent.keptAt) return MAIN;
  const then = parent.formerly?.find(({ until }) => child.createdAt < until);
  const now = then ? all.find(({ identity, volumeId }) => (identity ?? volumeId) === then.identity) : parent;
  return now && !now.isGivenUp ? idOf(now) : undefined;
}

const fieldsOf = (one: Earlier, names: readonly string[]): object =>
  Object.fromEntries(Object.entries(one).filter(([name]) => names.includes(name)));

const idOf = ({ name, identity, volumeId }: Earlier): string =>
  name === MAIN ? MAIN : (identity ?? volumeId);

const parentIn = (all: readonly Earlier[], { parentId }: Earlier): Earlier | undefined =>
  all.find(({ volumeId }) => volumeId === parentId);

const isOfLine = ({ lineId }: Earlier, other?: Earlier): boolean =>
  lineId !== undefined && lineId === other?.lineId;

function withoutInitVolume(all: readonly Earlier[], one: Earlier): Earlier {
  const parent = parentIn(all, one);
  return parent?.isInitVolume ? parent : one;
}

/** Sorts after every time. */
const STILL_MAIN = '~';

/** Releases up to 0.5 record no history, so their changes of main are reconstructed from the times in the records. */
function mainHistory(volumes: readonly Earlier[], main: Earlier): MainPeriod[] {
  // An earlier release leaves the record in the entry of the volume that it replaces.
  const periods = [...newestHistory(volumes.map(({ history }) => history))];
  const recorded = periods.at(-1);
  // An entry tells only of the last time that its volume was main.
  const stays = [
    ...volumes.flatMap((entry) => {
      const isEmptiedMain = entry.isGivenUp && !entry.isInitVolume && entry.identity === undefined;
      const until = entry.keptAt ?? (isEmptiedMain ? entry.existsSince : undefined);
      return until === undefined || until <= (recorded?.since ?? '') ? [] : { entry, until };
    }),
    { entry: main, until: STILL_MAIN },
  ].sort((a, b) => (a.until < b.until ? -1 : 1));
  let knownUntil = recorded?.since ?? (volumes.find(({ parentId }) => parentId === '') ?? main).createdAt;
  for (const { entry, until } of stays) {
    const { volumeId, createdAt, updatedAt = STILL_MAIN, postgresMajor = UNRECORDED_MAJOR } = entry;
    // A rename of a kept state overwrites the time at which it became main.
    const since = [updatedAt < until ? updatedAt : createdAt, knownUntil].sort().at(-1)!;
    const before = periods.at(-1);
    if (since > knownUntil && before !== (recorded ?? null))
      periods.push({ volumeId: null, since: knownUntil, reason: null, postgresMajor: null });
    if (volumeId !== before?.volumeId || since > knownUntil)
      periods.push({ volumeId, since, reason: likelyReason(volumes, entry, periods.at(-1)), postgresMajor });
    knownUntil = until;
  }
  return periods;
}

/** Restores, rewinds and most undos leave the same traces, so they have no reason. */
function likelyReason(
  volumes: readonly Earlier[],
  entry: Earlier,
  before: MainPeriod | undefined,
): MainReason | null {
  if (!before) return 'creation';
  const majorOf = ({ postgresMajor = UNRECORDED_MAJOR }: Earlier): number => postgresMajor;
  let from = parentIn(volumes, entry);
  while (from && (from.isInitVolume || majorOf(from) >= majorOf(entry))) from = parentIn(volumes, from);
  return from?.volumeId === before.volumeId ? 'upgrade' : null;
}
