/** Warns of options that the library does not know, which a program in plain JavaScript would not notice. */
import type { ApiOptions, BranchOptions, ClusterOptions } from './types.js';

/** The compiler checks that a list of this type is complete. */
type Known<Options> = Readonly<Record<keyof Options, true>>;

export const CLUSTER_OPTIONS: Known<ClusterOptions> = {
  directory: true,
  storageNodes: true,
  port: true,
  superuser: true,
  password: true,
  initdbArgs: true,
  postgresMajor: true,
  pgBindir: true,
  start: true,
  signal: true,
};
export const API_OPTIONS: Known<ApiOptions> = { url: true, key: true, ca: true };
export const ACCESS_OPTIONS = { database: true, role: true } as const;
export const BRANCH_OPTIONS: Known<BranchOptions> = {
  ...ACCESS_OPTIONS,
  name: true,
  parent: true,
  port: true,
  ifNotExists: true,
  password: true,
  initSql: true,
  allowedDestinations: true,
  expiresAt: true,
  temporary: true,
  suspendAfterMs: true,
  settings: true,
  signal: true,
};

/** They are not refused, because existing programs may pass them. */
export function warnOfUnknown(call: string, given: object, known: object): void {
  const unknown =
    typeof given === 'object' ? Object.keys(given).filter((name) => !Object.hasOwn(known, name)) : [given];
  for (const name of unknown)
    process.emitWarning(
      `unknown option "${name}" of ${call}(); its options are ${Object.keys(known).join(', ')}`,
      {
        code: 'OPENAURORA_OPTION',
      },
    );
}
