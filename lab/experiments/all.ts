/** The laboratory's own experiments, in the order of `aurora lab list`, and the loading of a user's. */
import path from 'node:path';
import { DbError } from '../../src/base/errors.js';
import { loadModule } from '../../src/engine/lab/own-policy.js';
import type { Experiment } from '../../src/experiment/index.js';
import bufferSize from './buffer-size.js';
import hardware from './hardware.js';
import quorums from './quorum.js';
import remoteMemory from './remote-memory.js';
import replay from './replay.js';
import sharedStorage from './shared-storage.js';
import thisMachine from './this-machine.js';
import whatIsShipped from './what-is-shipped.js';

const EXPERIMENTS: readonly Experiment[] = [
  whatIsShipped,
  replay,
  bufferSize,
  quorums,
  sharedStorage,
  hardware,
  remoteMemory,
  thisMachine,
];

const ALL = 'all';
const TEXTS = ['name', 'question', 'paper', 'method', 'expect'] as const;

/** Finds the experiments that a name stands for. A name that looks like a path is a user's module. Throws LAB_UNKNOWN, LAB_MODULE. */
export function chosenExperiments(name: string): readonly Experiment[] {
  if (name === ALL) return EXPERIMENTS;
  if (name.includes(path.sep) || /\.[cm]?[jt]s$/.test(name)) return [ownExperiment(name)];
  return [builtInExperiment(name)];
}

/** Throws LAB_UNKNOWN. */
export function builtInExperiment(name: string): Experiment {
  const found = EXPERIMENTS.find((one) => one.name === name);
  if (found) return found;
  throw new DbError('LAB_UNKNOWN', `there is no experiment "${name}"`, {
    reaction: 'usage',
    hint: `There are: ${EXPERIMENTS.map((one) => one.name).join(', ')}. For an experiment of your own, give the path of its file.`,
  });
}

/** Loads the default export of a module. */
function ownExperiment(file: string): Experiment {
  const bad = (why: string, cause?: unknown): DbError =>
    new DbError('LAB_MODULE', `cannot use the experiment in "${file}": ${why}`, {
      reaction: 'usage',
      hint: 'docs/research/LAB.md says what it exports.',
      cause,
    });
  const loaded = loadModule(file, bad);
  const value: unknown =
    typeof loaded === 'object' && loaded !== null && 'default' in loaded ? loaded.default : loaded;
  if (!isExperiment(value)) throw bad('its default export is not an experiment');
  if (!/^[a-z0-9][a-z0-9-]*$/.test(value.name))
    throw bad('its name may only have lower-case letters, digits and "-"');
  return value;
}

function isExperiment(value: unknown): value is Experiment {
  if (typeof value !== 'object' || value === null) return false;
  const fields = value as Partial<Record<keyof Experiment, unknown>>;
  const hasTexts = TEXTS.every((field) => typeof fields[field] === 'string');
  return hasTexts && typeof fields.points === 'function' && Array.isArray(fields.charts);
}
