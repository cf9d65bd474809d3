/**
 * The rules by which a host that is a service moves the primary: away from itself before it stops, and to itself when
 * nobody else would. They perform no I/O. `own` names the computes of this host.
 */
import { bestSuccessor, DEFAULT_FAILOVER_TIMES, isHeard, primaryOf } from './policy.js';
import type { KnownCompute } from './types.js';

export type LeavingStep =
  /** The primary is not on this host, and is not about to be. */
  | { readonly kind: 'done' }
  /** A switchover or a start is under way. */
  | { readonly kind: 'wait' }
  | { readonly kind: 'hand-over'; readonly primary: string; readonly successor: string }
  /** No compute of another host can take over, and none is starting. */
  | { readonly kind: 'alone' };

const heardOf = (computes: readonly KnownCompute[]): KnownCompute[] =>
  computes.filter((compute) => isHeard(compute, DEFAULT_FAILOVER_TIMES));

/** Decides what a host that is about to stop does next. */
export function leavingStep(computes: readonly KnownCompute[], own: readonly string[]): LeavingStep {
  const heard = heardOf(computes);
  const primary = primaryOf(heard);
  const isOwn = ({ name }: KnownCompute): boolean => own.includes(name);
  const others = heard.filter((compute) => !isOwn(compute));
  // A compute that is being promoted has no epoch yet, so the former primary still counts as the primary.
  const isRising = ({ name, role, state }: KnownCompute): boolean =>
    state === 'promoting' || (role === 'primary' && state === 'starting') || name === primary?.successor;
  const here = primary && isOwn(primary) ? primary : heard.filter(isOwn).find(isRising);
  if (!here || here.resigned === 'stopped') return { kind: 'done' };
  const successor =
    here.role === 'primary' && here.state === 'running' && bestSuccessor(others, DEFAULT_FAILOVER_TIMES);
  if (successor) return { kind: 'hand-over', primary: here.name, successor: successor.name };
  const mayTakeOver = (other: KnownCompute): boolean =>
    (other.failover || other.name === here.successor) && other.state !== 'stopping';
  return others.some(mayTakeOver) ? { kind: 'wait' } : { kind: 'alone' };
}

/**
 * Returns the compute of this host that should become the primary because the storage nodes know of none, as after a
 * restart of all hosts but the primary's. Replicas never take over from a primary that nobody remembers.
 */
export function firstWithoutPrimary(
  computes: readonly KnownCompute[],
  own: readonly string[],
): string | null {
  if (computes.some(({ role, state }) => role === 'primary' || state === 'promoting')) return null;
  const [first] = heardOf(computes)
    .filter(({ failover, state }) => failover && (state === 'running' || state === 'starting'))
    .sort((a, b) => b.priority - a.priority || (a.name < b.name ? -1 : 1));
  return first && own.includes(first.name) ? first.name : null;
}
