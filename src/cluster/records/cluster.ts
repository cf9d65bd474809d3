/** A cluster or branch as commands see it: its directory and its manifest. */
import { clusterLayout, type ClusterLayout } from '../directory/layout.js';
import { Manifest } from './manifest.js';

export class Cluster {
  private constructor(
    readonly layout: ClusterLayout,
    readonly manifest: Manifest,
  ) {}

  /** The caller closes the manifest. Throws CLUSTER_MISSING, CLUSTER_DENIED. */
  static open(root: string): Cluster {
    const layout = clusterLayout(root);
    return new Cluster(layout, Manifest.open(layout));
  }

  /** Opens a cluster for the duration of `work`. Throws what open() and `work` throw. */
  static use<T>(root: string, work: (cluster: Cluster) => T): T {
    const cluster = Cluster.open(root);
    let result: T;
    try {
      result = work(cluster);
    } catch (err) {
      cluster.manifest.close();
      throw err;
    }
    if (result instanceof Promise) return result.finally(() => cluster.manifest.close()) as T;
    cluster.manifest.close();
    return result;
  }

  /** The volume and this host's computes, as they are now. Throws as open(). */
  static read(root: string): Pick<Manifest, 'volume' | 'computes'> {
    return Cluster.use(root, ({ manifest: { volume, computes } }) => ({ volume, computes }));
  }
}
