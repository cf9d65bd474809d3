/** This host's gateway: the worker of `aurora gateway` as a child process, so that nothing else delays its clients. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { clusterLayout } from '../../cluster/directory/layout.js';
import { freePort } from '../../cluster/ports.js';
import { sslFile } from '../../cluster/tls/ssl-file.js';
import { DbError } from '../../base/errors.js';
import { packageRoot } from '../../base/package-root.js';
import { GatewayRecord } from '../../gateway/record.js';
import { servedEnvironment } from '../../gateway/served.js';
import type { WorkerMessage } from '../../gateway/supervisor.js';
import type { GatewayRefusal } from '../../gateway/unmet-rules.js';
import {
  DEATHS_MAX,
  NO_RESTARTS,
  pauseSeconds,
  RECOVERED_MS,
  restartAfter,
  type Restarts,
} from '../../base/daemon/restart-policy.js';
import { addressText } from '../../net/routes.js';
import type { Endpoint } from '../../net/storage-client.js';
import { MAIN } from '../../storage/branch-row.js';
import type { Output } from '../output.js';
import { pause } from '../../base/timers.js';
import { isEverywhere, LOOPBACK, type GatewaySettings, type ServeSettings } from '../settings.js';

export class GatewayProcess {
  /** The address of its /health, /ready and /metrics; null before its first start. */
  http: Endpoint | null = null;
  private child: ChildProcess | null = null;
  private readonly stopping = new AbortController();

  constructor(
    private readonly settings: ServeSettings,
    private readonly own: GatewaySettings,
    private readonly output: Output,
  ) {}

  /** Returns after drain(). Throws CLUSTER_DAEMON_DIED if its first start fails, or it keeps dying. */
  async run(): Promise<void> {
    const { root, listen } = this.settings;
    const { say } = this.output;
    const { signal } = this.stopping;
    const address = { host: listen, port: this.own.port };
    const record = new GatewayRecord(
      () => clusterLayout(root).run,
      address,
      (line) => say(`warning: ${line}`),
    );
    let restarts = NO_RESTARTS;
    let hasListened = false;
    try {
      for (let deaths = 1; !signal.aborted; deaths++) {
        const begunMs = performance.now();
        const [status, killer] = await this.runOnce(restarts, (pid, refusals) => {
          hasListened = true;
          record.write(pid, restarts, refusals);
        });
        if (signal.aborted) return;
        if (performance.now() - begunMs >= RECOVERED_MS) deaths = 1;
        if (deaths > DEATHS_MAX || (!hasListened && killer === null))
          throw new DbError('CLUSTER_DAEMON_DIED', 'the gateway has failed', {
            hint: 'Its last lines say why.',
          });
        const seconds = pauseSeconds(deaths);
        say(`the gateway has ended (${killer ?? `exit code ${status}`}): starting it in ${seconds} s`);
        record.write(null, restarts);
        await pause(1000 * seconds, signal);
        restarts = restartAfter(restarts.count);
      }
    } finally {
      record.remove();
    }
  }

  /** Returns when its sessions have ended, or their time is up. Another call ends them at once. */
  async drain(): Promise<void> {
    this.stopping.abort();
    if (this.child?.kill('SIGTERM')) await once(this.child, 'close');
  }

  private async runOnce(
    restarts: Restarts,
    onServing: (pid: number, refusals: GatewayRefusal[]) => void,
  ): Promise<[number | null, NodeJS.Signals | null]> {
    const { listen } = this.settings;
    const port = await freePort(listen);
    if (this.stopping.signal.aborted) return [0, null];
    this.http = { host: isEverywhere(listen) ? LOOPBACK : listen, port };
    const program = path.join(packageRoot(), 'bin', 'run.js');
    // Detached, so that ^C does not reach it before the hand-over. The channel ends it if this process is killed.
    const child = spawn(process.execPath, [program, 'gateway', ...this.args(port)], {
      detached: true,
      env: {
        ...process.env,
        AURORA_GATEWAY_WORKER: JSON.stringify(restarts),
        ...servedEnvironment({ defaultName: MAIN, isPlainAllowed: this.settings.isPlainHttp }),
      },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    child.on('message', (message: WorkerMessage) => {
      if (message === 'listening') onServing(child.pid!, []);
      else if (typeof message === 'object') onServing(child.pid!, message.refusals);
    });
    for (const input of [child.stdout!, child.stderr!])
      createInterface({ input }).on('line', (line) => this.output.pass('gateway', [line]));
    this.child = child;
    try {
      return (await once(child, 'close')) as [number | null, NodeJS.Signals | null];
    } finally {
      this.child = null;
    }
  }

  private args(httpPort: number): string[] {
    const { root, listen, ssl } = this.settings;
    const { port, readPort, hasBranches, sqlPort, publicAddress, drainMs } = this.own;
    const values = {
      pgdata: root,
      listen,
      port,
      'read-port': readPort,
      'http-port': httpPort,
      drain: drainMs / 1000,
      ...(hasBranches && publicAddress && { advertise: addressText(publicAddress) }),
      ...(hasBranches && ssl && { 'ssl-cert': sslFile(root), 'ssl-key': sslFile(root) }),
      ...(sqlPort !== null && { 'sql-port': sqlPort }),
    };
    const args = Object.entries(values).map(([flag, value]) => `--${flag}=${value}`);
    return hasBranches ? [...args, '--branches'] : args;
  }
}
