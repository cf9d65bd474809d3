/** The types of the loads that an experiment runs. */

export interface LoadOptions {
  readonly clients: number;
  /** Default: the plan's. */
  readonly seconds?: number;
  /** TPC-B (default), or its one query. */
  readonly kind?: 'write' | 'read';
  /** Transactions per second. Default: as many as possible. */
  readonly rate?: number;
  /** The text of a pgbench script, instead of `kind`. */
  readonly script?: string;
}

export interface LoadResult {
  readonly tps: number;
  readonly latencyMs: number;
  readonly transactions: number;
}

/** The tables to create: pgbench's, with about 15 MB for each unit of this scale. */
export type FillOptions = number;
