/**
 * Reads main's history from the registry's entries. Earlier releases record none, so their changes of main are
 * reconstructed from the times in the entries. Pure.
 */
import { newestHistory, type MainPeriod, type MainReason } from '../../../engine/main-periods.js';
import { UNRECORDED_MAJOR } from '../../../engine/majors.js';

/** The fields of a registry's entry that tell of it. */
export interface HistoryEntry {
  readonly volumeId: string;
  readonly parentId: string;
  readonly createdAt: string;
  readonly postgresMajor?: number | undefined;
  readonly existsSince?: string | undefined;
  readonly updatedAt?: string | undefined;
  readonly keptAt?: string | undefined;
  readonly isGivenUp?: boolean;
  readonly isInitVolume?: boolean;
  readonly history?: readonly MainPeriod[] | undefined;
}

/** Sorts after every time. */
const STILL_MAIN = '~';

/** The earliest period comes first, and the last is main's. */
export function mainHistory(volumes: readonly HistoryEntry[], main: HistoryEntry): MainPeriod[] {
  // An earlier release leaves the record in the entry of the volume that it replaces.
  const periods = [...newestHistory(volumes.map(({ history }) => history))];
  const recorded = periods.at(-1);
  // An entry tells only of the last time that its volume was main.
  const stays = [
    ...volumes.flatMap((entry) => {
      const until = entry.keptAt ?? (entry.isGivenUp && !entry.isInitVolume ? entry.existsSince : undefined);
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
  volumes: readonly HistoryEntry[],
  entry: HistoryEntry,
  before: MainPeriod | undefined,
): MainReason | null {
  if (!before) return 'creation';
  const from = upgradedFrom(volumes, entry);
  return from !== null && from === before.volumeId ? 'upgrade' : null;
}

/** The nearest volume of an earlier major version that this one was made from. */
function upgradedFrom(volumes: readonly HistoryEntry[], entry: HistoryEntry): string | null {
  const majorOf = ({ postgresMajor = UNRECORDED_MAJOR }: HistoryEntry): number => postgresMajor;
  const parentOf = ({ parentId }: HistoryEntry): HistoryEntry | undefined =>
    volumes.find(({ volumeId }) => volumeId === parentId);
  for (let at = parentOf(entry); at; at = parentOf(at))
    if (!at.isInitVolume && majorOf(at) < majorOf(entry)) return at.volumeId;
  return null;
}

/** The volume that was main until its major version last rose to the present one, and that time; null: none was. */
export function beforeUpgrade(
  volumes: readonly HistoryEntry[],
  main: HistoryEntry,
): { volumeId: string; until: string } | null {
  const history = mainHistory(volumes, main);
  const present = history.at(-1)!.postgresMajor!;
  const at = history.findLastIndex(({ postgresMajor }) => postgresMajor !== null && postgresMajor < present);
  const volumeId = history[at]?.volumeId ?? null;
  if (volumeId === null) return null;
  // A later state of that version may have been main while nothing was recorded.
  const isCertain = history.slice(at).every((period) => period.volumeId !== null);
  return isCertain || upgradedFrom(volumes, main) === volumeId
    ? { volumeId, until: history[at + 1]!.since }
    : null;
}
