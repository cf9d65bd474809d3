/** The state of a spread cluster's balancer. Storage nodes report it with the status of their first volume. */
import type { NodeStatus } from '../../net/node-status.js';

export interface BalancerReport {
  /** The node that runs it, which is the first live voter; null while there is none. */
  node: string | null;
  /** Whether it has examined the present members and placement, and has no further move to plan. */
  settled: boolean;
  /** What it should do but cannot, and why. */
  problems: string[];
}

/** `version`: of the newest placement. */
export function balancerReport(statuses: readonly NodeStatus[], version: number): BalancerReport {
  const generationOf = ({ membership }: NodeStatus): number => membership.configuration?.generation ?? 0;
  const generation = Math.max(...statuses.map(generationOf));
  // For a moment there may be two.
  const active = statuses.filter(({ balancer }) => balancer?.isActive);
  const isSettled = (status: NodeStatus): boolean =>
    status.balancer!.isSettled && status.placementVersion === version && generationOf(status) === generation;
  return {
    node: active[0]?.id ?? null,
    settled: active.length > 0 && active.every(isSettled),
    problems: [...new Set(statuses.flatMap(({ balancer }) => balancer?.problems ?? []))],
  };
}
