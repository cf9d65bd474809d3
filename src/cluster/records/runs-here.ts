/** Tells from the pid files whether a directory has a server on this host. */
import { computePid } from '../directory/running.js';
import { Cluster } from './cluster.js';

/** Whether a compute of this directory runs or sleeps. Throws as Cluster.open(). */
export function runsHere(root: string): boolean {
  return Cluster.use(root, ({ layout, manifest }) =>
    manifest.computes.some(({ name }) => computePid(layout, name) !== null),
  );
}
