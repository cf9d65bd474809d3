/**
 * Runs `aurora` commands in the cluster directory from which this node was started. Storage nodes are the only
 * processes that always run, but some work also concerns computes and cluster.db, which only commands may change.
 * Such a command must be able to continue where an interrupted one has stopped.
 */
import { execFile, type ChildProcess } from 'node:child_process';
import path from 'node:path';
import { errorMessage } from '../../base/errors.js';
import { commandProgram } from '../../base/daemon/installation.js';

const COMMAND_MS = 900_000;

export interface CommandResult {
  readonly hasFailed: boolean;
  /** Its error or its warnings; '' if there were none. */
  readonly complaint: string;
}

export class OwnCommands {
  /** The cluster's directory. */
  readonly home: string;
  private readonly running = new Set<ChildProcess>();
  private isStopped = false;

  /**
   * `runDir`: of the cluster whose command started this node. `checkPlace` does not return if that path has become
   * another cluster's.
   */
  constructor(
    readonly runDir: string,
    private readonly checkPlace: () => void = () => undefined,
  ) {
    this.home = path.dirname(runDir);
  }

  run(args: readonly string[]): Promise<CommandResult> {
    if (this.isStopped) return Promise.resolve({ hasFailed: true, complaint: 'this node is stopping' });
    this.checkPlace();
    const [node, script] = commandProgram(this.runDir);
    const line = [script, ...args, '-D', this.home];
    return new Promise((resolve) => {
      const command = execFile(node, line, { timeout: COMMAND_MS }, (err, _, stderr) => {
        this.running.delete(command);
        resolve({ hasFailed: err !== null, complaint: stderr.trim() || (err ? errorMessage(err) : '') });
      });
      this.running.add(command);
    });
  }

  /** Interrupts the commands that are running. Later ones fail. */
  stop(): void {
    this.isStopped = true;
    for (const command of this.running) command.kill();
  }
}
