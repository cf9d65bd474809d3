/** Changes how the daemons of a cluster start that belongs to `aurora dev`. */
import { existsSync } from 'node:fs';
import { branchLayouts, clusterLayout } from '../directory/layout.js';
import { Cluster } from '../records/cluster.js';

export function markForDevelopment(home: string): void {
  Cluster.use(home, ({ manifest }) => manifest.cluster.markForDevelopment());
}

/** For main's primary, from its next start on. */
export function suspendWhenIdle(home: string, afterMs: number): void {
  Cluster.use(home, ({ manifest }) => manifest.setSuspendAfter(manifest.computes[0]!.name, afterMs));
}

/** No branch is then started again together with main. */
export function forgetStarts(home: string): void {
  for (const { root, manifest } of branchLayouts(clusterLayout(home)))
    if (existsSync(manifest)) Cluster.use(root, (branch) => branch.manifest.setAutostart(undefined));
}
