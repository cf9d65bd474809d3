/**
 * Finds the daemons of a cluster in /proc, by the directory that they hold open. That needs no pid file, which somebody
 * may have removed, and it works after the directory was moved.
 */
import { readdirSync, readlinkSync, statSync } from 'node:fs';
import path from 'node:path';
import { makeSubdirectory, readIfThere, unlessAbsentNow } from '../../base/absent-files.js';
import { DbError, hasErrno } from '../../base/errors.js';
import { gone, writePid } from '../../base/daemon/pid-file.js';
import { processOf, signalGroup, signalTo, type KnownProcess } from '../../base/daemon/signals.js';
import { branchLayouts, type ClusterLayout } from '../directory/layout.js';
import { otherOwner } from '../directory/owner.js';
import { realPath } from '../directory/place.js';
import { pidFile, runningPid } from '../directory/running.js';

export interface FoundDaemon extends KnownProcess {
  /** As in its files in run/. */
  readonly name: string;
  /** An activator is the main process of its compute. */
  readonly kind: 'daemon' | 'activator' | 'watchdog';
  /** The directory of its cluster or branch. */
  readonly layout: ClusterLayout;
  /**
   * here: it runs in that directory. moved: so it does, but it was started under another path. replaced: it was started
   * under that path, in a directory that is no longer there.
   */
  readonly standing: 'here' | 'moved' | 'replaced';
}

const COMMAND_LINE = /\/(?:daemon\.js\0\w+|main\.[jt]s)\0(\/[^\0]*)\/run\/([^/\0]+)\.json\0$/;
const KINDS: Readonly<Record<string, FoundDaemon['kind']>> = {
  'aurora-activator': 'activator',
  'aurora-successor': 'watchdog',
};
/** A daemon opens its directory before any other file. */
const EARLY_DESCRIPTORS = 64;
/** A daemon notices the loss of its directory, and stops its PostgreSQL, within this time. */
const NOTICE_MS = 5000;

export const ENDED_MOVED = 'ended the daemons that were started before the directory was moved';

/**
 * Lists the daemons of this directory and of its branches. Those of other accounts are visible only to root. Throws
 * CLUSTER_RUNNING if they run in a container, where the paths, pids and ports in the directory's files have their meaning.
 */
export function findDaemons(home: ClusterLayout): FoundDaemon[] {
  const candidates = unlessAbsentNow(() => readdirSync('/proc'), []).flatMap((entry) => {
    const line = /^\d+$/.test(entry) ? readIfThere(`/proc/${entry}/cmdline`) : null;
    const [, root, name] = COMMAND_LINE.exec(line ?? '') ?? [];
    const kind = KINDS[line?.slice(0, line.indexOf('\0')) ?? ''] ?? 'daemon';
    // Its directory is checked below, and so after this.
    const known = root && name ? processOf(Number(entry)) : null;
    return known && root && name ? { ...known, root, name, kind } : [];
  });
  if (candidates.length === 0) return [];
  const ours = new Map([home, ...branchLayouts(home)].map((layout) => [identityOf(layout.root), layout]));
  ours.delete(null);
  return candidates.flatMap(({ root, ...daemon }): FoundDaemon | [] => {
    const named = ours.get(identityOf(root));
    const held = heldBy(daemon).map(identityOf);
    const layout = held.map((identity) => ours.get(identity)).find(Boolean);
    if (layout) {
      const isMountedThere =
        layout !== named && layout === ours.get(identityOf(`/proc/${daemon.pid}/root${root}`));
      if (isMountedThere || hasOtherPids(daemon.pid)) throw inContainer(home, daemon, root);
      return { ...daemon, layout, standing: layout === named ? 'here' : 'moved' };
    }
    if (hasOtherPids(daemon.pid)) return [];
    // Its standard output is a log in the directory that it was started in.
    const log = path.dirname(ifAlive(() => readlinkSync(`/proc/${daemon.pid}/fd/1`), '/'));
    const logged = ours.get(identityOf(path.dirname(log)));
    const isReplaced =
      named && !logged && path.basename(log) === 'log' && realPath(log) !== realPath(`${root}/log`);
    return isReplaced ? { ...daemon, layout: named, standing: 'replaced' } : [];
  });
}

