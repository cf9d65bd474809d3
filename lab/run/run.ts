/** Runs an experiment: sets its points up, measures them in turn, and leaves nothing behind unless it is asked to. */
import { DbError, errorMessage, isDbError } from '../../src/base/errors.js';
import { LabBench, type BaseBench, type Setup } from '../servers/bench.js';
import { UserModules } from '../servers/user-modules.js';
import type { Experiment, Plan, Point, Round, Trial } from '../../src/experiment/index.js';
import type { Measured, MeasuredPoint } from '../results/results.js';
import { inTurns } from '../turns.js';
import { checkPoints, checkedRound, pointName } from './checks.js';

export interface Watcher {
  /** Reports how many of all measurements are done, and the next step. */
  progress(done: number, total: number, next: string): void;
  say(text: string): void;
}

export interface RunOptions {
  readonly plan: Plan;
  readonly signal: AbortSignal;
  readonly watcher: Watcher;
  /** Where the logs of its servers go when it fails. */
  readonly logsTo: string;
  /** Where the directories of its servers go when they have ended. Default: they are removed. */
  readonly keepIn?: string | undefined;
  /** Gets all that is measured so far, before each group but the first. */
  onPartial?(measured: Measured): Promise<void>;
  /** Makes the bench of a group of points. Default: one on this machine. */
  readonly newBench?: () => BaseBench;
  readonly modules?: UserModules;
}

interface Running {
  readonly point: Point;
  readonly trial: Trial;
  readonly servers: readonly Setup[];
  readonly rounds: Round[];
  readonly warnings: string[];
}

/**
 * Measures all points, or throws LAB_FAILED, which names the point that failed and says why, or LAB_EXPERIMENT
 * for an experiment that contradicts itself. Throws the signal's reason when that fires.
 */
export async function runExperiment(experiment: Experiment, options: RunOptions): Promise<Measured> {
  const { plan, watcher, signal } = options;
  const points = experiment.points(plan);
  checkPoints(experiment, points);
  const { name, question, paper, method, expect, charts } = experiment;
  const groups = new Map<string, Point[]>();
  for (const point of points)
    groups.set(point.group ?? '', [...(groups.get(point.group ?? '') ?? []), point]);
  const begun = performance.now();
  const measured = new Map<Point, MeasuredPoint>();
  const total = points.length * plan.rounds;
  const soFar = (): Measured => ({
    ...{ name, question, paper, method, expect, charts },
    tookMs: Math.round(performance.now() - begun),
    // In the order of the experiment, whatever the groups were.
    points: points.flatMap((point) => measured.get(point) ?? []),
  });
  for (const group of groups.values()) {
    if (measured.size > 0) await options.onPartial?.({ ...soFar(), isPartial: true });
    signal.throwIfAborted();
    const step = (what: string, done: number): void =>
      watcher.progress(measured.size * plan.rounds + done, total, what);
    for (const { point, servers, rounds, warnings } of await runGroup(name, group, options, step))
      measured.set(point, {
        series: point.series,
        x: point.x,
        servers,
        rounds,
        ...(warnings.length > 0 && { warnings }),
      });
  }
  return soFar();
}

async function runGroup(
  name: string,
  group: readonly Point[],
  { plan, signal, watcher, logsTo, keepIn, newBench, modules = new UserModules() }: RunOptions,
  step: (what: string, done: number) => void,
): Promise<Running[]> {
  const bench = newBench?.() ?? new LabBench(plan, signal, watcher.say, { findModule: modules.find, keepIn });
  const running: Running[] = [];
  let at = '';
  let failure: { readonly cause: unknown } | null = null;
  const inspect = async ({ warnings }: Running, when: string): Promise<void> => {
    for (const text of await bench.inspect()) {
      warnings.push(`${when}: ${text}`);
      watcher.say(`warning: ${at}, ${when}: ${text}`);
    }
  };
  try {
    for (const point of group) {
      at = pointName(point);
      step(`setting up ${at}`, 0);
      bench.owner = at;
      const trial = await point.prepare(bench);
      running.push({ point, trial, servers: bench.takeSetups(), rounds: [], warnings: [] });
      await inspect(running.at(-1)!, 'set-up');
    }
    let done = 0;
    await inTurns(running, plan.rounds, async (one, round) => {
      signal.throwIfAborted();
      at = pointName(one.point);
      step(`round ${round + 1}, ${at}`, done++);
      bench.owner = at;
      await bench.restoreTables();
      one.rounds.push(checkedRound(await one.trial.measure(round), one.rounds[0]));
      await inspect(one, `round ${round + 1}`);
    });
  } catch (cause) {
    failure = { cause };
  }
  const ends = await Promise.allSettled(running.map(async ({ trial }) => trial.close?.()));
  const end = ends.find((one) => one.status === 'rejected');
  failure ??= end ? { cause: end.reason } : null;
  let logs = 0;
  if (failure !== null && !signal.aborted)
    await bench.saveLogs(logsTo).then(
      (count) => (logs = count),
      (err: unknown) => watcher.say(`the logs could not be saved: ${errorMessage(err)}`),
    );
  await bench.close().catch((cause: unknown) => (failure ??= { cause }));
  if (failure === null) return running;
  signal.throwIfAborted();
  const { cause } = failure;
  const code = (['LAB_SETTINGS', 'LAB_HOST'] as const).find((one) => isDbError(cause, one)) ?? 'LAB_FAILED';
  const hints = [isDbError(cause) && cause.hint, logs > 0 && `The logs of its servers are in ${logsTo}`];
  const hint = hints.filter(Boolean).join('\n');
  const message = `experiment ${name} failed at "${at}": ${errorMessage(cause)}`;
  throw new DbError(code, message, {
    reaction: 'usage',
    cause,
    ...(hint !== '' && { hint }),
  });
}
