/**
 * npm run bench -- borrowing: the first seconds of a new branch, beside PostgreSQL. Each parent takes 100 updates a
 * second, as does PostgreSQL. GIGABYTES (0.3), SECONDS_EACH (10), ROUNDS (3; the median counts), EARLIER (none; a
 * directory with a build, or a commit), STEPS ("reads,scan,parent,preview,ten,updates,cold,pool"). Prints Markdown.
 */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { freePort } from '../src/cluster/ports.js';
import type { Figures } from '../src/experiment/index.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { DEFAULT_SETTINGS, diskBytes } from '../lab/servers/postgres-instance.js';
import { firstQuery, Sessions, sql } from '../lab/servers/sessions.js';
import type { PgbenchTarget } from '../lab/workloads/pgbench.js';
import { describeMachine, namesSetting, numberSetting, onBench, print, say, timed } from './benchmark.js';
import { buildsToCompare } from './builds.js';
import { Comparison, figuresText } from './comparison.js';
import { ItemTable, read, ROW_BYTES, SCAN, secondsOf, update } from './item-table.js';

const gigabytes = numberSetting('GIGABYTES', 0.3);
const rounds = numberSetting('ROUNDS', 3);
const size = {
  rows: Math.ceil((gigabytes * 1e9) / ROW_BYTES),
  seconds: numberSetting('SECONDS_EACH', 10),
  clients: 4,
  parentRate: 100,
};
const chosen = namesSetting('STEPS', [
  'reads',
  'scan',
  'parent',
  'preview',
  'ten',
  'updates',
  'cold',
  'pool',
]);
const SETTINGS = { ...DEFAULT_SETTINGS, max_wal_size: '4GB' };
const [READS, PREVIEW, FIRST_SCAN] = [
  'random reads a second',
  'those in a preview of a masked branch',
  'first scan, s',
];

/** The measurements of one build. */
class Branches {
  private count = 0;
  private readonly poolSizes = ['0', 'auto'];
  private readonly idle: (PgbenchTarget & { name: string })[] = [];

  /** An earlier build does not borrow, and is measured only where it is the baseline. */
  constructor(
    private readonly cluster: BuildCluster,
    private readonly table: ItemTable,
    private readonly isEarlier: boolean,
  ) {}

  reads(): Promise<Figures> {
    return this.inBranch([], async (branch, createdMs) => ({
      'branch create, s': createdMs / 1000,
      ...(!this.isEarlier && { [READS]: await this.rate(branch, read) }),
    }));
  }

  async updates(): Promise<Figures> {
    const rate = await this.inBranch([], (branch) => this.rate(branch, update));
    return { "random updates, to the parent's": rate / (await this.rate(this.cluster, update)) };
  }

  async scan(): Promise<Figures> {
    return { [FIRST_SCAN]: await this.inBranch([], (branch) => secondsOf(branch, SCAN)) };
  }

  /** The best that a branch could do, since the parent's updates keep storage busy on the same processors. */
  parent(): Promise<Figures> {
    return this.table.whileWritten(this.cluster, async () => ({
      "the parent's own random reads a second": await this.rate(this.cluster, read),
      'its own scan, s': await secondsOf(this.cluster, SCAN),
    }));
  }

  /** The masking changes a hundredth of the table. */
  async preview(): Promise<Figures> {
    const script = `${this.cluster.root}.sql`;
    writeFileSync(script, `update item set c = 'masked' where id <= ${Math.floor(size.rows / 100)}`);
    const masked = await this.create([`--init-sql=${script}`]);
    const rate = await this.inBranch([`--parent=${masked.name}`], (branch) => this.rate(branch, read));
    await this.cluster.aurora('branch', 'delete', masked.name);
    return { [PREVIEW]: rate };
  }

  /** The first round makes the branches, and they stay until end(). */
  async ten(): Promise<Figures> {
    const disks = this.idle.length === 0 ? await this.makeTen() : {};
    return { ...disks, "the parent's updates a second beside them": await this.rate(this.cluster, update) };
  }

  async end(): Promise<void> {
    for (const { name } of this.idle.splice(0)) await this.cluster.aurora('branch', 'delete', name);
  }

  private async makeTen(): Promise<Figures> {
    const { cluster, isEarlier, idle: branches } = this;
    await this.table.whileWritten(cluster, async () => {
      while (branches.length < 10) branches.push(await this.create([]));
      for (const branch of branches) await firstQuery(branch, isEarlier ? read(1) : `${SCAN}; checkpoint`);
    });
    let bytes = 0;
    for (const branch of branches) {
      const client = (): Promise<pg.Client> => new Sessions().connect(branch);
      const [row] = await sql<{ data_directory: string }>({ client }, 'show data_directory');
      bytes += await diskBytes(`${row!.data_directory}/base`);
    }
    await cluster.rest();
    await this.table.warm(cluster);
    await this.rate(cluster, update); // warms up
    const title = "blocks on the disks of ten branches after a scan each, to the table's";
    return isEarlier ? {} : { [title]: bytes / (gigabytes * 1e9) };
  }

