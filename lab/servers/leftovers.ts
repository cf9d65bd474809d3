/** Clean-up after runs that were killed: ends their servers and removes their directories. */
import { existsSync, promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { stopCluster } from '../../src/cluster/daemons/stop.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { runningProcess, storageDaemonName } from '../../src/cluster/directory/running.js';
import { postmasterOf } from '../../src/postgres/former.js';
import { readIfThere } from '../../src/base/absent-files.js';
import { errorMessage, isDbError } from '../../src/base/errors.js';
import { gone, isAlive } from '../../src/base/daemon/pid-file.js';
import { signalTo } from '../../src/base/daemon/signals.js';
import { OWNER, PREFIX } from './bench.js';

const TIMEOUT_MS = 30_000;

/**
 * Removes the leftovers of the current user. A directory that cannot be removed is reported to `say`, and
 * stays.
 */
export async function removeLeftovers(say: (text: string) => void, within = os.tmpdir()): Promise<void> {
  for (const name of await fs.readdir(within)) {
    const root = path.join(within, name);
    if (!name.startsWith(PREFIX) || (await fs.stat(root)).uid !== process.getuid?.()) continue;
    const owner = Number(readIfThere(path.join(root, OWNER)));
    // A directory without the file is being made or removed just now.
    if (!(owner > 0) || isAlive(owner)) continue;
    try {
      for (const server of await fs.readdir(root)) await end(path.join(root, server));
      await fs.rm(root, { recursive: true, force: true });
      say(`removed the leftovers of an earlier run in ${root}`);
    } catch (err) {
      say(`an earlier run has left ${root}, which could not be removed: ${errorMessage(err)}`);
    }
  }
}

/** Continues the nodes that a killed run left stopped: a stopped process handles no other signal. */
function continueNodes(root: string): void {
  if (!existsSync(clusterLayout(root).manifest)) return;
  const nodes = Cluster.use(root, ({ layout, manifest }) =>
    manifest.storageNodes.flatMap(({ id }) => runningProcess(layout.run, storageDaemonName(id)) ?? []),
  );
  for (const node of nodes) signalTo(node, 'SIGCONT');
}

async function end(root: string): Promise<void> {
  if (path.basename(root) === OWNER) return;
  continueNodes(root);
  // Neither is an error: a directory without a cluster, and a cluster that has ended on its own.
  await stopCluster({ root, mode: 'immediate', timeoutMs: TIMEOUT_MS, wait: true }).catch((err: unknown) => {
    if (!isDbError(err, 'CLUSTER_MISSING') && !isDbError(err, 'CLUSTER_NOT_RUNNING')) throw err;
  });
  for (const entry of await fs.readdir(root, { withFileTypes: true })) {
    const postmaster = entry.isDirectory()
      ? postmasterOf(path.join(root, entry.name, 'postmaster.pid'))
      : null;
    if (postmaster === null) continue;
    signalTo(postmaster, 'SIGQUIT');
    if (!(await gone(postmaster, TIMEOUT_MS))) throw new Error(`postgres ${postmaster.pid} does not end`);
  }
}
