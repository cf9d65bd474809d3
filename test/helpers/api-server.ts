/** `aurora api` as a process, for tests that talk to it and kill it. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { openApiDatabase } from '../../src/api/store/database.js';
import { Operations, type Action } from '../../src/api/store/operations.js';
import { PROGRAM } from '../commands/cli.js';

const POLL_MS = 5;

type Spawn = (command: string, args: string[]) => ChildProcess;

export class ApiServer {
  /** Its standard output, over all its starts. */
  log = '';
  private child: ChildProcess | undefined;

  constructor(
    private readonly directory: string,
    private readonly args: readonly string[],
    private readonly run: Spawn = (command, all) =>
      spawn(command, all, { stdio: ['ignore', 'pipe', 'inherit'] }),
  ) {}

  /** Returns when it listens. */
  start(): Promise<void> {
    const child = (this.child = this.run(process.execPath, [
      PROGRAM,
      'api',
      '-D',
      this.directory,
      ...this.args,
    ]));
    const from = this.log.length;
    return new Promise((resolve, reject) => {
      child.stdout!.on('data', (chunk: Buffer) => {
        this.log += chunk.toString();
        if (this.log.includes('"msg":"listening"', from)) resolve();
      });
      child.once('exit', (status) => reject(new Error(`aurora api ended with ${status}:\n${this.log}`)));
    });
  }

  reload(): void {
    this.child!.kill('SIGHUP');
  }

  /** Returns its exit status; null after a signal that it did not handle. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> {
    const { child } = this;
    if (child && child.exitCode === null && child.signalCode === null) {
      child.kill(signal);
      await once(child, 'exit');
    }
    return child?.exitCode ?? null;
  }

  /** Kills it as soon as an operation of this kind runs and `isDue` holds, and starts it again. */
  async killDuring(action: Action, isDue: () => boolean, timeoutMs: number): Promise<void> {
    const db = openApiDatabase(this.directory);
    try {
      const operations = new Operations(db);
      const deadline = Date.now() + timeoutMs;
      while (!(operations.running().some((one) => one.action === action) && isDue())) {
        if (Date.now() > deadline) throw new Error(`no ${action} within ${timeoutMs} ms`);
        await sleep(POLL_MS);
      }
    } finally {
      db.close();
    }
    await this.stop('SIGKILL');
    await this.start();
  }
}
