/** The process on a host that does its part of a run: it checks the host, runs servers, or runs the experiment. */
import { existsSync, promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { assertPageinAvailable } from '../../src/compute/pagein/build.js';
import { assertSupportedPlatform, type PgInstall } from '../../src/postgres/install.js';
import { isProgram, onPath } from '../../src/postgres/machine.js';
import { DbError, errorMessage } from '../../src/base/errors.js';
import { DEFAULT_MAJOR } from '../../src/engine/majors.js';
import { packageRoot } from '../../src/base/package-root.js';
import { openSqlite } from '../../src/base/sqlite.js';
import type { Plan, PostgresOptions } from '../../src/experiment/index.js';
import { chosenExperiments } from '../experiments/all.js';
import { installedPostgres, machine, type Host } from '../results/machine.js';
import type { Measured } from '../results/results.js';
import { runExperiment, type Watcher } from '../run/run.js';
import type { ClusterPlan } from '../servers/cluster-plan.js';
import type { ServerContext } from '../servers/inspector.js';
import { logsBelow } from '../servers/logs.js';
import { filesBelow, unpack } from './archive.js';
import { Calls, COMMAND, hostError, type Handle, type Remote } from './calls.js';
import type { Message } from './channel.js';
import { HostServers, withCopies, type Here } from './host-servers.js';
import { HostsBench, type BenchServices, type CommandServices } from './hosts-bench.js';
import type { HostEntry, Roles } from './hosts-file.js';
import { ClusterOnHosts, PostgresOnHosts, type Elsewhere } from './primaries.js';
import type { Started } from './remote-servers.js';
import { roundTripMs, startEcho, type Echo } from './round-trips.js';
import { copyOf, FILES, originalOf, removeAbandoned } from './run-directory.js';
import type { Parcel } from './shipment.js';

const CHUNK_BYTES = 4 * 1024 * 1024;

/** A file on a host, and its name in the output directory. */
export interface Fetchable {
  readonly name: string;
  readonly file: string;
}

export interface Checked extends Pick<Host, 'machine' | 'postgres'> {
  readonly echo: Echo;
}

export interface Order {
  /** The argument of the command: a built-in name, or the real path of a file. */
  readonly source: string;
  readonly name: string;
  readonly plan: Plan;
  /** The command's working directory. */
  readonly cwd: string;
  /** Only for messages: the command fetches the logs. */
  readonly logsTo: string;
}

/** Answers calls until the relay has ended. */
export async function work(run: string): Promise<void> {
  let calls: Calls | undefined;
  process.on('message', (message: Message) => {
    if (message.kind === 'greeting') {
      calls = new Calls(message.name, (answer) => process.send!(answer));
      calls.serve(new Worker(run, calls));
    } else if (message.kind !== 'output') calls!.receive(message);
  });
  await new Promise((resolve) => process.once('disconnect', resolve));
}

export class Worker implements BenchServices {
  private readonly command: Remote<CommandServices>;
  private readonly interrupted = new AbortController();
  private readonly echoes = new AbortController();
  private readonly context: ServerContext;
  /** The time of change of each file that was copied here, or has been fetched. */
  private readonly known = new Map<string, number>();
  /** These two are set by check(). */
  private here!: Here;
  private roles!: Roles;

  constructor(
    private readonly run: string,
    private readonly calls: Calls,
  ) {
    this.command = calls.main(COMMAND);
    const say = (text: string): void => void this.command.say(text);
    this.context = { signal: this.interrupted.signal, say, isInspected: true };
  }

  /** Adds copies of files. Without `archive` they are there already, and only lack their links. */
  async install({ archive, links }: Partial<Parcel> & Pick<Parcel, 'links'>): Promise<void> {
    const written = await this.changedFiles();
    if (archive) await unpack(path.join(this.run, FILES), archive);
    for (const [from, to] of Object.entries(links)) {
      const link = copyOf(this.run, from);
      await fs.mkdir(path.dirname(link), { recursive: true });
      if (!existsSync(link)) await fs.symlink(copyOf(this.run, to), link);
    }
    for (const [file, changedMs] of await this.changedFiles())
      if (!archive || !written.has(file)) this.known.set(file, changedMs);
  }

  /** Throws all that this host lacks for its roles. `bindir`: that of the command's PostgreSQL, if it has one. */
  async check(host: HostEntry, roles: Roles, bindir: string | undefined): Promise<Checked> {
    const address = host.address ?? process.env['SSH_CONNECTION']?.split(' ')[2];
    if (address === undefined) throw hostError('it needs an "address"');
    [this.here, this.roles] = [{ run: this.run, address, calls: this.calls }, roles];
    for (const removed of await removeAbandoned(this.run))
      this.context.say(`${host.name}: removed the leftovers of an earlier run in ${removed}`);
    const problems: string[] = [];
    const tried = async <T>(what: string, probe: () => T | Promise<T>): Promise<T | null> => {
      try {
        return await probe();
      } catch (err) {
        problems.push(what + errorMessage(err));
        return null;
      }
    };
    await tried('', assertSupportedPlatform);
    await tried('', () => openSqlite(':memory:').close());
    const install = await tried('', () => usePostgres(host, bindir));
    const echo = await tried(`its "address" ${address} is not usable: `, () =>
      startEcho(address, this.echoes.signal),
    );
    if (problems.length > 0) throw hostError(problems.join('; '));
    const described = { ...machine(await fs.realpath(os.tmpdir())), folder: path.dirname(this.run) };
    return { machine: described, ...(install && { postgres: install.version }), echo: echo! };
  }

  roundTripMs(echo: Echo): Promise<number> {
    return roundTripMs(echo);
  }

  endChecks(): void {
    this.echoes.abort();
  }

  async runExperiment({ source, name, plan, cwd, logsTo }: Order): Promise<Measured> {
    await fs.mkdir(copyOf(this.run, cwd), { recursive: true });
    process.chdir(copyOf(this.run, cwd));
    const all = chosenExperiments(path.isAbsolute(source) ? copyOf(this.run, source) : source);
    const experiment = all.find((one) => one.name === name);
    if (!experiment) throw hostError(`experiment ${name} has another name on host ${this.calls.self}`);
    const { signal, say } = this.context;
    const watcher: Watcher = { say, progress: (...step) => void this.command.progress(...step) };
    const newBench = (): HostsBench => new HostsBench(this.calls, this.roles, plan, signal, say);
    // As results.json will have it: options may hold functions and URLs, which cannot be sent.
    const plain = (measured: Measured): Measured => JSON.parse(JSON.stringify(measured)) as Measured;
    const onPartial = (measured: Measured): Promise<void> => this.command.savePartial(plain(measured));
    return plain(await runExperiment(experiment, { plan, signal, watcher, logsTo, newBench, onPartial }));
  }

  interrupt(): void {
    this.interrupted.abort(new DbError('INTERRUPTED', 'interrupted'));
  }

  async startCluster(name: string, plan: ClusterPlan): Promise<Started<ClusterOnHosts>> {
    const own = { ...plan, compute: await withCopies(this.here, plan.compute) };
    const elsewhere = await this.elsewhere(name, this.roles.compute.slice(1));
    return this.started(await new ClusterOnHosts(this.here, elsewhere, name, own, this.context).start());
  }

  async startPostgres(name: string, options: PostgresOptions): Promise<Started<PostgresOnHosts>> {
    const { compute } = this.roles;
    const elsewhere = await this.elsewhere(name, compute.length > 1 ? compute.slice(1) : compute);
    return this.started(await PostgresOnHosts.startOn(this.here, elsewhere, name, options, this.context));
  }

  serversOf(name: string): Handle<HostServers> {
    return this.calls.offer(new HostServers(this.here, name));
  }

  async removeServers(): Promise<void> {
    this.calls.withdraw();
    // The experiment's own temporary files stay, because a later group of points may need them.
    for (const name of await fs.readdir(os.tmpdir()))
      if (/^([cp]\d+(-\w+)?|aurora-\w+)$/.test(name))
        await fs.rm(path.join(os.tmpdir(), name), { recursive: true, force: true, maxRetries: 3 });
  }

  logs(): Promise<Fetchable[]> {
    return logsBelow(os.tmpdir());
  }

  /** Lists the files that the experiment has written beside its modules or in its working directory, once each. */
  async writtenFiles(cwd: string): Promise<Fetchable[]> {
    const written = await this.changedFiles();
    for (const [file, changedMs] of written) this.known.set(file, changedMs);
    return [...written.keys()].map((file) => {
      const name = path.relative(cwd, originalOf(file));
      return { name: name.startsWith('../') ? originalOf(file).slice(1) : name, file };
    });
  }

  /** Returns a part of a file; an empty one at its end. */
  async read(file: string, position: number): Promise<Buffer> {
    await using handle = await fs.open(file);
    const { buffer, bytesRead } = await handle.read({ buffer: Buffer.alloc(CHUNK_BYTES), position });
    return Buffer.from(buffer.subarray(0, bytesRead));
  }

  private async changedFiles(): Promise<Map<string, number>> {
    const changed = new Map<string, number>();
    const built = path.join(packageRoot(), 'dist', path.sep);
    for (const file of await filesBelow(path.join(this.run, FILES))) {
      if (file.startsWith(built)) continue; // daemons keep compiled code there
      const { mtimeMs } = await fs.stat(file);
      if (this.known.get(file) !== mtimeMs) changed.set(file, mtimeMs);
    }
    return changed;
  }

  private async elsewhere(name: string, readers: readonly string[]): Promise<Elsewhere> {
    const on = (hosts: readonly string[]): Promise<Remote<HostServers>[]> =>
      Promise.all(
        hosts.map(async (host) => this.calls.remote(await this.calls.main<Worker>(host).serversOf(name))),
      );
    return { storage: await on(this.roles.storage), readers: await on(readers) };
  }

  private started<T extends ClusterOnHosts | PostgresOnHosts>(server: T): Started<T> {
    const { port, user, password } = server;
    return { host: this.here.address, port, user, password, handle: this.calls.offer(server) };
  }
}

/** Finds the host's PostgreSQL, and lets all its processes use that one. Throws if its roles need more than it has. */
async function usePostgres(
  { postgres, roles }: HostEntry,
  ofCommand: string | undefined,
): Promise<PgInstall | null> {
  // Where the command's directory exists here too, it is probably shared, and has the same version.
  const shared =
    ofCommand !== undefined && isProgram(path.join(ofCommand, 'postgres')) ? ofCommand : undefined;
  const named = postgres ?? process.env['AURORA_PG_BINDIR'] ?? shared;
  if (named !== undefined) process.env['AURORA_PG_BINDIR'] = named;
  const install = await installedPostgres();
  if (install === null) {
    if (postgres === undefined && roles.every((role) => role === 'storage')) return null;
    const where =
      named === undefined
        ? ': install it, or name the directory of its programs as "postgres"'
        : ` in ${named}`;
    throw hostError(`it has no PostgreSQL ${DEFAULT_MAJOR.postgresMajor}${where}`);
  }
  process.env['PATH'] = `${install.bindir}:${process.env['PATH']}`;
  if (roles.includes('clients') && onPath('pgbench') === null) throw hostError('it has no pgbench');
  if (roles.includes('compute')) await assertPageinAvailable(install.bindir);
  return install;
}
