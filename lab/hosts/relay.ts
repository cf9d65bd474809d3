/**
 * The process on a host that holds the ssh connection, and passes messages to and from the worker. It is a process
 * of its own so that it sends heartbeats, and notices their absence, whatever an experiment does in the worker.
 */
import { fork, type ChildProcess } from 'node:child_process';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { packageRoot } from '../../src/base/package-root.js';
import { Channel, type Greeting, type Message } from './channel.js';
import { makeTemporaryDirectory, RUN_VARIABLE } from './run-directory.js';

const LAST_LINES_MS = 500;

/** Resolves with the reason when the connection or the worker has ended. The caller's shell then cleans up. */
export async function relay(run: string, timeoutSeconds: number): Promise<string> {
  const temporary = await makeTemporaryDirectory(run);
  return new Promise((resolve) => {
    let worker: ChildProcess | undefined;
    const start = ({ environment }: Greeting): ChildProcess => {
      const child = fork(path.join(packageRoot(), 'bin', 'run.js'), ['lab', 'agent', 'work', run], {
        env: { ...process.env, ...environment, TMPDIR: temporary, [RUN_VARIABLE]: run },
        stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
        serialization: 'advanced',
      });
      for (const input of [child.stdout!, child.stderr!])
        createInterface({ input }).on('line', (line) => channel.send({ kind: 'output', line }));
      child.on('message', (message: Message) => channel.send(message));
      child.on('error', (err) => resolve(`its worker failed: ${err.message}`));
      child.on('exit', (code, signal) => {
        const end = (): void => resolve(`its worker ended with ${signal ?? `status ${code}`}`);
        // Its last lines say why. A process that it has started may keep the pipes open.
        child.once('close', end);
        setTimeout(end, LAST_LINES_MS);
      });
      return child;
    };
    const channel = new Channel(process.stdin, process.stdout, timeoutSeconds, (message) => {
      if (message.kind === 'greeting') worker = start(message);
      worker?.send(message);
    });
    void channel.ended.then(resolve);
  });
}
