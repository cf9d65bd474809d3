/**
 * Finds this host's point-in-time computes by their files in run/: a configuration, and a marker if the
 * compute has ended by itself. They are temporary, so the manifest does not list them.
 */
import { existsSync, promises as fs, readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import { endReasonFile, type EndReason } from '../../compute/point-in-time/end-reason.js';
import type { ComputeConfig } from '../../compute/config.js';
import { computeDirs } from '../../compute/dirs.js';
import { evictFormerPostgres } from '../../postgres/former.js';
import { jsonOrNull, readIfThere, unlessAbsentNow } from '../../base/absent-files.js';
import { clearUpReaders } from './backup-readers.js';
import type { ClusterLayout } from '../directory/layout.js';
import { realPath } from '../directory/place.js';
import { computeDaemonName, computePid, configFile, forgetDaemon } from '../directory/running.js';

export interface PointInTimeCompute {
  readonly name: string;
  readonly role: 'past';
  readonly port: number;
  readonly dir: string;
  readonly socketDir: string;
  /** Null: it does not run. */
  readonly pid: number | null;
  /** It ends with the psql session or other command that started it. */
  readonly session: boolean;
  /** Why it ended, unless a command stopped it. */
  readonly ended: EndReason | null;
}

/** A compute without a pid file counts as starting for this time. */
const STARTING_MS = 60_000;
/** Time for which the reason for a compute's end is kept. */
const NOTED_MS = 24 * 3_600_000;

export function pointInTimeComputes(layout: ClusterLayout): PointInTimeCompute[] {
  const names = readdirSync(layout.run).flatMap((file) => /^compute-(.+)\.json$/.exec(file)?.[1] ?? []);
  return names.flatMap((name) => {
    const file = configFile(layout.run, computeDaemonName(name));
    const config = jsonOrNull<ComputeConfig>(readIfThere(file));
    if (!config?.past) return [];
    const { port, dir, socketDir, past, secretFile } = config;
    // A copy of a cluster's directory must not touch the original's computes.
    if (realPath(past.backups?.clusterSecretFile ?? secretFile) !== realPath(layout.secret)) return [];
    const pid = computePid(layout, name);
    const ended = pid === null ? jsonOrNull<EndReason>(readIfThere(endReasonFile(file))) : null;
    return [{ name, role: 'past', port, dir, socketDir, pid, session: past.session, ended }];
  });
}

/** Removes all files of a point-in-time compute that does not run. */
export async function forgetPointInTime(
  layout: ClusterLayout,
  { name, dir, socketDir, port }: Pick<PointInTimeCompute, 'name' | 'dir' | 'socketDir' | 'port'>,
): Promise<void> {
  const { current } = computeDirs(dir, socketDir, name);
  await evictFormerPostgres(current, socketDir, port, { info: () => undefined });
  await fs.rm(dir, { recursive: true, force: true });
  await fs.rm(endReasonFile(configFile(layout.run, computeDaemonName(name))), { force: true });
  forgetDaemon(layout.run, computeDaemonName(name));
}

/** Cleans up after computes and backup readers that were killed, and forgets computes that ended long ago. */
export async function clearUpPointInTime(layout: ClusterLayout): Promise<void> {
  await clearUpReaders(layout.run);
  for (const compute of pointInTimeComputes(layout)) {
    if (compute.pid !== null) continue;
    const keptMs = compute.ended ? NOTED_MS : STARTING_MS;
    if (ageMs(configFile(layout.run, computeDaemonName(compute.name))) > keptMs)
      await forgetPointInTime(layout, compute);
  }
}

/**
 * Removes the directories of sessions that were killed before their compute had a configuration, since each
 * would occupy a session number forever. `directory` holds the computes' directories. Those of `computes` are
 * kept, whatever their names.
 */
export async function clearUpSessionDirectories(
  layout: ClusterLayout,
  directory: string,
  computes: readonly { readonly name: string }[],
): Promise<void> {
  for (const name of await fs.readdir(directory)) {
    if (!/^session-\d+$/.test(name) || computes.some((compute) => compute.name === name)) continue;
    const dir = path.join(directory, name);
    if (!existsSync(configFile(layout.run, computeDaemonName(name))) && ageMs(dir) > STARTING_MS)
      await fs.rm(dir, { recursive: true, force: true });
  }
}

function ageMs(file: string): number {
  return unlessAbsentNow(() => Date.now() - statSync(file).mtimeMs, 0); // it has just been removed
}
