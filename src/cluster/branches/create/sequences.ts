/** Has a parent's primary log the exact values of its sequences, which PostgreSQL logs up to 32 ahead. */
import { errorMessage, isDbError } from '../../../engine/errors.js';
import { Cluster } from '../../directory/cluster.js';
import { Computes } from '../../status/all-computes.js';
import type { NodeClients } from '../../status/node-clients.js';

/** The primary gives up after this time. */
const LOG_MS = 3000;
const ANSWER_MS = 1000;
/** A sleeping primary has logged them at its stop, and one of an earlier release cannot. */
const NEEDLESS = ['COMPUTE_ASLEEP', 'USAGE_NO_ROUTE'];

/** A failure is only a warning, because the branch then skips values and repeats none. */
export function logSequencesOf(
  parent: string,
  nodes: NodeClients,
  warn: (line: string) => void,
): Promise<void> {
  return Cluster.use(parent, async (cluster) => {
    const computes = new Computes(cluster, nodes);
    const primary = (await computes.list()).find(({ role, isRunning }) => role === 'primary' && isRunning);
    if (!primary) return;
    await computes
      .ask(primary, 'POST', `/sequences?ms=${LOG_MS}`, LOG_MS + ANSWER_MS)
      .catch((err: unknown) => {
        if (!NEEDLESS.some((code) => isDbError(err, code)))
          warn(`warning: the branch's sequences may skip up to 32 values: ${errorMessage(err)}`);
      });
  });
}
