/** The types that all parts of an experiment share. */

/** The part of node-postgres's client that experiments use, so that users need not install its types. */
export interface Session {
  query<Row extends object = Record<string, unknown>>(
    text: string,
    values?: unknown[],
  ): Promise<{ readonly rows: Row[] }>;
  end(): Promise<void>;
}

/** The size of a run. */
export interface Plan {
  /** A run that takes only minutes: small data, few points, short rounds. */
  readonly quick: boolean;
  readonly rounds: number;
  /** How long one measurement of a load takes. */
  readonly seconds: number;
}

/** Measured values by name: `tps`, `latency ms`. Within an experiment, each name always has the same unit. */
export type Figures = Readonly<Record<string, number>>;

export type Settings = Readonly<Record<string, string>>;

/** How often each value was measured. `values` ascend, and `counts` has a count for each. */
export interface Distribution {
  readonly values: readonly number[];
  readonly counts: readonly number[];
}
