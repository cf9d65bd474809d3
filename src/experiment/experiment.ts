/** The type of an experiment: a question, points that are measured in turn, and the charts that answer it. */
import type { Distribution, Plan } from './basics.js';
import type { Bench } from './bench.js';
import type { Chart } from './chart.js';

export interface Experiment {
  /** Short, in lower case with hyphens: `aurora lab run NAME`. */
  readonly name: string;
  readonly question: string;
  /** The paper that raised the question: authors, title, where and when it appeared, and what it found. */
  readonly paper: string;
  /** The set-up, the load, and the measurements of a round. */
  readonly method: string;
  /** The expected result, and its reason. */
  readonly expect: string;
  /** Lists the points to compare. Each point is set up once, and measured in each round. */
  points(plan: Plan): readonly Point[];
  readonly charts: readonly Chart[];
}

export interface Point {
  /** The series of the point: one line, or one colour of bars. Unique together with `x`. */
  readonly series: string;
  readonly x: number | string;
  /**
   * Points of the same group run at the same time, and take turns in each round; groups come one after the
   * other. Default: all are in one. Put points that are compared into one group, if the machine can run them
   * all.
   */
  readonly group?: string;
  prepare(bench: Bench): Promise<Trial>;
}

/** A point that is set up. */
export interface Trial {
  /** Measures one round. Rounds are counted from 0, and each must return the same names. */
  measure(round: number): Promise<Round>;
  /**
   * Releases resources that did not come from the bench. The bench removes its own servers and directories.
   */
  close?(): Promise<void>;
}

/** A value for each second of a measurement, from the first on. */
export type Timeline = readonly number[];

/** What one round of a point has measured, by name. Within an experiment, each name always has the same unit. */
export type Round = Readonly<Record<string, number | Distribution | Timeline>>;
