/** A run of the laboratory: some experiments one after the other, and the files of their results. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { readIfThere, unlessAbsent } from '../../src/base/absent-files.js';
import { DbError, errnoWords, errorMessage } from '../../src/base/errors.js';
import { packageRoot } from '../../src/base/package-root.js';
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
  /** The servers' directories are moved there when they have ended. */
  readonly keeps?: boolean;
  readonly openaurora: string;
  readonly signal: AbortSignal;
  readonly watcher: Watcher & { begins(experiment: Experiment): void; ends(measured: Measured): void };
}

/**
 * Runs all experiments, even after one that failed, and writes the results after each group of points, so that they
 * survive an interruption. A failed experiment is named in the results. Throws LAB_OUT, and the
 * signal's reason.
 */
export async function runLab(options: LabOptions): Promise<Results> {
  const { experiments, site, plan, out, openaurora, watcher } = options;
  const uncommitted = readIfThere(path.join(packageRoot(), 'dist', 'uncommitted.patch'));
  const isNew = await makeEmpty(out);
  try {
    let results: Results = {
      format: FORMAT,
      openaurora,
      ...(uncommitted && { uncommitted }),
      begunAt: new Date().toISOString(),
      ...(await site.describe()),
      plan,
      experiments: [],
      failed: [],
    };
    for (const { name, machine: of } of results.hosts ?? [{ name: 'this machine', machine: results.machine }])
      if (of.load > of.processors / 2)
        watcher.say(
          `warning: ${name} is busy, which distorts all times: its load average is ${of.load.toFixed(1)} with ${of.processors} processors`,
        );
    for (const experiment of experiments) results = await runOne(experiment, results, options);
    return results;
  } catch (err) {
    // An empty directory would only be in the way.
    if (isNew && (await fs.readdir(out)).length === 0) await fs.rmdir(out);
    throw err;
  }
}

/** Runs one experiment, writes its files, and returns the results with its own added. */
async function runOne(
  experiment: Experiment,
  before: Results,
  { experiments, modules, site, plan, out, keeps, signal, watcher }: LabOptions,
): Promise<Results> {
  watcher.begins(experiment);
  const { name } = experiment;
  let results = before;
  const save = async (change: Partial<Results>): Promise<void> => {
    const { sources } = modules;
    results = { ...results, ...change, ...(Object.keys(sources).length > 0 && { sources }) };
    await replaceFile(path.join(out, RESULTS), `${jsonText(results, 2)}\n`);
    for (const [file, text] of runFiles(results)) await replaceFile(path.join(out, file), text);
  };
  const add = (one: Measured): Promise<void> => save({ experiments: [...before.experiments, one] });
  let measured: Measured;
  try {
    measured = await site.run(experiment, {
      modules,
      plan,
      signal,
      watcher,
      logsTo: path.join(out, `${name}-logs`),
      keepIn: keeps ? path.join(out, `${name}-servers`) : undefined,
      onPartial: add,
    });
  } catch (err) {
    const isPartial = results !== before;
    if (isPartial) watcher.say(`the groups that have finished are in ${out}, marked as a partial run`);
    signal.throwIfAborted();
    const reason = errorMessage(err);
    if (isPartial || experiments.length > 1) await save({ failed: [...before.failed, { name, reason }] });
    // With no other experiment to run, its error becomes the command's.
    if (experiments.length === 1) throw err;
    watcher.say(`${reason}${err instanceof DbError && err.hint ? `\n${err.hint}` : ''}`);
    return results;
  }
  await add(measured);
  for (const [file, svg] of chartFiles(measured)) await fs.writeFile(path.join(out, file), svg);
  watcher.ends(measured);
  return results;
}

/**
 * Makes the directory, and returns whether it is new. Throws LAB_OUT if it is not empty: two runs must not be
 * mixed.
 */
export async function makeEmpty(out: string, what = 'results'): Promise<boolean> {
  const hint = `Name another directory${what === 'results' ? ' with --out' : ''}, or remove this one.`;
  const refused = (why: string, cause?: unknown): DbError =>
    new DbError('LAB_OUT', `cannot write ${what} to "${out}": ${why}`, { reaction: 'usage', hint, cause });
  try {
    const found = await unlessAbsent(fs.readdir(out), []);
    if (found.length > 0) throw refused('it is not empty');
    return (await fs.mkdir(out, { recursive: true })) !== undefined;
  } catch (err) {
    throw err instanceof DbError ? err : refused(errnoWords(err), err);
  }
}
