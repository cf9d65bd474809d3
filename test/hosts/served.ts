/** Three hosts in namespaces that run `aurora serve`, all with the same settings. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import { PROGRAM } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { PASSWORD, statusOn } from './cluster.js';
import { Hosts } from './network.js';

export const MEMBERS = [1, 2, 3];
export const SECRET = 'what-the-three-hosts-share';
const READY_MS = 5 * PATIENCE_MS;
/** Without a process of Node.js for each probe. */
const PROBE = String.raw`exec 3<>/dev/tcp/127.0.0.1/6480 && printf 'GET %s HTTP/1.0\r\n\r\n' "$0" >&3 && cat <&3`;

export class ServedHosts {
  private readonly processes = new Map<
    number,
    { child: ChildProcess; ended: Promise<unknown>; output: string }
  >();

  private constructor(readonly hosts: Hosts) {}

  /** `others`: further hosts, for clients. */
  static async create(others = 0): Promise<ServedHosts> {
    const served = new ServedHosts(await Hosts.create(MEMBERS.length + others));
    served.configure(MEMBERS);
    return served;
  }

  /** Gives these hosts the same settings, from their next start on. */
  configure(members: readonly number[]): void {
    const { hosts } = this;
    for (const host of members)
      hosts.export(host, {
        AURORA_PEERS: members.map((peer) => hosts.address(peer)).join(),
        AURORA_SECRET: SECRET,
        AURORA_DRAIN: '1',
        POSTGRES_PASSWORD: PASSWORD,
        POSTGRES_INITDB_ARGS: '--locale C -E UTF8',
        PGPASSWORD: PASSWORD,
        // A killed initdb leaves its files there.
        TMPDIR: hosts.root,
      });
  }

  start(host: number, [program, ...args]: readonly string[] = [process.execPath, PROGRAM, 'serve']): void {
    const child = this.hosts.spawn(host, program!, args);
    const served = { child, ended: once(child, 'exit'), output: '' };
    child.stdout!.on('data', (chunk: Buffer) => (served.output += chunk.toString()));
    this.processes.set(host, served);
  }

  /** The output since the host's last start. */
  output(host: number): string {
    return this.processes.get(host)?.output ?? '';
  }

  /** Signals `aurora serve` alone, and returns its exit status. */
  async signal(host: number, signal: NodeJS.Signals): Promise<number | null> {
    const { child, ended } = this.processes.get(host)!;
    child.kill(signal);
    await ended;
    return child.exitCode;
  }

  async powerOff(host: number): Promise<void> {
    // A process may have started another while they were listed.
    await eventually(`host ${host} is off`, async () => (await this.hosts.powerOff(host)) === 0);
    await this.processes.get(host)?.ended;
  }

  async loseVolume(host: number): Promise<void> {
    await this.powerOff(host);
    await fs.rm(this.hosts.directory(host), { recursive: true, force: true });
  }

  /** Returns the answer with its status line; '' if the port is closed. */
  async probe(host: number, path: string): Promise<string> {
    const child = this.hosts.spawn(host, 'bash', ['-c', `exec 2>/dev/null; ${PROBE}`, path]);
    let answer = '';
    child.stdout!.on('data', (chunk: Buffer) => (answer += chunk.toString()));
    await once(child, 'close');
    return answer;
  }

  async until(host: number, what: string, probe: () => boolean | Promise<boolean>): Promise<void> {
    const { child } = this.processes.get(host)!;
    const check = (): boolean | Promise<boolean> => {
      assert.equal(child.exitCode, null, `host ${host} has exited`);
      return probe();
    };
    await eventually(`host ${host} ${what}`, check, READY_MS);
  }

  says(host: number, line: RegExp): Promise<void> {
    return this.until(host, `says ${String(line)}`, () => line.test(this.output(host)));
  }

  async ready(...hosts: number[]): Promise<void> {
    for (const host of hosts)
      await this.until(host, 'is ready', async () =>
        (await this.probe(host, '/ready')).startsWith('HTTP/1.1 200'),
      );
  }

  /** Runs statements through a host's gateway. */
  async sql(host: number, ...statements: string[]): Promise<string> {
    const place = ['-h', this.hosts.address(host), '-p', '6432', '-v', 'ON_ERROR_STOP=1'];
    const commands = statements.flatMap((statement) => ['-c', statement]);
    return (await this.hosts.aurora(host, 'psql', ...place, '-qAt', ...commands)).trim();
  }

  /** Checks that all hosts are in one healthy cluster with a copy and a compute on each, and returns its volume. */
  async assertOneCluster(): Promise<string> {
    const { hosts } = this;
    await this.until(
      1,
      'finds nothing wrong',
      async () => (await hosts.shell(1, 'aurora status --check')).status === 0,
    );
    const reports = await Promise.all(MEMBERS.map((host) => statusOn(hosts, host)));
    const addresses = MEMBERS.map((host) => hosts.address(host));
    for (const { volume, storage, computes } of reports) {
      assert.deepEqual([volume.id, volume.copies], [reports[0]!.volume.id, 3]);
      assert.deepEqual(storage.map(({ host }) => host).sort(), addresses);
      assert.deepEqual(computes.map(({ host }) => host).sort(), addresses);
    }
    return reports[0]!.volume.id;
  }

  /** For a test that has failed. */
  async describe(): Promise<string> {
    const parts = [...this.processes.keys()].map(async (host) => {
      const lines = this.output(host).split('\n');
      const own = lines.filter((line) => line.startsWith('serve |')).slice(-25);
      const others = lines.filter((line) => !/^serve \||"role":"tool"/.test(line)).slice(-25);
      const { output } = await this.hosts.shell(host, 'aurora status --check');
      return [`--- host ${host}`, ...own, ...others, await this.probe(host, '/ready'), output].join('\n');
    });
    return (await Promise.all(parts)).join('\n');
  }

  async destroy(): Promise<void> {
    for (const host of this.processes.keys()) await this.powerOff(host);
    await this.hosts.destroy();
  }
}
