/** The options of a compute's last start, for a command that has to stop it and start it again. */
import { readIfThere } from '../../base/absent-files.js';
import { Cluster } from '../records/cluster.js';
import type { ClusterLayout } from '../directory/layout.js';
import { computeDaemonName, computePid, configFile } from '../directory/running.js';

export interface LastStart {
  /** All settings on PostgreSQL's command line. */
  readonly settings?: Record<string, string>;
  /** Those of them that were given for that start; undefined if an earlier release has made it. */
  readonly startOptions?: Record<string, string> | undefined;
  readonly logFile?: string | undefined;
}

/** They are in its daemon's configuration, which outlasts a stop. A power failure may leave that file empty. */
export function lastStartOf({ run }: ClusterLayout, compute: string): LastStart {
  const text = readIfThere(configFile(run, computeDaemonName(compute))) || '{}';
  const {
    settings = {},
    startOptions,
    postgresLog,
  } = JSON.parse(text) as LastStart & { postgresLog?: string };
  return { settings, startOptions, logFile: postgresLog };
}

/** The settings that were given for the start of this host's first compute, if it still runs. Throws CLUSTER_MISSING. */
export function runningOptions(root: string): Record<string, string> | undefined {
  return Cluster.use(root, ({ layout, manifest }) => {
    const [compute] = manifest.computes;
    if (!compute || computePid(layout, compute.name) === null) return undefined;
    return lastStartOf(layout, compute.name).startOptions;
  });
}
