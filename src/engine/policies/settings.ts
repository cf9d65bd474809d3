/** The group `policies` in the settings of computes and storage nodes. */
import { checkedStrictly, defaultsOf, setting, type Values } from '../../base/daemon/settings.js';
import { DbError } from '../../base/errors.js';
import { ABSOLUTE_PATH, isObject, orNull, rule, whole } from '../../base/rules.js';

const SETTINGS = {
  /** The absolute path of a module that exports `policies`; see docs/research/POLICIES.md. null: the defaults. */
  module: setting(orNull(ABSOLUTE_PATH), null),
  /** The argument of the module's function. */
  options: setting(rule<Readonly<Record<string, unknown>>>('an object', isObject), {}),
  /** If the daemon's memory grows by more than this while it has a user's policies, the defaults replace them. */
  memoryBytes: setting(whole(1, Number.MAX_SAFE_INTEGER), 512 * 1024 * 1024),
};

export type PolicySettings = Values<typeof SETTINGS>;
export const POLICY_SETTINGS: PolicySettings = defaultsOf(SETTINGS);

/** Fills in the defaults, and checks the rest. Throws USAGE_CONFIG. */
export function policySettings(given: unknown): PolicySettings {
  const settings = checkedStrictly(SETTINGS, 'policies', given);
  if (settings.module === null && Object.keys(settings.options).length > 0)
    throw new DbError('USAGE_CONFIG', '"policies.options" needs "policies.module"');
  return settings;
}
