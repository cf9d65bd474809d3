/** A run of the laboratory: some experiments one after the other, and the files of their results. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../src/base/absent-files.js';
import { DbError, errnoWords, errorMessage } from '../../src/base/errors.js';
import { jsonText } from '../../src/base/printable.js';
import { replaceFile } from '../../src/base/replace-file.js';
import type { Experiment, Plan } from '../../src/experiment/index.js';
import { chartFiles, runFiles } from '../report/report.js';
import { installedPostgres, machine, type Provenance } from '../results/machine.js';
import { FORMAT, RESULTS, type Measured, type Results } from '../results/results.js';
import type { UserModules } from '../servers/user-modules.js';
import { runExperiment, type RunOptions, type Watcher } from './run.js';

/** Where experiments run. */
export interface Site {
  describe(): Promise<Omit<Provenance, 'sources'>>;
  run(experiment: Experiment, options: RunOptions): Promise<Measured>;
}

export const THIS_MACHINE: Site = {
  async describe() {
    const install = await installedPostgres();
    return { machine: machine(), ...(install && { postgres: install.version }) };
  },
  run: runExperiment,
};

export interface LabOptions {
  readonly experiments: readonly Experiment[];
  readonly modules: UserModules;
  readonly site: Site;
  readonly plan: Plan;
  /** A directory that is empty or missing. */
  readonly out: string;
  readonly openaurora: string;
  readonly signal: AbortSignal;
  readonly watcher: Watcher & { begins(experiment: Experiment): void; ends(measured: Measured): void };
}

/**
 * Runs all experiments, even after one that failed, and writes the results after each, so that they survive
 * an interruption. A failed experiment is named in the results, with no figure. Throws LAB_OUT, and the
 * signal's reason.
 */
export async function runLab(options: LabOptions): Promise<Results> {
  const { experiments, modules, site, plan, out, openaurora } = options;
  const isNew = await makeEmpty(out);
  try {
    let results: Results = {
      format: FORMAT,
      openaurora,
      begunAt: new Date().toISOString(),
      ...(await site.describe()),
      plan,
      experiments: [],
      failed: [],
    };
    for (const experiment of experiments) {
      results = await runOne(experiment, results, options);
      if (Object.keys(modules.sources).length > 0) results = { ...results, sources: modules.sources };
      await replaceFile(path.join(out, RESULTS), `${jsonText(results, 2)}\n`);
      for (const [file, text] of runFiles(results)) await replaceFile(path.join(out, file), text);
    }
    return results;
  } catch (err) {
    // An empty directory would only be in the way.
    if (isNew && (await fs.readdir(out)).length === 0) await fs.rmdir(out);
    throw err;
  }
}

/** Runs one experiment, writes its charts, and returns the results with its own added. */
async function runOne(
  experiment: Experiment,
  results: Results,
  { experiments, modules, site, plan, out, signal, watcher }: LabOptions,
): Promise<Results> {
  watcher.begins(experiment);
  const { name } = experiment;
  let measured: Measured;
  try {
    measured = await site.run(experiment, {
      modules,
      plan,
      signal,
      watcher,
      logsTo: path.join(out, `${name}-logs`),
    });
  } catch (err) {
    signal.throwIfAborted();
    // With no other experiment to run, its error becomes the command's.
    if (experiments.length === 1) throw err;
    const reason = errorMessage(err);
    watcher.say(`${reason}${err instanceof DbError && err.hint ? `\n${err.hint}` : ''}`);
    return { ...results, failed: [...results.failed, { name, reason }] };
  }
  for (const [file, svg] of chartFiles(measured)) await fs.writeFile(path.join(out, file), svg);
  watcher.ends(measured);
  const all = [...results.experiments, measured];
  return { ...results, experiments: all };
}

/**
 * Makes the directory, and returns whether it is new. Throws LAB_OUT if it is not empty: two runs must not be
 * mixed.
 */
async function makeEmpty(out: string): Promise<boolean> {
  const hint = 'Name another directory with --out, or remove this one.';
  const refused = (why: string, cause?: unknown): DbError =>
    new DbError('LAB_OUT', `cannot write results to "${out}": ${why}`, { reaction: 'usage', hint, cause });
  try {
    const found = await unlessAbsent(fs.readdir(out), []);
    if (found.length > 0) throw refused('it is not empty');
    return (await fs.mkdir(out, { recursive: true })) !== undefined;
  } catch (err) {
    throw err instanceof DbError ? err : refused(errnoWords(err), err);
  }
}