  /** As on another host, which has no pool either. */
  async cold(): Promise<Figures> {
    await this.prune();
    const scan = (branch: PgbenchTarget): Promise<number> => {
      const evict = ['dd', 'if={}', 'iflag=nocache', 'count=0', 'status=none'];
      execFileSync('find', [
        path.join(this.cluster.root, 'storage'),
        '-ignore_readdir_race',
        '-name',
        '*.blob',
        '-exec',
        ...evict,
        ';',
      ]);
      return secondsOf(branch, SCAN);
    };
    return { "a scan from the nodes' disks, s": await this.withoutLoans('0', scan) };
  }

  async pool(): Promise<Figures> {
    const rate = (poolSize: string): Promise<number> =>
      this.withoutLoans(poolSize, (branch) => this.rate(branch, read));
    // The second one finds more in the kernel's cache.
    const rates = new Map<string, number>();
    for (const poolSize of this.poolSizes.reverse()) rates.set(poolSize, await rate(poolSize));
    return {
      'random reads without borrowing: with the pool, to without': rates.get('auto')! / rates.get('0')!,
    };
  }

  /** A scan prunes updated pages. PostgreSQL does that once, while each branch without loans would do it for all earlier rounds. */
  private async prune(): Promise<void> {
    await sql(this.cluster, SCAN);
    await this.cluster.rest();
  }

  private async withoutLoans(
    poolSize: string,
    measure: (branch: PgbenchTarget) => Promise<number>,
  ): Promise<number> {
    const { cluster } = this;
    await cluster.aurora('storage', 'pool', `--size=${poolSize}`);
    await cluster.aurora('restart');
    await cluster.findProcesses();
    if (!this.isEarlier) process.env['AURORA_COMPUTE_SETTINGS'] = '{"switches":{"borrowing":false}}';
    return this.inBranch([], measure).finally(() => delete process.env['AURORA_COMPUTE_SETTINGS']);
  }

  private async rate(target: PgbenchTarget, statement: typeof read): Promise<number> {
    return (await this.table.random(target, statement)).tps;
  }

  private async create(flags: readonly string[]): Promise<PgbenchTarget & { name: string; ms: number }> {
    const [name, port] = [`b${this.count++}`, await freePort()];
    const ms = await timed(() => this.cluster.aurora('branch', 'create', name, `--port=${port}`, ...flags));
    return { ...(await this.cluster.branchAddress(name, port)), name, ms };
  }

  private inBranch<T>(
    flags: readonly string[],
    measure: (branch: PgbenchTarget, createdMs: number) => Promise<T>,
  ): Promise<T> {
    const { cluster } = this;
    return this.table.whileWritten(cluster, async () => {
      const branch = await this.create(flags);
      const result = await measure(branch, branch.ms);
      const { borrowing, pages } = (await cluster.status(`--branch=${branch.name}`)).computes[0]!;
      say(
        `  ${borrowing?.borrowedBytes ?? 0} bytes borrowed, ${pages?.blocksFetched} blocks fetched in ${pages?.requests} requests`,
      );
      await cluster.aurora('branch', 'delete', branch.name);
      return result;
    });
  }
}

const builds = buildsToCompare();
const machine = describeMachine();
const found = new Comparison([...builds.map(({ name }) => name), 'PostgreSQL']);

function add(system: string, figures: Figures): void {
  for (const [title, value] of Object.entries(figures)) found.add(system, title, value);

  say(`[${process.uptime().toFixed(0)} s] ${system}: ${figuresText(figures)}`);
}

await onBench(async (bench) => {
  const table = new ItemTable(bench, size);
  const postgres = await bench.postgres({ settings: SETTINGS });
  const clusters: BuildCluster[] = [];
  for (const { directory } of builds) clusters.push(await bench.clusterOf(directory, SETTINGS));
  await table.load([postgres, ...clusters]);
  const all = clusters.map((cluster, i) => new Branches(cluster, table, i > 0));
  const reads = async (title: string): Promise<Figures> => ({
    [title]: (await table.random(postgres, read)).tps,
  });
  const onPostgres: Partial<Record<(typeof chosen)[number], () => Promise<Figures>>> = {
    reads: () => reads(READS),
    preview: () => reads(PREVIEW),
    async scan() {
      await sql(postgres, SCAN); // see prune()
      return { [FIRST_SCAN]: await secondsOf(postgres, SCAN) };
    },
  };
  for (const step of chosen) {
    for (let round = 0; round < rounds; round++) {
      const baseline = onPostgres[step];
      if (baseline) await table.warm(postgres);
      if (baseline) add('PostgreSQL', await table.whileWritten(postgres, baseline));
      for (const [i, branches] of all.entries()) {
        if (i > 0 && !['reads', 'ten', 'cold'].includes(step)) continue;
        await table.warm(clusters[i]!);
        add(builds[i]!.name, await branches[step]());
        await clusters[i]!.rest();
      }
    }
    for (const branches of all) await branches.end();
  }
});
print(`Machine: ${machine}`, found.table(`A new branch of ${gigabytes} GB`));
