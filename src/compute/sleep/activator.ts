/**
 * The daemon's side of the activator (preload/activator/activator.h), the small process that holds a
 * sleeping compute's port and starts the next daemon. A compute gets its activator when it is first told to
 * sleep, and keeps it until it stops.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { createInterface } from 'node:readline';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import type { HeldDirectory } from '../../base/daemon/held-directory.js';
import { PID_FILE_VARIABLE, writePid } from '../../base/daemon/pid-file.js';
import { heldBy, type ComputeConfig } from '../config.js';
import { controlSocketPath, type ComputeStatus } from '../control/status.js';
import { activatorSocketPath } from '../dirs.js';
import { activatorProgram } from '../pagein/build.js';

/** Set by the activator for the daemons that it starts: the previous daemon's WakeState. */
const WOKEN_VARIABLE = 'AURORA_WOKEN';
const LINK_FD = 3;
const ANSWER_MS = 30_000;
const REASON_CHARACTERS_MAX = 900;
/** The message number with which a new activator reports that it is listening. */
const GREETING = 0;

/** The parts of the configuration that change while a compute runs. */
export type WakeState = Pick<ComputeConfig, 'role' | 'volumeId' | 'configuration'>;

export class Activator {
  private link: net.Socket | null = null;
  /** Set in the first daemon only: the activator's pid, which is in the pid file from then on. */
  private pid: number | null = null;
  private starting: Promise<void> | null = null;
  private readonly awaited = new Map<number, () => void>();
  private orders = GREETING;
  private readonly pidFile = process.env[PID_FILE_VARIABLE];
  private readonly wakeState = process.env[WOKEN_VARIABLE];

  /** Must be created before the daemon removes the name of its pid file from the environment. */
  constructor(
    private readonly log: Logger,
    private readonly home: HeldDirectory | null = null,
  ) {
    delete process.env[WOKEN_VARIABLE];
    if (this.wakeState === undefined) return;
    this.link = this.listenTo(new net.Socket({ fd: LINK_FD, readable: true, writable: true }));
  }

  get exists(): boolean {
    return this.link !== null;
  }

  /** Whether the activator started this daemon. */
  get hasWoken(): boolean {
    return this.wakeState !== undefined;
  }

  /**
   * Applies the previous daemon's WakeState to the configuration. Another compute may be the primary by now.
   */
  resumed(config: ComputeConfig): ComputeConfig {
    if (this.wakeState === undefined) return config;
    const { role, volumeId, configuration } = JSON.parse(this.wakeState) as WakeState;
    return { ...config, role, volumeId, yields: true, ...(configuration && heldBy(configuration)) };
  }

  /** Starts the activator, unless there is one. Throws COMPUTE_DOOR. */
  async ensure(config: ComputeConfig, library: string, wakeState: WakeState): Promise<void> {
    if (this.exists) return;
    this.starting ??= this.start(config, library, wakeState).finally(() => (this.starting = null));
    await this.starting;
  }

  /** Lets this postmaster accept clients, beginning with those that are waiting. Throws COMPUTE_DOOR. */
  open(postmaster: number): Promise<void> {
    return this.order('open', postmaster);
  }

  /** Once this returns, only the daemon's own sessions reach the postmaster. Throws COMPUTE_DOOR. */
  shut(postmaster: number): Promise<void> {
    return this.order('shut', postmaster);
  }

  remember(wakeState: WakeState): void {
    this.send(`note ${JSON.stringify(wakeState)}`);
  }

