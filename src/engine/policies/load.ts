/** Loads the policies that a daemon's settings name. */
import { DbError, errorMessage } from '../../base/errors.js';
import { loadModule } from '../lab/own-policy.js';
import { PolicyGuard } from './guard.js';
import type { PolicySettings } from './settings.js';
import { catchStrayErrors } from '../../base/stray-errors.js';
import type { Policies } from './types.js';

/**
 * Calls the function that the module exports as `policies`, or else as its default: an experiment and its policies may
 * be in one file. Throws USAGE_POLICY, INSTALL_LIBRARY.
 */
export function loadPolicies(
  { module, options, memoryBytes }: PolicySettings & { module: string },
  kinds: readonly Exclude<keyof Policies, 'figures'>[],
  onError: (err: DbError) => void,
  log: { info(message: string): void },
): PolicyGuard {
  const bad = (why: string, cause?: unknown): DbError =>
    new DbError('USAGE_POLICY', `cannot use the policies of ${module}: ${why}`, {
      hint: 'A module of policies has "export function policies(options)". docs/research/POLICIES.md has examples.',
      cause,
    });
  const loaded = loadModule(module, bad) as { policies?: unknown; default?: unknown } | null;
  const factory = loaded?.policies ?? loaded?.default ?? loaded;
  if (typeof factory !== 'function') throw bad('it exports no function named "policies"');
  let policies: unknown;
  try {
    policies = (factory as (options: unknown) => unknown)(structuredClone(options));
  } catch (cause) {
    throw bad(`its function threw: ${errorMessage(cause)}`, cause);
  }
  const guard = new PolicyGuard(policies, kinds, { source: module, memoryBytes, onError });
  catchStrayErrors(module, guard);
  log.info(`policies from ${module}: ${guard.kinds.join(', ') || 'none for this daemon'}`);
  return guard;
}
