/** The command's side of `aurora lab run --hosts`: it checks the hosts, connects them, and fetches what they leave. */
import { promises as fs, realpathSync } from 'node:fs';
import path from 'node:path';
import { errorMessage, type DbError } from '../../src/base/errors.js';
import type { Experiment } from '../../src/experiment/index.js';
import { orAfter, unlessAborted } from '../../src/base/time/waiting.js';
import { installedPostgres, type Host, type Provenance } from '../results/machine.js';
import type { Measured } from '../results/results.js';
import type { LabOptions, Site } from '../run/lab.js';
import type { RunOptions, Watcher } from '../run/run.js';
import { isModule, type UserModules } from '../servers/user-modules.js';
import { pack } from './archive.js';
import { Calls, COMMAND, hostError, type Remote } from './calls.js';
import type { Message } from './channel.js';
import { Connection, type Supplies } from './connection.js';
import type { CommandServices } from './hosts-bench.js';
import type { HostEntry, HostsFile } from './hosts-file.js';
import { Shipment } from './shipment.js';
import type { Checked, Fetchable, Worker } from './worker.js';

/** Built-in experiments that work with the files or the processes of their servers, or have none. */
const OF_ONE_MACHINE = ['replay', 'remote-memory', 'this-machine'];
/** How long an interrupted experiment may take to close its trials. */
const GRACE_MS = 10_000;
const UNSUITED_FILE_SYSTEMS = /^(tmpfs|nfs\d?|cifs|lustre|ceph|gpfs|beegfs)$/;

/** Leaves out the built-in experiments that need one machine, and says so. Throws LAB_HOST if none remains. */
export function forHosts(builtIn: readonly Experiment[], say: (text: string) => void): readonly Experiment[] {
  const left = builtIn.filter(({ name }) => OF_ONE_MACHINE.includes(name)).map(({ name }) => name);
  if (left.length === builtIn.length)
    throw hostError(`experiment ${left.join(', ')} measures one machine`, 'Run it without --hosts.');
  if (left.length > 0) say(`left out, because they measure one machine: ${left.join(', ')}`);
  return builtIn.filter(({ name }) => !left.includes(name));
}

/** Runs `work` on the hosts, and waits for their clean-up. Throws what `work` throws, or else LAB_HOST if that fails. */
export async function onHosts<T>(
  file: HostsFile,
  { modules, watcher, signal }: Pick<LabOptions, 'modules' | 'watcher' | 'signal'>,
  work: (site: Site) => Promise<T>,
): Promise<T> {
  const site = new HostsSite(file, modules, watcher, signal);
  const result = await work(site).catch(async (err: unknown) => {
    for (const line of await site.close()) watcher.say(`warning: ${line}`);
    throw err;
  });
  const problems = await site.close();
  if (problems.length > 0) throw hostError(problems.join('\n'), 'The results have been written.');
  return result;
}

class HostsSite implements Site {
  private readonly connections = new Map<string, Connection>();
  private readonly calls = new Calls(COMMAND, (message) => this.route(message));
  private readonly shipment = new Shipment();
  /** Fires when a host is lost, with LAB_HOST as its reason. */
  private readonly losses = new Map<string, AbortController>();
  private readonly anyLoss = new AbortController();
  /** The copying of modules, one after the other. */
  private copying: Promise<unknown> = Promise.resolve();
  private logsTo = '';
  private onPartial: RunOptions['onPartial'];

  constructor(
    private readonly file: HostsFile,
    private readonly modules: UserModules,
    private readonly watcher: Watcher,
    private readonly signal: AbortSignal,
  ) {
    this.calls.serve({
      say: (text) => watcher.say(text),
      progress: (...step) => watcher.progress(...step),
      findModule: (module) => this.findModule(module),
      saveLogs: () => this.saveLogs(),
      savePartial: async (measured) => this.onPartial?.(measured),
    } satisfies CommandServices);
  }

  /** Sets up and checks all hosts. Throws LAB_HOST with all that is missing anywhere. */
  describe(): Promise<Provenance> {
    return unlessAborted(this.setUp(), this.signal);
  }

