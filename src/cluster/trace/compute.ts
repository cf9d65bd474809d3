/** Records a trace on one of a cluster's computes, which may be on another host. */
import { DbError } from '../../base/errors.js';
import type { TraceData, TraceOptions } from '../../engine/trace/types.js';
import { pointInTimeComputes } from '../records/point-in-time-records.js';
import { computeNamed, withComputesIn } from '../status/all-computes.js';
import { recordTrace } from './record.js';

/** Throws as recordTrace(), CLUSTER_NO_COMPUTE, CLUSTER_NOT_RUNNING. */
export function traceCompute(
  root: string,
  name: string,
  options: TraceOptions,
  work: (ended: AbortSignal) => Promise<unknown>,
): Promise<TraceData> {
  return withComputesIn(root, async (computes, all, cluster) => {
    const past = pointInTimeComputes(cluster.layout).some((one) => one.name === name);
    const compute = past ? { name, isHere: true, isRunning: true } : computeNamed(all, name);
    const status = compute.isRunning && (await computes.status(compute));
    if (!status || status.state === 'asleep')
      throw new DbError('CLUSTER_NOT_RUNNING', `compute "${compute.name}" is not running, or is asleep`, {
        hint: `Start or wake it: aurora compute start ${compute.name}`,
      });
    return recordTrace((path, timeoutMs) => computes.ask(compute, 'POST', path, timeoutMs), options, work);
  });
}
