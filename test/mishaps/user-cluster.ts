/** A cluster as a person has it: it belongs to an ordinary account, and is managed only by commands and their hints. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promises as fs, readFileSync } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { readIfThere } from '../../src/base/absent-files.js';
import { processOf, signalTo } from '../../src/base/daemon/signals.js';
import { processesWith, PROGRAM, type CliResult } from '../commands/cli.js';
import { eventually } from '../helpers/cluster.js';
import type { Shell } from '../install/transcript.js';
import { ordinaryUser } from '../install/user.js';
import { succeeded, tempDirectory, type TempDirectory } from '../helpers/fixture.js';

const COMMAND_MS = 120_000;
/** Longer than any wait for a daemon that comes back by itself would hold up a test. */
const STATEMENT_MS = 10_000;
/** The last command in a line of advice, up to the end of the line or of its parenthesis. */
const ADVICE = /.*: ((?:aurora|mv|chmod) [^()\n]*)\)?$/gm;

export class UserCluster {
  /** The cluster's directory. A test that moves it sets this. */
  dir: string;
  private readonly sessions = new Set<pg.Client>();

  private constructor(
    private readonly temporary: TempDirectory,
    readonly user: Shell,
  ) {
    this.dir = path.join(user.cwd, 'db');
  }

  /** Makes the account's home. `program` is the bin/run.js to use. */
  static async place(program = PROGRAM): Promise<UserCluster> {
    const temporary = await tempDirectory();
    // The directory of Node.js may have other programs, such as micromamba, which the account must not find.
    await fs.symlink(process.execPath, path.join(temporary.dir, 'node'));
    const searchPath = [path.dirname(program), temporary.dir, '/usr/bin', '/bin'];
    const user = await ordinaryUser(path.join(temporary.dir, 'h'), searchPath);
    const { AURORA_PORT_CLAIMS } = process.env;
    // Every start is cold, so that each block is read from storage again.
    return new UserCluster(temporary, {
      ...user,
      env: { ...user.env, AURORA_PORT_CLAIMS, AURORA_WARM_START: 'off' },
    });
  }

  get home(): string {
    return this.user.cwd;
  }

  /** Returns the primary's port. */
  async initdb(storageNodes: number, options = ''): Promise<number> {
    const port = await freePort();
    await this.must(
      `aurora initdb --storage-nodes ${storageNodes} -p ${port} -U postgres -A trust ${options}`,
    );
    return port;
  }

  /** Runs a line in the account's shell, or with `asRoot` in that of the test. */
  run(line: string, { asRoot = false } = {}): Promise<CliResult> {
    const { cwd, env } = this.user;
    const options = {
      ...(asRoot ? { cwd } : this.user),
      env: { ...env, AURORA_HOME: this.dir },
      timeout: COMMAND_MS,
    };
    return new Promise((resolve) => {
      const child = execFile('/bin/sh', ['-c', line], options, (_, stdout, stderr) =>
        resolve({ status: child.exitCode, stdout, stderr }),
      );
    });
  }

  /** Returns its standard output. */
  async must(line: string): Promise<string> {
    return succeeded(await this.run(line), line).stdout;
  }

  async status(options = ''): Promise<ClusterReport> {
    return JSON.parse((await this.run(`aurora status --json ${options}`)).stdout) as ClusterReport;
  }

  /** Runs the commands that an output recommends, and returns them. */
  async followAdvice({ stdout, stderr }: CliResult): Promise<string[]> {
    const commands = [...`${stdout}\n${stderr}`.matchAll(ADVICE)].map(([, command]) => command!);
    const repairs = [...new Set(commands)].filter((command) => !command.startsWith('aurora status'));
    for (const command of repairs) await this.run(command);
    return repairs;
  }

  /** Opens a session over TCP. It stays open until closeSessions(). */
  async connect(port: number): Promise<pg.Client> {
    const limits = { connectionTimeoutMillis: 3 * STATEMENT_MS, query_timeout: STATEMENT_MS };
    const client = new pg.Client({
      host: '127.0.0.1',
      port,
      user: 'postgres',
      database: 'postgres',
      ...limits,
    });
    client.on('error', () => undefined); // its next query fails
    await client.connect();
    this.sessions.add(client);
    return client;
  }

  /** Returns the first value of a query in a new session, as soon as the server takes one. */
  async value(port: number, sql: string): Promise<unknown> {
    const client = await eventually(`a server on port ${port}`, () => this.connect(port).catch(() => null));
    const { rows } = await client.query<unknown[]>({ text: sql, rowMode: 'array' });
    await client.end();
    return rows?.[0]?.[0];
  }

  closeSessions(): void {
    // A polite end would wait for a server that may never answer.
    for (const client of this.sessions)
      (client as unknown as { connection: pg.Connection }).connection.stream.destroy();
    this.sessions.clear();
  }

  /** Lists the processes of all clusters in this home, PostgreSQL's postmasters included, each as "PID COMMAND". */
  processes(): Promise<string[]> {
    return processesWith(`${this.home}/`);
  }

  async untilAllEnded(timeoutMs?: number): Promise<void> {
    await eventually('all processes end', async () => (await this.processes()).length === 0, timeoutMs).catch(
      async (cause: unknown) => assert.fail(`${String(cause)}:\n${(await this.processes()).join('\n')}`),
    );
  }

  pid(daemon: string): number {
    return Number.parseInt(readFileSync(path.join(this.dir, 'run', `${daemon}.pid`), 'utf8'), 10);
  }

  /** Returns the processor time that each process has taken so far, in clock ticks. */
  async ticks(): Promise<Map<string, number>> {
    const ticksOf = (line: string): number => {
      const fields =
        readIfThere(`/proc/${Number.parseInt(line, 10)}/stat`)
          ?.split(') ')[1]
          ?.split(' ') ?? [];
      return Number(fields[11] ?? 0) + Number(fields[12] ?? 0);
    };
    return new Map((await this.processes()).map((line) => [line, ticksOf(line)]));
  }

  async destroy(): Promise<void> {
    this.closeSessions();
    await this.run('chmod -R u+rwX .; aurora stop -m immediate');
    // A test that has failed may have left processes, which this one's commands have started.
    await eventually('the last processes end', async () => {
      const left = await this.processes();
      for (const line of left) signalTo(processOf(Number.parseInt(line, 10)), 'SIGKILL');
      return left.length === 0;
    });
    await fs.rm(this.temporary.dir, { recursive: true, force: true, maxRetries: 5 });
  }
}
