/** The program that removes the leftovers of another, which are listed on its standard input; see leftovers.ts. */
import { json } from 'node:stream/consumers';
import { RemoteBranches } from '../api/client/branches.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { errorMessage, isDbError } from '../base/errors.js';
import { gone } from '../base/daemon/pid-file.js';
import type { Leftover, Leftovers } from './leftovers.js';
import { removeTemporary } from './temporary.js';

const OPERATOR_MS = 30_000;

async function remove(leftover: Leftover): Promise<void> {
  if ('temporaryDirectory' in leftover) return removeTemporary(leftover.temporaryDirectory);
  const { branch, label, of } = leftover;
  const branches = typeof of === 'string' ? new ClusterManager(of).branches : new RemoteBranches(of);
  const name = label === undefined ? branch : await branches.nameOf(label);
  if (name !== null) await branches.delete(name, { ifExists: true });
}

// Whoever read it may have been killed, too.
process.stderr.on('error', () => undefined);
const { leftovers, operatorPid } = (await json(process.stdin)) as Leftovers;
if (operatorPid !== null) await gone(operatorPid, OPERATOR_MS);
// Children come before their parents.
for (const leftover of leftovers.toReversed())
  await remove(leftover).catch((err: unknown) => {
    if (isDbError(err, 'CLUSTER_MISSING')) return; // another process of the same run has removed it
    const what = 'branch' in leftover ? `branch "${leftover.branch}"` : leftover.temporaryDirectory;
    process.stderr.write(`openaurora: could not remove ${what}: ${errorMessage(err)}\n`);
    process.exitCode = 1;
  });