function hasOtherPids(pid: number): boolean {
  const [theirs, ours] = [pid, 'self'].map((one) => ifAlive(() => readlinkSync(`/proc/${one}/ns/pid`), null));
  return theirs !== null && theirs !== ours;
}

function inContainer(
  home: ClusterLayout,
  { name, pid }: Pick<FoundDaemon, 'name' | 'pid'>,
  root: string,
): DbError {
  return new DbError(
    'CLUSTER_RUNNING',
    `cluster "${home.root}" is running in a container, where ${name} (PID: ${pid}) uses "${root}"`,
    {
      hint: 'Run the command in that container, for example with "docker exec", or stop the container first.',
    },
  );
}

/** Only a daemon that has begun has the descriptor; a spare process that waits (spare-process.ts) does not count. */
function heldBy({ pid, kind }: Pick<FoundDaemon, 'pid' | 'kind'>): string[] {
  if (kind !== 'daemon') return [`/proc/${pid}/cwd`];
  const descriptors = ifAlive(() => readdirSync(`/proc/${pid}/fd`), []);
  return descriptors.filter((fd) => Number(fd) < EARLY_DESCRIPTORS).map((fd) => `/proc/${pid}/fd/${fd}`);
}

function identityOf(directory: string): string | null {
  const stats = ifAlive(() => statSync(directory, { bigint: true }), null);
  return stats?.isDirectory() ? `${stats.dev} ${stats.ino}` : null;
}

/** The process may have exited, or belong to another account. */
function ifAlive<T, U>(read: () => T, instead: U): T | U {
  return unlessAbsentNow(read, instead, 'ESRCH', 'EACCES', 'EPERM', 'ENOTDIR', 'ESTALE');
}

/** Writes the pid files again that running daemons have lost. Where that is not possible, a stop still ends them. */
export function restorePidFiles(found: readonly FoundDaemon[]): void {
  const mainProcesses = [...found.filter(({ kind }) => kind === 'activator'), ...found];
  for (const { pid, name, kind, layout, standing } of mainProcesses) {
    if (kind === 'watchdog' || standing !== 'here' || runningPid(layout.run, name) !== null) continue;
    if (otherOwner(layout) !== null) continue;
    try {
      makeSubdirectory(layout.run, 0o700);
      writePid(pidFile(layout.run, name), pid);
    } catch (err) {
      if (!hasErrno(err, 'ENOENT', 'ENOSPC', 'EDQUOT', 'EROFS', 'EACCES', 'EPERM')) throw err;
    }
  }
}

/**
 * Ends the daemons from before a move of the directory, and waits for those of a directory that it has replaced, which
 * may hold its ports. They end by themselves, unless they are frozen. Returns whether any had
 * been moved. Throws CLUSTER_TIMEOUT.
 */
export async function endFormerDaemons(found: readonly FoundDaemon[]): Promise<boolean> {
  const moved = found.filter(({ standing }) => standing === 'moved');
  await killDaemons(moved);
  await Promise.all(
    found.filter(({ standing }) => standing === 'replaced').map((daemon) => gone(daemon, NOTICE_MS)),
  );
  return moved.length > 0;
}

/** Ends daemons at once, as a crash would: all commits are on disk. Throws CLUSTER_TIMEOUT. */
export async function killDaemons(daemons: readonly FoundDaemon[]): Promise<void> {
  for (const daemon of daemons) if (daemon.kind === 'watchdog') signalGroup(daemon, 'SIGKILL');
  const end = async (daemon: FoundDaemon): Promise<void> => {
    const { pid, name } = daemon;
    // A compute first stops its PostgreSQL, which holds the port.
    if (name.startsWith('compute-')) {
      signalTo(daemon, 'SIGQUIT');
      if (await gone(daemon, NOTICE_MS)) return;
    }
    signalTo(daemon, 'SIGKILL');
    if (!(await gone(daemon, NOTICE_MS)))
      throw new DbError('CLUSTER_TIMEOUT', `${name} (PID: ${pid}) does not end`, {
        hint: 'It may be waiting for a disk. Check the log of the kernel.',
      });
  };
  await Promise.all(daemons.map(end));
}
