/** A cluster over several hosts, made as its users would: one command a host. */
import type { ChildProcess } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import type { Hosts } from './network.js';

export const PORT = 6900;
export const PASSWORD = 'between-hosts';
export const LOADER = fileURLToPath(import.meta.resolve('tsx'));
const WRITER = fileURLToPath(new URL('./writer.ts', import.meta.url));

export interface Written {
  readonly acknowledged: number;
  readonly longestWaitMs: number;
}

/** Creates a cluster on host 1; the others up to `members` join it, after the statements `first`. */
export async function clusterOn(
  hosts: Hosts,
  members: number,
  first: readonly string[] = [],
  initdb: readonly string[] = [],
): Promise<void> {
  const listen = ['--listen', hosts.address(1), '-p', String(PORT)];
  await hosts.aurora(1, 'initdb', ...listen, ...initdb, '--no-instructions', '--locale', 'C', '-E', 'UTF8');
  await hosts.aurora(1, 'start');
  const setUp = [
    ...first,
    `alter role postgres password '${PASSWORD}'`,
    'create table written (id int primary key)',
  ];
  await hosts.aurora(1, 'psql', '-v', 'ON_ERROR_STOP=1', ...setUp.flatMap((statement) => ['-qc', statement]));
  for (let host = 2; host <= members; host++) await join(hosts, 1, host);
}

/** Lets `host` join with the command that `member` prints. */
export async function join(hosts: Hosts, member: number, host: number): Promise<void> {
  const [, ...command] = (await hosts.aurora(member, 'token', 'create')).trim().split(' ');
  await hosts.aurora(host, ...command, '-p', String(PORT), '-t', '120');
}

export async function statusOn(hosts: Hosts, host: number): Promise<ClusterReport> {
  return JSON.parse(await hosts.aurora(host, 'status', '--json')) as ClusterReport;
}

/** A client that writes all the time, from a host that need not be a member. */
export class Writer {
  private constructor(
    private readonly child: ChildProcess,
    private readonly lines: AsyncIterableIterator<string>,
  ) {}

  static start(hosts: Hosts, from: number, members: number): Promise<Writer> {
    const places = Array.from({ length: members }, (_, i) => `${hosts.address(i + 1)}:${PORT}`);
    return Writer.to(hosts, from, places, 'written');
  }

  /** `places`: HOST:PORT of computes or gateways, in the order in which they are tried. */
  static async to(hosts: Hosts, from: number, places: readonly string[], table: string): Promise<Writer> {
    const child = hosts.spawn(from, process.execPath, [
      '--import',
      LOADER,
      WRITER,
      PASSWORD,
      table,
      ...places,
    ]);
    const lines = createInterface({ input: child.stdout! })[Symbol.asyncIterator]();
    if ((await lines.next()).value !== 'writing') throw new Error('the writer did not begin');
    return new Writer(child, lines);
  }

  async stop(): Promise<Written> {
    this.child.kill('SIGTERM');
    return JSON.parse((await this.lines.next()).value as string) as Written;
  }
}

/** Rows up to `acknowledged` that are not there, as a host's compute sees it. */
export async function missingRows(hosts: Hosts, host: number, { acknowledged }: Written): Promise<number> {
  const sql = `select ${acknowledged} - count(*) from written where id <= ${acknowledged}`;
  return Number(await hosts.aurora(host, 'psql', '-Atc', sql));
}
