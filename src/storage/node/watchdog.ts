/**
 * The watchdog of a storage node that a command has started: a shell that sleeps on a pipe from the node. The
 * pipe closes however the node dies; the shell then pauses, and becomes the next node under its own pid.
 *
 * Its pid is in NAME.next, which it renames to NAME.pid to take over. Commands remove NAME.next before they
 * look at NAME.pid. So either the rename fails and the watchdog exits, or the command finds a running node.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { renameSync } from 'node:fs';
import { removeFile } from '../../base/absent-files.js';
import type { Logger } from 'pino';
import { errorMessage, isAbsent } from '../../base/errors.js';
import { heldPath } from '../../base/held-paths.js';
import { DIRECTORY_VARIABLE, type HeldDirectory } from '../../base/daemon/held-directory.js';
import { CHOOSE_INSTALLATION } from '../../base/daemon/installation.js';
import { PID_FILE_VARIABLE, pidIn, watchdogFile, writePid } from '../../base/daemon/pid-file.js';
import { DEATHS_MAX, pauseSeconds, RECOVERED_MS } from '../../base/daemon/restart-policy.js';

const DEATHS_VARIABLE = 'AURORA_DEATHS';
/** The last line that the node wrote counts. The shell's working directory is the cluster's, wherever that is moved. */
const SCRIPT = [
  `while read -r n s; do export ${DEATHS_VARIABLE}=$n; pause=$s; done`,
  '[ -n "$pause" ] || exit',
  'while [ "$pause" -gt 0 ]; do pause=$((pause - 1))',
  `command -p sleep 1 && [ . -ef "\${${DIRECTORY_VARIABLE}:-.}" ] && [ -e "$${PID_FILE_VARIABLE}" ] || exit; done`,
  CHOOSE_INSTALLATION,
  'exec "$@"',
].join('; ');
/** A watchdog that was killed is not replaced at once: the node is often the next to be killed. */
const REPLACE_MS = 10_000;

/** Returns the number of consecutive crashes that led to this process; 0 if no watchdog started it. */
export function deathsBefore(): number {
  return Number(process.env[DEATHS_VARIABLE] ?? 0);
}

/**
 * Makes this process the node that `pidFile` names. False: the restart was cancelled, or the directory is
 * gone.
 */
export function takeOver(pidFile: string): boolean {
  const file = watchdogFile(pidFile);
  if (pidIn(file) !== process.pid) return false;
  try {
    renameSync(file, pidFile);
    return true;
  } catch (err) {
    if (isAbsent(err)) return false;
    throw err;
  }
}

export class Watchdog {
  private readonly file: string;
  private deaths = deathsBefore();
  private shell: ChildProcess | null = null;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly pidFile: string,
    private readonly logger: Logger,
    private readonly home: HeldDirectory | null = null,
  ) {
    this.file = watchdogFile(heldPath(pidFile));
    if (this.deaths < DEATHS_MAX) this.start();
    else logger.error(`died ${this.deaths} times in a row: this is the last restart unless it succeeds`);
  }

  /** Resets the pause once the node has served for a while. */
  serving(): void {
    if (this.deaths === 0) return;
    const recovered = (): void => {
      const hadGivenUp = this.deaths >= DEATHS_MAX;
      this.deaths = 0;
      if (hadGivenUp) this.start();
      else this.tellPause();
    };
    setTimeout(recovered, RECOVERED_MS).unref();
  }

  /** Ends the watchdog, so that the node stays down. */
  async dismiss(): Promise<void> {
    const { shell } = this;
    this.shell = null;
    this.deaths = 0;
    clearTimeout(this.timer);
    if (!shell?.kill('SIGKILL')) return;
    await once(shell, 'exit');
    if (pidIn(this.file) === shell.pid) removeFile(this.file);
  }

  private start(): void {
    const command = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
    const { cwd, env } = this.home?.forSuccessor ?? {};
    try {
      const shell = spawn('/bin/sh', ['-c', SCRIPT, 'aurora-successor', ...command], {
        argv0: 'aurora-successor',
        // A separate process group lets one signal end the shell and its `sleep`.
        detached: true,
        cwd,
        env: { ...process.env, ...env, [PID_FILE_VARIABLE]: this.pidFile },
        stdio: ['pipe', 'inherit', 'inherit'],
      });
      shell.once('error', (err) => this.replace(err.message));
      if (shell.pid === undefined) return;
      this.shell = shell;
      shell.stdin.on('error', (err) => this.logger.debug({ err }, 'the watchdog has ended'));
      shell.once('exit', () => {
        // Without its file it was cancelled by a command that is stopping this node.
        if (this.shell === shell && pidIn(this.file) === shell.pid) this.replace('it was killed');
      });
      this.tellPause();
      writePid(this.file, shell.pid);
    } catch (err) {
      this.replace(errorMessage(err));
    }
  }

  private tellPause(): void {
    this.shell?.stdin?.write(`${this.deaths + 1} ${pauseSeconds(this.deaths + 1)}\n`);
  }

  private replace(why: string): void {
    this.logger.warn(`no process stands by to restart this node for ${REPLACE_MS / 1000} s: ${why}`);
    this.shell?.kill('SIGKILL');
    this.shell = null;
    this.timer = setTimeout(() => this.start(), REPLACE_MS);
  }
}
