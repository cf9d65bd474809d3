/**
 * Runs operations on clusters in a child process. Test runners replace the timers and the clock of the program that
 * uses the library. An operation there would wait for ever, or store a false time.
 */
import { fork, type ChildProcess } from 'node:child_process';
import path from 'node:path';
import { DbError } from '../base/errors.js';
import { packageRoot } from '../base/package-root.js';
import { cleanUpAfter } from './leftovers.js';
import type { LibraryBranches, Operations } from './operations.js';
import { unpackError, type FromOperator, type ToOperator } from './operator-messages.js';

let current: Operator | null = null;

/** Throws what the operation throws, and CLUSTER_DAEMON_DIED if its process is killed. */
export function operate<N extends keyof Operations>(
  name: N,
  ...args: Parameters<Operations[N]>
): ReturnType<Operations[N]> {
  return (current ??= new Operator()).call(name, args) as ReturnType<Operations[N]>;
}

export function branchesOf(root: string): LibraryBranches {
  const method = <M extends keyof LibraryBranches>(name: M): LibraryBranches[M] =>
    ((...args: unknown[]) => operate('branches', root, name, ...args)) as LibraryBranches[M];
  return {
    create: method('create'),
    get: method('get'),
    list: method('list'),
    nameOf: method('nameOf'),
    reset: method('reset'),
    delete: method('delete'),
  };
}

class Operator {
  private readonly child: ChildProcess;
  private readonly pending = new Map<number, { resolve(value: unknown): void; reject(err: Error): void }>();
  private lastId = 0;

  constructor() {
    this.child = fork(path.join(packageRoot(), 'dist/src/library/operator-main.js'), [], {
      execArgv: [],
      serialization: 'advanced',
      // After ^C it still serves the program's clean-up.
      detached: true,
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    this.child.on('message', (message: FromOperator) => this.receive(message));
    this.child.on('error', (err) => this.ended(err.message));
    this.child.on('exit', (status, signal) => this.ended(signal ?? `exit code ${status}`));
    if (this.child.pid !== undefined) cleanUpAfter(this.child.pid);
  }

  async call(name: string, given: readonly unknown[]): Promise<unknown> {
    const id = ++this.lastId;
    const last = given.at(-1);
    const { signal, ...options } = (typeof last === 'object' ? { ...last } : {}) as { signal?: AbortSignal };
    const onAbort = (): void => this.send({ type: 'abort', id });
    signal?.addEventListener('abort', onAbort);
    try {
      return await new Promise((resolve, reject) => {
        this.pending.set(id, { resolve, reject });
        this.keepProgramRunning();
        const state = signal ? (signal.aborted ? 'aborted' : 'waiting') : 'none';
        const args = signal ? given.with(-1, options) : given;
        this.send({
          type: 'call',
          id,
          name,
          args,
          signal: state,
          env: { ...process.env },
        });
      });
    } finally {
      signal?.removeEventListener('abort', onAbort);
      this.pending.delete(id);
      this.keepProgramRunning();
    }
  }

  private send(message: ToOperator): void {
    this.child.send(message, () => undefined); // it fails only if the process has ended, and "exit" follows
  }

  private receive(message: FromOperator): void {
    if (message.type === 'result') this.pending.get(message.id)?.resolve(message.value);
    else if (message.type === 'error') this.pending.get(message.id)?.reject(unpackError(message.error));
    else if (this.pending.size === 0 && current === this) {
      current = null;
      this.child.disconnect();
    }
  }

  private ended(how: string): void {
    if (current === this) current = null;
    const hint = 'Repeat the call. Standard error may say why it has ended.';
    for (const { reject } of this.pending.values())
      reject(new DbError('CLUSTER_DAEMON_DIED', `the library's process has ended (${how})`, { hint }));
  }

  /** Only while it waits for a result. */
  private keepProgramRunning(): void {
    for (const handle of [this.child, this.child.channel])
      if (this.pending.size > 0) handle?.ref();
      else handle?.unref();
  }
}