  async run({ name }: Experiment, { plan, logsTo, onPartial }: RunOptions): Promise<Measured> {
    const { clients } = this.file.roles;
    const { experiment } = this.modules;
    const cwd = process.cwd();
    this.anyLoss.signal.throwIfAborted();
    this.logsTo = logsTo;
    this.onPartial = onPartial;
    const source = experiment === undefined ? name : realpathSync(experiment);
    const running = this.worker(clients).runExperiment({ source, name, plan, cwd, logsTo });
    const ended = Promise.allSettled([running]);
    try {
      return await unlessAborted(unlessAborted(running, this.anyLoss.signal), this.signal);
    } catch (err) {
      if (this.signal.aborted) {
        for (const host of this.connections.keys()) void this.worker(host).interrupt();
        await orAfter(ended, GRACE_MS, null);
      } else if (this.anyLoss.signal.aborted && (await this.saveLogs()) > 0)
        throw hostError(
          (this.anyLoss.signal.reason as DbError).message,
          `The logs of the other hosts are in ${logsTo}`,
        );
      throw err;
    } finally {
      const to = path.join(path.dirname(logsTo), `${name}-files`);
      if (!this.signal.aborted && (await this.fetch(clients, to, (worker) => worker.writtenFiles(cwd))) > 0)
        this.watcher.say(`the files that the experiment has written are in ${to}`);
    }
  }

  /** Lets all hosts clean up. Returns a line for each that has not confirmed it. */
  async close(): Promise<string[]> {
    this.anyLoss.abort(hostError('the run has ended'));
    const lines = [...this.connections].map(async ([name, connection]) => {
      const problem = await connection.close();
      return problem === null ? [] : [`host ${name}: ${problem}`];
    });
    return (await Promise.all(lines)).flat();
  }

  private async setUp(): Promise<Provenance> {
    const { hosts: entries, roles } = this.file;
    this.watcher.say(`setting up ${entries.map(({ name }) => name).join(', ')}`);
    await this.shipment.addOwnPackage();
    if (this.modules.experiment !== undefined)
      await this.shipment.addModule(realpathSync(this.modules.experiment));
    const { archive, links } = (await this.shipment.take())!;
    const bindir = (await installedPostgres())?.bindir;
    let node: Promise<Buffer> | undefined;
    const supplies: Supplies = {
      root: this.shipment.root,
      archive: async (of) => (of === 'node' ? (node ??= pack('/', [process.execPath])) : archive),
    };
    const problems: string[] = [];
    const checked = new Map<string, Checked>();
    this.signal.throwIfAborted();
    await Promise.all(
      entries.map(async (host) => {
        try {
          await this.connect(host, supplies);
          await this.ask(host.name, (worker) => worker.install({ links }));
          checked.set(host.name, await this.ask(host.name, (worker) => worker.check(host, roles, bindir)));
        } catch (err) {
          problems.push(`${host.name}: ${errorMessage(err)}`);
        }
      }),
    );
    const hosts: Host[] = [];
    for (const { name, roles: its } of entries) {
      if (!checked.has(name)) continue;
      const { echo, ...found } = checked.get(name)!;
      const roundTripMs = await this.roundTrips(name, checked, problems);
      hosts.push({ name, roles: its, address: echo.address, ...found, roundTripMs });
    }
    if (problems.length > 0)
      throw hostError(
        `the hosts are not ready:\n${problems
          .sort()
          .map((line) => `  ${line}`)
          .join('\n')}`,
        'Each must let "ssh HOST true" pass without a question. docs/research/LAB-HOSTS.md says what else they need.',
      );
    for (const { name, roles: its, machine } of hosts) {
      await this.ask(name, (worker) => worker.endChecks());
      if (its.some((role) => role !== 'clients') && UNSUITED_FILE_SYSTEMS.test(machine.fileSystem))
        this.watcher.say(
          `warning: ${machine.folder} on ${name} is ${machine.fileSystem}, not a local disk: set its "scratch"`,
        );
    }
    const { machine, postgres } = hosts.find(({ name }) => name === roles.compute[0])!;
    return { machine, hosts, postgres: postgres! };
  }

