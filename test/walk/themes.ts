/**
 * The kinds of episodes. Each favours some steps, because faults hide in sequences of related ones, which equal
 * weights would rarely draw. Any other step can still come.
 */
import { BRANCH_STEPS } from './branch-steps.js';
import { EVERYDAY_STEPS } from './everyday-steps.js';
import { INSTANT_STEPS } from './instant-steps.js';
import { MAIN_STEPS } from './main-steps.js';
import { MOVE_STEPS } from './move-steps.js';

export const STEPS = { ...EVERYDAY_STEPS, ...BRANCH_STEPS, ...MAIN_STEPS, ...MOVE_STEPS, ...INSTANT_STEPS };
export type StepName = keyof typeof STEPS;

export interface Theme {
  readonly beginsWith: 'cluster' | 'plain server';
  /** The probability that it begins with the older major version. */
  readonly oldMajor: number;
  /** A step that is not named has the weight 1. */
  readonly weights: Partial<Record<StepName, number>>;
}

/** These create clusters, which takes as long as several other steps. */
const COSTLY = { export: 0.3, 'lose the cluster': 0.4, 'follow a cluster': 0.4 };
/** For a walk that has left its theme's servers, these lead back. */
const BACK_TO_ONE_CLUSTER = { import: 60, 'follow promote': 30, 'drop the standby': 30, ...COSTLY };
const LOOKING_BACK = {
  '--as-of': 10,
  'table restore': 6,
  'use a branch': 4,
  'give up': 8,
  'before the window': 5,
};

export const THEMES = {
  upgrades: {
    beginsWith: 'cluster',
    oldMajor: 1,
    weights: {
      ...BACK_TO_ONE_CLUSTER,
      ...LOOKING_BACK,
      upgrade: 25,
      'upgrade --undo': 12,
      'restore --to MOMENT': 8,
      'restore --to BRANCH': 6,
      'branch create': 4,
      'config set': 2,
    },
  },
  restores: {
    beginsWith: 'cluster',
    oldMajor: 0.4,
    weights: {
      ...BACK_TO_ONE_CLUSTER,
      ...LOOKING_BACK,
      'restore --to MOMENT': 12,
      'restore --to BRANCH': 10,
      'branch create': 8,
      'branch reset': 5,
      'branch delete': 3,
      'backup start': 3,
      'stop and restore': 5,
      'restore --instant': 6,
      'config set': 3,
      promote: 2,
    },
  },
  storage: {
    beginsWith: 'cluster',
    oldMajor: 0.2,
    weights: {
      ...BACK_TO_ONE_CLUSTER,
      crash: 20,
      'backup start': 20,
      'stop and restore': 6,
      'restore --instant': 14,
      'before the window': 4,
      nodes: 8,
      'branch create': 6,
      '--as-of': 5,
      'use a branch': 3,
      promote: 3,
      restart: 3,
    },
  },
  moves: {
    beginsWith: 'plain server',
    oldMajor: 0.3,
    weights: {
      'follow a plain server': 60,
      'follow promote': 16,
      'the way back': 20,
      'restart the source': 6,
      'follow stop': 4,
      'raise a limit': 5,
      'load without WAL': 4,
      import: 6,
      export: 20,
      'drop the standby': 3,
      crash: 5,
      'branch create': 3,
      'backup start': 2,
      '--as-of': 2,
    },
  },
  regions: {
    beginsWith: 'cluster',
    oldMajor: 0.3,
    weights: {
      import: 60,
      'follow a cluster': 60,
      'switch over': 18,
      'lose a region': 7,
      crash: 6,
      'branch create': 3,
      'backup start': 2,
      '--as-of': 3,
      'config set': 2,
      promote: 0,
    },
  },
} satisfies Record<string, Theme>;
