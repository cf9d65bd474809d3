/** The settings that this host's computes have beside the volume's: their own, and those of `start -o`. */
import type { PgInstall } from '../../postgres/install.js';
import { refusalOf } from '../../compute/settings/refusal.js';
import { lastStartOf } from '../daemons/last-start.js';
import { Cluster } from '../records/cluster.js';
import { computePid } from '../directory/running.js';

/** By the compute's name, for those of main that have any. */
export function computeSettings(home: string): [string, Record<string, string>][] {
  return Cluster.use(home, ({ layout, manifest }) =>
    manifest.computes.flatMap(({ name }): [string, Record<string, string>][] => {
      const given = computePid(layout, name) === null ? {} : lastStartOf(layout, name).settings;
      const settings = { ...given, ...manifest.computeOptions(name).settings };
      return Object.keys(settings).length === 0 ? [] : [[name, settings]];
    }),
  );
}

export function refusedSettings(version: string, compute: string, reason: string): string {
  return `PostgreSQL ${version} refuses the options (-o) of compute "${compute}": ${reason}`;
}

/** The obstacles to a return to `install`, which has run with the volume's settings before. */
export async function optionObstacles(home: string, install: PgInstall): Promise<string[]> {
  const obstacles: string[] = [];
  for (const [name, settings] of computeSettings(home)) {
    const reason = await refusalOf(install, settings);
    if (reason !== null) obstacles.push(refusedSettings(install.version, name, reason));
  }
  return obstacles;
}