  private async connect(host: HostEntry, supplies: Supplies): Promise<void> {
    const { name, environment = {} } = host;
    const [connection, loss] = [new Connection(host, this.file), new AbortController()];
    this.connections.set(name, connection);
    this.losses.set(name, loss);
    await connection.open(
      supplies,
      (message) => this.route(message),
      (why) => {
        for (const one of [loss, this.anyLoss]) one.abort(hostError(`host ${name} was lost: ${why}`));
      },
    );
    connection.send({ kind: 'greeting', name, environment });
  }

  /** One trip at a time, so that they do not disturb each other. After a failure the rest are not tried. */
  private async roundTrips(
    from: string,
    checked: ReadonlyMap<string, Checked>,
    problems: string[],
  ): Promise<Record<string, number>> {
    const times: Record<string, number> = {};
    for (const [to, { echo }] of checked)
      try {
        if (to !== from) times[to] = await this.ask(from, (worker) => worker.roundTripMs(echo));
      } catch (err) {
        problems.push(
          `${from}: it cannot reach ${to} at ${echo.address}, port ${echo.port}: ${errorMessage(err)}`,
        );
        break;
      }
    return times;
  }

  private route(message: Message): void {
    if (message.kind === 'output') this.watcher.say(message.line);
    else if (message.kind === 'greeting') throw new Error('only the command greets');
    else if (message.to === COMMAND) this.calls.receive(message);
    else this.connections.get(message.to)?.send(message);
  }

  private worker(host: string): Remote<Worker> {
    return this.calls.main<Worker>(host);
  }

  /** Throws LAB_HOST if the host is lost before it answers. */
  private ask<T>(host: string, question: (worker: Remote<Worker>) => Promise<T>): Promise<T> {
    return unlessAborted(question(this.worker(host)), this.losses.get(host)!.signal);
  }

  private findModule(module: string): Promise<string> {
    const found = this.copying.then(async () => {
      // Whoever controls a host must not get other files of this machine.
      if (!isModule(module))
        throw hostError(
          `"${module}" is not copied to the hosts: a module's name must end in .js, .mjs or .cjs`,
        );
      const file = await this.modules.find(module);
      await this.shipment.addModule(file);
      const parcel = await this.shipment.take();
      if (parcel)
        await Promise.all(
          [...this.connections.keys()].map((host) => this.ask(host, (worker) => worker.install(parcel))),
        );
      return file;
    });
    this.copying = found.catch(() => undefined); // the caller gets the error from `found`
    return found;
  }

  private async saveLogs(): Promise<number> {
    let count = 0;
    for (const host of this.connections.keys())
      count += await this.fetch(host, path.join(this.logsTo, host), (worker) => worker.logs());
    return count;
  }

  /** Copies files of a host below `directory`, and returns their number. A failure is only reported. */
  private async fetch(
    host: string,
    directory: string,
    list: (worker: Remote<Worker>) => Promise<Fetchable[]>,
  ): Promise<number> {
    let count = 0;
    if (this.losses.get(host)!.signal.aborted) return count;
    try {
      for (const { name, file } of await this.ask(host, list)) {
        // Joined with the root first, so that no name leads out of the directory.
        const copy = path.join(directory, path.join('/', name));
        await fs.mkdir(path.dirname(copy), { recursive: true });
        await fs.writeFile(copy, this.contentOf(host, file));
        count++;
      }
    } catch (err) {
      this.watcher.say(`warning: not all files of host ${host} were fetched: ${errorMessage(err)}`);
    }
    return count;
  }

  private async *contentOf(host: string, file: string): AsyncGenerator<Buffer> {
    for (let position = 0; ;) {
      const chunk = await this.ask(host, (worker) => worker.read(file, position));
      if (chunk.length === 0) return;
      position += chunk.length;
      yield chunk;
    }
  }
}
