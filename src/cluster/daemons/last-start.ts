/** The options of a compute's last start, for a command that has to stop it and start it again. */
import { readIfThere } from '../../engine/absent-files.js';
import type { ClusterLayout } from '../directory/layout.js';
import { computeDaemonName, configFile } from '../directory/running.js';

export interface LastStart {
  /** All settings on PostgreSQL's command line. */
  readonly settings?: Record<string, string>;
  readonly logFile?: string | undefined;
}

/** They are in its daemon's configuration, which outlasts a stop. A power failure may leave that file empty. */
export function lastStartOf({ run }: ClusterLayout, compute: string): LastStart {
  const text = readIfThere(configFile(run, computeDaemonName(compute))) || '{}';
  const { settings = {}, postgresLog } = JSON.parse(text) as LastStart & { postgresLog?: string };
  return { settings, logFile: postgresLog };
}
