/**
 * The base of commands that run one of PostgreSQL's client programs, such as pg_dump, against the cluster.
 */
import path from 'node:path';
import { defaultServer } from '../cluster/default-server.js';
import { findProgram } from '../cluster/client-program.js';
import { installedPostgres } from '../postgres/machine.js';
import { DbError } from '../base/errors.js';
import { AuroraCommand, branchFlag } from './command.js';
import { runToItsEnd } from './run-program.js';

/** An argument that names a server: -h, a URI with a host, or a connection string with one. */
const NAMES_SERVER =
  /^(-h|--host(=|$))|^(-d|--[\w-]+=)?(postgres(ql)?:\/\/([^@/]*@)?[^@/?]+([/?]|$)|(.*[\s?&])?(host|hostaddr|service)\s*=)/;

const NAMES_PORT = /^(-p\d*$|--port(=|$))/;

export abstract class PostgresProgram extends AuroraCommand {
  static override description =
    "Runs PostgreSQL's program of this name, and exits with its status. All arguments except --branch are passed on, including --help and -D. Unless -h or PGHOST names a server, the program connects to the cluster in AURORA_HOME as its superuser.";
  static override strict = false;
  /** Declared only for the help and for completion; run() parses the command line itself. */
  static override flags = { ...branchFlag };

  /** Leaves -V to the program, too. */
  protected override async init(): Promise<void> {}

  /** Tells whether the program connects to a server when it has these arguments. */
  protected connects(args: readonly string[]): boolean {
    return !/^(--help|-\?|--version|-V)$/.test(args[0] ?? '');
  }

  async run(): Promise<void> {
    const name = this.id!;
    const { branch, args } = branchApart(this.argv.slice(1)); // skips the "--" that run-command.ts inserts
    let home = process.env['AURORA_HOME'];
    if (branch !== undefined && this.connects(args)) home = await this.runningBranch(home, branch, args);
    const isNamed =
      ['PGHOST', 'PGHOSTADDR', 'PGSERVICE'].some((variable) => process.env[variable]) ||
      args.some((word) => NAMES_SERVER.test(word));
    const needsCluster = !isNamed && this.connects(args);
    const program = await findProgram(name, needsCluster ? this.clusterOf(home, name) : undefined);
    const env = { ...process.env };
    const server = needsCluster ? defaultServer(home) : null;
    if (server) {
      env['PGHOST'] = server.host;
      env['PGPORT'] ||= String(server.port);
      env['PGUSER'] ||= server.user;
    }
    await runToItsEnd(program, args, env);
    if (process.exitCode !== 0) this.hintAtHome(args);
  }

  /**
   * Returns the branch's directory, and starts its server as psql does. Throws USAGE_CONNECTION, and what
   * ClusterManager.forRunningBranch throws.
   */
  private async runningBranch(
    home: string | undefined,
    branch: string,
    args: readonly string[],
  ): Promise<string> {
    if (args.some((word) => NAMES_SERVER.test(word) || NAMES_PORT.test(word)))
      throw new DbError(
        'USAGE_CONNECTION',
        '--branch shows the cluster of AURORA_HOME: name no other server',
      );
    const root = await this.enterBranch(this.clusterOf(home, this.id!), branch);
    return this.startBranch(root, branch);
  }

  /**
   * Requires a cluster. Without one, the program would silently connect to libpq's default server. Throws
   * USAGE_NO_CLUSTER.
   */
  private clusterOf(home: string | undefined, name: string): string {
    if (home) return this.requireCluster(home);
    const bindir = installedPostgres();
    const itself = bindir === null ? '' : ` The program itself is ${path.join(bindir, name)}.`;
    throw new DbError('USAGE_NO_CLUSTER', 'no server specified and environment variable AURORA_HOME unset', {
      hint: `Set AURORA_HOME to the directory of the cluster, or name a server with -h.${itself}`,
    });
  }
}

/** Takes --branch out of a program's arguments. Throws USAGE_OPTION. */
function branchApart(words: readonly string[]): { branch: string | undefined; args: string[] } {
  const args: string[] = [];
  let branch: string | undefined;
  for (let i = 0; i < words.length; i++) {
    const word = words[i]!;
    if (word === '--') return { branch, args: [...args, ...words.slice(i)] };
    if (!/^--branch(=|$)/.test(word)) args.push(word);
    else {
      branch = word === '--branch' ? words[++i] : word.slice('--branch='.length);
      if (!branch) throw new DbError('USAGE_OPTION', 'option "--branch" requires an argument');
    }
  }
  return { branch, args };
}
