/** The framework of all benchmarks: settings from the environment, the laboratory's bench, and Markdown. */
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { Interrupt } from '../src/cluster/operation/interrupt.js';
import type { Plan } from '../src/experiment/index.js';
import { machineText } from '../lab/report/report.js';
import { machine } from '../lab/results/machine.js';
import { LabBench } from '../lab/servers/bench.js';
import { removeLeftovers } from '../lab/servers/leftovers.js';

export { table } from '../lab/markdown.js';

/** Benchmarks choose their own rounds and times; a load that names no time is a warm-up of 5 s. */
const PLAN: Plan = { quick: false, rounds: 1, seconds: 5 };
const INTERRUPTED_STATUS = 130;

export const numberSetting = (name: string, otherwise: number): number =>
  Number(process.env[name] ?? otherwise);

/** Reads a list with commas; "" is the empty list. */
export const listSetting = (name: string, otherwise: string): string[] =>
  (process.env[name] ?? otherwise).split(',').filter(Boolean);

export const numbersSetting = (name: string, otherwise: string): number[] =>
  listSetting(name, otherwise).map(Number);

/** Reads a list of some of `names`; default: all. Throws for any other name. */
export function namesSetting<Name extends string>(name: string, names: readonly Name[]): Name[] {
  const chosen = listSetting(name, names.join());
  const unknown = chosen.find((one) => !names.includes(one as Name));
  if (unknown !== undefined) throw new Error(`${name}: "${unknown}" is not one of ${names.join(', ')}`);
  return names.filter((one) => chosen.includes(one));
}

/** Reports progress. Standard output is for the results. */
export const say = (line: string): void => void process.stderr.write(`${line}\n`);

export const print = (...paragraphs: string[]): void =>
  void process.stdout.write(`${paragraphs.join('\n\n')}\n`);

/**
 * Runs `work` on a bench of its own, whose servers and files are removed afterwards. A failure keeps the
 * servers' logs. An interruption does not wait for the work: it closes the bench and ends the process.
 */
export async function onBench<T>(work: (bench: LabBench) => Promise<T>): Promise<T> {
  // A node that dies must fail the benchmark, not come back and spoil its figures.
  process.env['AURORA_RESTART'] = 'off';
  await removeLeftovers(say);
  const interrupt = new Interrupt();
  const { signal } = interrupt;
  const interrupted = once(signal, 'abort').then(() => Promise.reject(signal.reason as Error));
  const bench = await LabBench.open(PLAN, signal, say);
  try {
    return await Promise.race([work(bench), interrupted]);
  } catch (err) {
    if (!signal.aborted) await keepLogs(bench);
    throw err;
  } finally {
    await bench.close();
    interrupt.release();
    if (signal.aborted) process.exit(INTERRUPTED_STATUS);
  }
}

async function keepLogs(bench: LabBench): Promise<void> {
  const dir = await fs.mkdtemp(path.join(os.tmpdir(), 'oa-bench-logs-'));
  if ((await bench.saveLogs(dir)) > 0) say(`the logs of the servers are in ${dir}`);
  else await fs.rmdir(dir);
}

/** Measures how long `work` takes, in milliseconds. */
export async function timed(work: () => Promise<unknown>): Promise<number> {
  const begun = performance.now();
  await work();
  return performance.now() - begun;
}

export const secondsText = (ms: number, digits = 2): string => (ms / 1000).toFixed(digits);

/** Describes the machine. Call it before the measurements, whose own load it would report otherwise. */
export const describeMachine = (): string => machineText(machine());

export type Goal = readonly [goal: string, isMet: boolean];

/** Lists the goals, and sets the exit status to 1 if one is missed. */
export function judge(goals: readonly Goal[]): string {
  if (goals.some(([, isMet]) => !isMet)) process.exitCode = 1;
  return goals.map(([goal, isMet]) => `- ${isMet ? 'met' : '**missed**'}: ${goal}`).join('\n');
}
