/** A server of the benchmark of everyday jobs, with the programs that a user would run against it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { BuildCluster } from '../../lab/servers/build-cluster.js';
import type { PlainPostgres } from '../../lab/servers/plain-postgres.js';
import type { System } from '../runner.js';

const IDLE_MS = 300;
/** A node's paced work, such as the check of its WAL after each start, goes on for long, and takes a tenth of a processor. */
const IDLE_SHARE = 0.15;
const PSQL_FLAGS = ['-X', '-v', 'ON_ERROR_STOP=1'];

export class Site implements System {
  constructor(
    readonly name: string,
    readonly server: BuildCluster | PlainPostgres,
    /** Programs run in it. */
    readonly directory: string,
    /** PostgreSQL's. */
    private readonly bindir: string,
    private readonly signal: AbortSignal,
  ) {}

  /** Null for plain PostgreSQL. */
  get cluster(): BuildCluster | null {
    return this.server instanceof BuildCluster ? this.server : null;
  }

  rest(): Promise<void> {
    return this.cluster ? this.cluster.rest(IDLE_MS, IDLE_SHARE) : this.server.rest();
  }

  write(file: string, content: string): Promise<void> {
    return fs.writeFile(path.join(this.directory, file), content);
  }

  /** Runs one of PostgreSQL's programs. */
  run(program: string, ...args: string[]): Promise<void> {
    const { host, port } = this.server;
    return this.spawn(path.join(this.bindir, program), args, { PGHOST: host, PGPORT: String(port) });
  }

  /** Runs PostgreSQL's psql. */
  psql(...args: string[]): Promise<void> {
    return this.run('psql', ...PSQL_FLAGS, ...args);
  }

  /** Runs the system's own psql. */
  ownPsql(...args: string[]): Promise<void> {
    return this.cluster ? this.aurora('psql', ...PSQL_FLAGS, ...args) : this.psql(...args);
  }

  /** Runs a command of the cluster's build. */
  aurora(...args: string[]): Promise<void> {
    const { program, root } = this.cluster!;
    return this.spawn(process.execPath, [program, ...args], { AURORA_HOME: root });
  }

  /** The output goes to a file, because reading it from a pipe would take processor time from the job. */
  private async spawn(program: string, args: string[], variables: NodeJS.ProcessEnv): Promise<void> {
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('PG'));
    const env = { ...Object.fromEntries(inherited), PGUSER: this.server.user, ...variables };
    await using output = await fs.open(path.join(this.directory, 'output'), 'w');
    const { directory: cwd, signal } = this;
    const child = spawn(program, args, { cwd, env, signal, stdio: ['ignore', output.fd, 'pipe'] });
    const [messages] = await Promise.all([text(child.stderr!), once(child, 'close')]);
    if (child.exitCode !== 0)
      throw new Error(`on ${this.name}, "${[program, ...args].join(' ')}" has failed: ${messages}`);
  }
}
