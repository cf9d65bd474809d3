/** The group `policies` in the settings of computes and storage nodes. */
import path from 'node:path';
import { DbError } from '../../base/errors.js';

export interface PolicySettings {
  /** The absolute path of a module that exports `policies`; see docs/research/POLICIES.md. null: the defaults. */
  module: string | null;
  /** The argument of the module's function. */
  options: Readonly<Record<string, unknown>>;
  /** If the daemon's memory grows by more than this while it has a user's policies, the defaults replace them. */
  memoryBytes: number;
}

export const POLICY_SETTINGS = {
  module: null,
  options: {},
  memoryBytes: 512 * 1024 * 1024,
} as const satisfies PolicySettings;

const isObject = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Fills in the defaults, and checks the rest. Throws USAGE_CONFIG. */
export function policySettings(given: unknown = {}): PolicySettings {
  const bad = (why: string): DbError => new DbError('USAGE_CONFIG', why);
  if (!isObject(given)) throw bad('"policies" must be an object: { module, options }');
  const settings: PolicySettings = { ...POLICY_SETTINGS, ...given };
  const { module, options, memoryBytes, ...others } = settings;
  const [unknown] = Object.keys(others);
  if (unknown !== undefined)
    throw bad(`there is no "policies.${unknown}"; there are ${Object.keys(POLICY_SETTINGS).join(', ')}`);
  if (module !== null && !(typeof module === 'string' && path.isAbsolute(module)))
    throw bad('"policies.module" must be an absolute path, or null');
  if (!isObject(options)) throw bad('"policies.options" must be an object');
  if (module === null && Object.keys(options).length > 0)
    throw bad('"policies.options" needs "policies.module"');
  if (!Number.isSafeInteger(memoryBytes) || memoryBytes <= 0)
    throw bad('"policies.memoryBytes" must be a number of bytes above 0');
  return settings;
}