  /** Sends the status and metrics that the activator reports while there is no daemon. */
  describe(status: ComputeStatus): void {
    // JSON omits undefined fields. The activator fills these in.
    const filledIn = { pid: undefined, state: undefined, asleepSince: undefined, problem: undefined };
    const gone = {
      postgresPid: null,
      cache: null,
      replica: null,
      storage: [],
      slots: [],
      clockMs: undefined,
    };
    this.send(`status ${JSON.stringify({ ...status, ...gone, ...filledIn })}`);
    const gauges = Object.entries({ up: 1, asleep: 1, primary: Number(status.role === 'primary') });
    const lines = gauges.map(([name, value]) => [`aurora_compute_${name}`, value] as const);
    this.send(`metrics ${lines.map(([name, value]) => `# TYPE ${name} gauge\n${name} ${value}\n`).join('')}`);
  }

  /** Sends the list of files that the next daemon cannot start without. */
  needs({ secretFile, tls, pgBindir }: ComputeConfig): void {
    const program = process.argv.slice(1, 2);
    const configuration = process.argv.slice(-1);
    const postgres = pgBindir === null ? [] : [path.join(pgBindir, 'postgres')];
    const files = [...program, ...configuration, secretFile, ...Object.values(tls ?? {}), ...postgres];
    this.send(`needs ${files.filter((file) => existsSync(file) && !file.includes('\n')).join('\n')}`);
  }

  /** Has the activator make its own socket again, if something has removed it. */
  listenAgain(): void {
    this.send('listen');
  }

  /** Sends the waiting clients an error with this reason. */
  refuse(reason: string): void {
    this.send(`refuse ${reason.slice(0, REASON_CHARACTERS_MAX)}`);
  }

  /**
   * Before the daemon exits, tells the activator to wait for the next client. `failure` is why the start
   * failed.
   */
  leaveAsleep(failure?: string): Promise<void> {
    this.writePid();
    return this.leave(failure === undefined ? 'asleep' : `failed ${failure.slice(0, REASON_CHARACTERS_MAX)}`);
  }

  /** Tells the activator to exit after the daemon, with this status. */
  leaveForGood(status: number): Promise<void> {
    return this.leave(`end ${status}`);
  }

  private async leave(words: string): Promise<void> {
    // The link stays open, because the activator treats its closing as the daemon's exit.
    if (this.link) await new Promise<void>((resolve) => this.send(words, () => resolve()));
  }

  private async start(config: ComputeConfig, library: string, wakeState: WakeState): Promise<void> {
    const { socketDir, name, metricsHost, metricsPort } = config;
    const daemon = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
    const { cwd, env } = this.home?.forSuccessor ?? {};
    const child = spawn(activatorProgram(library), daemon, {
      argv0: 'aurora-activator',
      detached: true,
      stdio: ['ignore', 'inherit', 'inherit', 'pipe'],
      cwd,
      env: {
        ...process.env,
        ...env,
        AURORA_ACTIVATOR_SOCKET: activatorSocketPath(socketDir, name),
        AURORA_ACTIVATOR_CONTROL: controlSocketPath(socketDir, name),
        AURORA_ACTIVATOR_METRICS_HOST: metricsHost,
        AURORA_ACTIVATOR_METRICS_PORT: metricsPort?.toString(),
        [WOKEN_VARIABLE]: JSON.stringify(wakeState),
      },
    });
    const ended = new Promise<never>((_, reject) => {
      child.once('error', reject);
      child.once('exit', (code, signal) => reject(new Error(`it ended (${signal ?? `exit code ${code}`})`)));
    });
    try {
      const link = this.listenTo(child.stdio[LINK_FD] as net.Socket);
      await Promise.race([ended, this.answer(GREETING)]);
      this.pid = child.pid!;
      this.writePid();
      this.link = link;
    } catch (cause) {
      child.kill('SIGKILL');
      throw new DbError(
        'COMPUTE_DOOR',
        `could not start the process that holds the port: ${errorMessage(cause)}`,
        {
          hint: 'The compute stays awake. Restart it to rebuild a missing activator program; see: aurora logs',
          cause,
        },
      );
    }
  }

  private writePid(): void {
    if (this.pidFile === undefined || this.pid === null) return;
    try {
      writePid(this.pidFile, this.pid);
    } catch (err) {
      // The commands that need the pid also find the process without this file.
      this.log.warn({ err: errorMessage(err) }, "could not record the activator's pid");
    }
  }

  private listenTo(link: net.Socket): net.Socket {
    createInterface({ input: link })
      .on('line', (line) => this.awaited.get(Number(line))?.())
      .on('error', () => link.destroy()); // 'close' follows
    link.on('close', () => {
      if (link !== this.link) return;
      // The pid file has the activator's pid, so killing it must kill the compute. Replicas may then take
      // over.
      this.log.fatal({ code: 'COMPUTE_DOOR' }, 'the activator was killed, so the daemon exits too');
      process.kill(process.pid, 'SIGKILL');
    });
    return link;
  }

  private order(word: string, postmaster: number): Promise<void> {
    // The activator answers only the newest request.
    for (const answered of [...this.awaited.values()]) answered();
    this.send(`${word} ${++this.orders} ${postmaster}`);
    return this.answer(this.orders);
  }

  private answer(number: number): Promise<void> {
    return new Promise<void>((resolve, reject) => {
      const late = (): void => {
        this.awaited.delete(number);
        reject(
          new DbError(
            'COMPUTE_DOOR',
            `the activator or PostgreSQL did not answer within ${ANSWER_MS / 1000} s`,
          ),
        );
      };
      const timer = setTimeout(late, ANSWER_MS);
      this.awaited.set(number, () => {
        this.awaited.delete(number);
        clearTimeout(timer);
        resolve();
      });
    });
  }

  private send(text: string, sent?: () => void): void {
    this.link?.write(`${text.replaceAll('\0', ' ')}\0`, sent);
  }
}
