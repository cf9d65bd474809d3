/**
 * A gateway for all branches that ends with this program. It is a process of its own, so that it also serves
 * while the program waits for a migration tool with execSync().
 */
import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import path from 'node:path';
import { DbError } from '../base/errors.js';
import { packageRoot } from '../base/package-root.js';
import { workerEnvironment, type WorkerMessage } from '../gateway/supervisor.js';
import { operate } from './operator.js';
import type { Gateway } from './types.js';

const HOST = '127.0.0.1';
/** Another program may take a port between its choice and the gateway's start. */
const ATTEMPTS = 3;
const START_MS = 60_000;

export class ChildGateway implements Gateway {
  /** @vercel/postgres accepts this name, but not the address. */
  readonly host = 'localhost';
  readonly neonConfig: Gateway['neonConfig'];
  isOpen = true;
  private readonly ended: Promise<unknown>;

  private constructor(
    private readonly child: ChildProcess,
    readonly port: number,
    readonly sqlPort: number,
  ) {
    this.neonConfig = {
      fetchEndpoint: `http://${HOST}:${sqlPort}/sql`,
      wsProxy: `${HOST}:${sqlPort}/v2`,
      useSecureWebSocket: false,
    };
    this.ended = new Promise((resolve) => child.once('exit', resolve)).then(() => (this.isOpen = false));
  }

  /** `announces`: the URLs that other programs get from the cluster lead to it, too. Throws GATEWAY_LISTEN. */
  static async start(root: string, announces: boolean): Promise<ChildGateway> {
    for (let attempt = 1; ; attempt++) {
      const ports = await operate('unassignedPorts', root, 3);
      const [port, readPort, sqlPort] = ports as [number, number, number];
      const args = ['gateway', '-D', root, '--branches', '--silent', '--listen', HOST];
      args.push(`--port=${port}`, `--read-port=${readPort}`, `--sql-port=${sqlPort}`);
      if (!announces) args.push('--no-announce');
      const child = fork(path.join(packageRoot(), 'bin/run.js'), args, {
        execArgv: [],
        env: workerEnvironment(),
        // After ^C it still serves the program's clean-up.
        detached: true,
        stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      });
      let isPortInUse = false;
      child.on('message', (message: WorkerMessage) => (isPortInUse ||= message === 'port-in-use'));
      const failure = await failureToListen(child);
      if (failure === null) return new ChildGateway(child, port, sqlPort);
      if (attempt === ATTEMPTS || !isPortInUse)
        throw new DbError('GATEWAY_LISTEN', `the gateway did not start: ${failure}`);
    }
  }

  async close(): Promise<void> {
    this.isOpen = false;
    this.child.ref();
    if (this.child.connected) this.child.disconnect();
    await this.ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Null: it listens, and does not keep this program from ending. Otherwise it has ended, with these words. */
async function failureToListen(child: ChildProcess): Promise<string | null> {
  const stderr = child.stderr as Socket;
  let said = '';
  const collect = (text: string): void => void (said += text);
  stderr.setEncoding('utf8').on('data', collect);
  // Unlike setTimeout(), this is not among the timers that tests fake and advance.
  const late = AbortSignal.timeout(START_MS);
  const kill = (): void => void child.kill('SIGKILL');
  late.addEventListener('abort', kill);
  const failure = await Promise.race([
    new Promise<null>((resolve) =>
      child.on('message', (message: WorkerMessage) => message === 'listening' && resolve(null)),
    ),
    once(child, 'close').then(([status, signal]) => said.trim() || `it ended with ${signal ?? status}`),
  ]).finally(() => late.removeEventListener('abort', kill));
  if (failure !== null) return failure;
  stderr.off('data', collect).on('data', (text: string) => process.stderr.write(text));
  for (const handle of [child, child.channel, stderr]) handle?.unref();
  return null;
}
