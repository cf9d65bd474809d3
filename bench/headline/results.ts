/** The results of the headline benchmark: their file, and the ratios that the manual shows and the nightly run checks. */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { areApart, spreadOf, type Spread } from '../../lab/report/spread.js';
import type { Machine } from '../../lab/results/machine.js';

/** From the package's root. */
export const RESULTS_FILE = 'docs/performance.json';

export const OURS = 'OpenAurora';
export const STANDBYS = 'PostgreSQL with two standbys';
export const ALONE = 'PostgreSQL alone';
/** Another build of OpenAurora. */
export const EARLIER = 'earlier';
export const OTHERS = [STANDBYS, ALONE] as const;

/** Their figures are for one transaction. */
export const TRANSACTIONS = ['read-only', 'write-only', 'read-write', 'one client'] as const;
export const STATEMENTS = ['load', 'cold scan', 'warm scan', 'cold lookups', 'update'] as const;
/** These have an elapsed time only. */
export const OPERATIONS = ['copy', 'wake', 'failover'] as const;
export const WORKLOADS = [...TRANSACTIONS, ...STATEMENTS, ...OPERATIONS];
export type Workload = (typeof WORKLOADS)[number];

/** Elapsed time, or processor time. In each round, the copies are numbered from the busiest one. */
export type Part = 'elapsed' | 'compute' | `copy ${number}`;
export const figureName = (workload: Workload, part: Part): string => `${workload}: ${part}`;

export interface Size {
  /** Of sysbench's table. */
  readonly rows: number;
  /** Of each load of sysbench's. */
  readonly seconds: number;
  /** Of pgbench's tables. */
  readonly scale: number;
  readonly rounds: number;
}

/** Each has its unit in large-table.ts. The rates after a fault are those of its first seconds. */
export type LargeFigure =
  | 'load'
  | 'updates'
  | 'wal'
  | 'branch'
  | 'branch reads'
  | 'replica'
  | 'replica scan'
  | 'distant scan'
  | 'background'
  | Fault
  | `${'before' | 'after'} ${Fault}`;
export const FAULTS = ['failover', 'crash'] as const;
export type Fault = (typeof FAULTS)[number];

export interface LargeSize {
  readonly rows: number;
  /** Of each load. */
  readonly seconds: number;
  readonly clients: number;
  /** Updates a second of a branch's parent. */
  readonly parentRate: number;
}

/** The run at the second size. */
export interface LargeResults extends Pick<
  Results,
  'date' | 'release' | 'postgres' | 'machine' | 'tookSeconds'
> {
  readonly size: LargeSize;
  /** Of the database after the load. */
  readonly bytes: number;
  /** PostgreSQL's, on both systems. */
  readonly settings: Readonly<Record<string, string>>;
  /** The values of each round, by system. */
  readonly figures: Readonly<Partial<Record<LargeFigure, Readonly<Record<string, readonly number[]>>>>>;
  /** In each round: `warm`, or the reason for a cold start. */
  readonly starts: Readonly<Record<Fault, readonly string[]>>;
}

export interface EverydaySize extends Pick<Size, 'scale' | 'rounds'> {
  /** Of the bulk jobs. */
  readonly rows: number;
  readonly tables: number;
  readonly nodes: number;
}

/** The run of the everyday jobs. Its figures are by the jobs' titles. */
export interface EverydayResults extends Pick<
  Results,
  'date' | 'release' | 'postgres' | 'machine' | 'tookSeconds' | 'figures'
> {
  readonly size: EverydaySize;
  /** The release of the other build, if one took part. */
  readonly earlier?: string | undefined;
}

export interface Results {
  readonly date: string;
  readonly release: string;
  readonly postgres: string;
  readonly sysbench: string;
  readonly machine: Machine;
  readonly size: Size;
  readonly clients: number;
  readonly sharedBuffers: string;
  readonly tookSeconds: number;
  /** The milliseconds of each round, by `figureName` and by system. */
  readonly figures: Readonly<Record<string, Readonly<Record<string, readonly number[]>>>>;
  /** These two have commands of their own, and may be of another day and release. */
  readonly large?: LargeResults | undefined;
  readonly everyday?: EverydayResults | undefined;
}

export const readResults = (root: string): Results =>
  JSON.parse(readFileSync(path.join(root, RESULTS_FILE), 'utf8')) as Results;

/** With four digits of each measurement, and the rounds of a figure on one line. */
export function resultsText(results: Results): string {
  const rounded = (_: string, value: unknown): unknown =>
    typeof value === 'number' && !Number.isInteger(value) ? Number(value.toPrecision(4)) : value;
  const text = JSON.stringify(results, rounded, 2);
  return `${text.replace(/\[\n[^\]]*\]/g, (list) => list.replace(/\s+/g, '').replaceAll(',', ', '))}\n`;
}

/** Null if the system has no such figure. */
export function spreadFor(results: Results, workload: Workload, part: Part, system: string): Spread | null {
  const rounds = results.figures[figureName(workload, part)]?.[system];
  return rounds ? spreadOf(rounds) : null;
}

/**
 * The speed of `system` as a multiple of that of `other`: the ratio of their median times, and the range of the
 * ratios within each round. Null if one of them has no such figure.
 */
export function speedRatio(
  results: Results,
  workload: Workload,
  system: string,
  other: string,
): Spread | null {
  const { [system]: own, [other]: theirs } = results.figures[figureName(workload, 'elapsed')] ?? {};
  if (!own || !theirs) return null;
  return {
    ...spreadOf(own.map((ms, round) => theirs[round]! / ms)),
    median: spreadOf(theirs).median / spreadOf(own).median,
  };
}

/** Runs of one build on a shared machine differ by a fifth and more. */
const KEPT_SHARE = 2 / 3;

/**
 * Describes each ratio that has clearly fallen: by over a third, and in every round below all published rounds. A
 * ratio that is no longer measured counts too. On a faster machine PostgreSQL can gain more than OpenAurora, so a
 * ratio counts only if OpenAurora's own time has risen as well.
 */
export function fallenRatios(published: Results, now: Results): string[] {
  return WORKLOADS.flatMap((workload) =>
    OTHERS.flatMap((other) => {
      const [was, is] = [published, now].map((results) => speedRatio(results, workload, OURS, other));
      if (!was) return [];
      const [ownWas, ownIs] = [published, now].map((results) =>
        spreadFor(results, workload, 'elapsed', OURS),
      );
      if (is && !(is.median < KEPT_SHARE * was.median && areApart(was, is) && ownIs!.median > ownWas!.high))
        return [];
      const text = is?.median.toPrecision(2) ?? 'not measured';
      return [
        `${workload}, against ${other}: ${text}, where the published run has ${was.median.toPrecision(2)}`,
      ];
    }),
  );
}
