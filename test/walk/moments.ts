/** Chooses earlier moments, and names them as a user would. */
import type { Cluster } from './cluster.js';
import type { Branch, Moment } from './model.js';
import type { World } from './world.js';

/** The manual does not promise that a branch gets main's window. */
const DEFAULT_WINDOW_MS = 600_000;

export interface Chosen {
  readonly moment: Moment;
  /** Its time or its LSN. */
  readonly text: string;
  /** Tells whether a command's output is a refusal that the manual allows. */
  excuses(output: string): boolean;
}

/** An LSN means one of the branch's present volume. A time of main means whichever volume was main then. */
export function someMoment(world: World, cluster: Cluster, branch: Branch): Chosen {
  const { random } = world;
  const { main, past } = cluster.model;
  const own = branch.volume.moments;
  const isByTime = branch === main ? past.length > 0 && random.chance(0.65) : random.chance(0.4);
  let moments = isByTime && branch === main ? past : own;
  // Each volume gets the same chance, however few moments it has.
  const volume = random.pick([...new Set(moments.map((one) => one.volume))]);
  moments = moments.filter((one) => one.volume === volume);
  const isShort = cluster.historyWindowMs <= 60_000;
  const moment = random.pick(isShort || random.chance(0.3) ? moments.slice(-3) : moments);
  const windowMs = past.includes(moment)
    ? cluster.historyWindowMs
    : Math.min(cluster.historyWindowMs, DEFAULT_WINDOW_MS);
  const isOld = (): boolean => Date.now() - new Date(moment.time).getTime() > windowMs;
  return {
    moment,
    text: isByTime ? moment.time : moment.lsn,
    excuses: (output) =>
      (moment.mayBeGone || isOld()) &&
      !output.includes('wrong data') &&
      /history|given up|no longer/.test(output),
  };
}

/** The branches that have moments. Main is there twice, because most mistakes are made in it. */
export function withMoments({ model }: Cluster): Branch[] {
  return [model.main, model.main, ...model.branches].filter(({ volume }) => volume.moments.length > 0);
}

export const hasMoments = ({ model }: Cluster): boolean => model.main.volume.moments.length > 0;
