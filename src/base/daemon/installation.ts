/**
 * Links in a cluster's run/ directory to the Node.js and the package that last ran a command on it. The installation
 * that started a daemon may be removed while the daemon runs, for instance with a Git work tree. Whatever the daemon
 * starts afterwards, its own successor included, is then taken from these links.
 */
import { existsSync, readlinkSync, realpathSync, renameSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { removeFile, unlessAbsentNow } from '../absent-files.js';
import { hasErrno } from '../errors.js';
import { packageRoot } from '../package-root.js';

/** Names the directory of the links, for a daemon, its watchdog and its activator. */
export const INSTALLATION_VARIABLE = 'AURORA_INSTALLATION';
const NODE_LINK = 'node';
const DAEMON_LINK = 'daemon.js';

const ownDaemon = (): string => path.join(packageRoot(), 'bin', DAEMON_LINK);

/** Points the links at this process's installation. On a disk that cannot be written, the former links stay. */
export function recordInstallation(runDir: string): void {
  for (const [name, target] of [
    [NODE_LINK, process.execPath],
    [DAEMON_LINK, ownDaemon()],
  ] as const) {
    const link = path.join(runDir, name);
    const draft = `${link}.${process.pid}`;
    try {
      if (unlessAbsentNow(() => readlinkSync(link), null, 'EINVAL') === target) continue;
      removeFile(draft);
      symlinkSync(target, draft);
      renameSync(draft, link);
    } catch (err) {
      if (!hasErrno(err, 'ENOENT', 'ENOTDIR', 'ENOSPC', 'EDQUOT', 'EROFS', 'EACCES', 'EPERM')) throw err;
    }
  }
}

/** Returns Node.js and the script of the command `aurora`: this process's own, or else those that the links name. */
export function commandProgram(runDir: string): [node: string, script: string] {
  const usable = (own: string, name: string): string =>
    existsSync(own) ? own : unlessAbsentNow(() => realpathSync(path.join(runDir, name)), own);
  const daemon = usable(ownDaemon(), DAEMON_LINK);
  return [usable(process.execPath, NODE_LINK), path.join(path.dirname(daemon), 'run.js')];
}

/** A shell command that makes the same choice in a daemon's command line, which is in "$@". */
export const CHOOSE_INSTALLATION = [
  'for word do shift',
  `case $word in */${NODE_LINK}|*/${DAEMON_LINK}) [ -e "$word" ] || word=$${INSTALLATION_VARIABLE}/\${word##*/};; esac`,
  'set -- "$@" "$word"; done',
].join('; ');
