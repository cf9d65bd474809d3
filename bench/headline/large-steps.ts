/** What the headline benchmark measures at its second size. docs/research/METHODS.md describes it. */
import { freePort } from '../../src/cluster/ports.js';
import type { LabBench } from '../../lab/servers/bench.js';
import type { BuildCluster } from '../../lab/servers/build-cluster.js';
import type { PlainPostgres } from '../../lab/servers/plain-postgres.js';
import { firstQuery, sql } from '../../lab/servers/sessions.js';
import { say, timed } from '../benchmark.js';
import { Comparison } from '../comparison.js';
import { ItemTable, read, SCAN, secondsOf, update } from '../item-table.js';
import { OURS, STANDBYS, type Fault, type LargeFigure, type LargeSize } from './results.js';
import { digits } from './text.js';

const SCAN_INDEX = 'set enable_seqscan = off; select count(id) from item';

type Server = BuildCluster | PlainPostgres;

export class LargeRun {
  readonly found = new Comparison([OURS, STANDBYS]);
  readonly starts: Record<Fault, string[]> = { failover: [], crash: [] };

  private readonly table: ItemTable;

  constructor(
    bench: LabBench,
    private readonly cluster: BuildCluster,
    private readonly postgres: PlainPostgres,
    private readonly size: LargeSize,
  ) {
    this.table = new ItemTable(bench, size);
  }

  async load(): Promise<void> {
    const servers = [this.postgres, this.cluster];
    for (const [i, seconds] of (await this.table.load(servers)).entries())
      this.add(servers[i]!, 'load', seconds);
  }

  async round(): Promise<void> {
    const { cluster } = this;
    await this.onPostgres();
    // This empties the pool, which has the pages of the last round's branch.
    await cluster.stopAll();
    await cluster.startAll();
    await cluster.findProcesses();
    await this.warmIfCold();
    await this.crash(await this.updates(cluster));
    await this.warmIfCold();
    await this.branch();
    await this.replica();
    await this.distantReplica();
    await this.failover();
    await this.warmIfCold();
    await cluster.catchUp();
  }

  private async onPostgres(): Promise<void> {
    const { cluster, postgres } = this;
    const nodesMs = cluster.nodesMs();
    const ms = await timed(() => this.updates(postgres));
    this.add(cluster, 'background', (cluster.nodesMs() - nodesMs) / ms);
    const reads = await this.table.whileWritten(postgres, () => this.table.random(postgres, read));
    this.add(postgres, 'branch reads', reads.tps);
    const { name, host, port, createdMs } = await postgres.startBaseBackup(read(1));
    this.add(postgres, 'branch', createdMs / 1000);
    this.add(postgres, 'replica', createdMs / 1000);
    this.add(postgres, 'replica scan', await secondsOf({ host, port, user: postgres.user }, SCAN));
    await postgres.removeReader(name);
    await postgres.rest();
  }

  /** Returns their rate. */
  private async updates(server: Server): Promise<number> {
    const walBytes = async (): Promise<number> =>
      (await sql<{ at: number }>(server, `select (pg_current_wal_lsn() - '0/0')::float8 as at`))[0]!.at;
    await this.warmUp(server);
    const before = await walBytes();
    const { tps, transactions } = await this.table.random(server, update);
    this.add(server, 'updates', tps);
    this.add(server, 'wal', ((await walBytes()) - before) / transactions);
    return tps;
  }

  private async crash(rateBefore: number): Promise<void> {
    const { cluster } = this;
    const ms = await cluster.crashPostgres(update(1));
    this.add(cluster, 'before crash', rateBefore);
    await this.rate('after crash');
    await this.recovered('crash', ms);
  }

  private async failover(): Promise<void> {
    await this.warmUp(this.cluster);
    const ms = await this.cluster.failOver(update(1), {
      before: () => this.rate('before failover'),
      after: () => this.rate('after failover'),
    });
    await this.recovered('failover', ms);
  }

  private async recovered(fault: Fault, ms: number): Promise<void> {
    const cache = await this.cluster.cacheStatus();
    if (!cache) throw new Error(`the primary does not report its cache after the ${fault}`);
    this.add(this.cluster, fault, ms / 1000);
    this.starts[fault].push(cache.coldReason ?? 'warm');
    say(`the start after the ${fault}: ${JSON.stringify(cache)}`);
  }

  private async branch(): Promise<void> {
    const { cluster } = this;
    const port = await freePort();
    await this.table.whileWritten(cluster, async () => {
      const ms = await timed(() => cluster.aurora('branch', 'create', 'copied', `--port=${port}`));
      const branch = await cluster.branchAddress('copied', port);
      this.add(cluster, 'branch', ms / 1000 + (await secondsOf(branch, read(1))));
      this.add(cluster, 'branch reads', (await this.table.random(branch, read)).tps);
    });
    await cluster.aurora('branch', 'delete', 'copied');
  }

  private async replica(): Promise<void> {
    const { cluster } = this;
    const ms = await timed(async () => {
      await sql(cluster, 'checkpoint'); // as pg_basebackup does
      await cluster.addReplica();
      await firstQuery(cluster.replicaAddress, read(1));
    });
    this.add(cluster, 'replica', ms / 1000);
    this.add(cluster, 'replica scan', await secondsOf(cluster.replicaAddress, SCAN));
    await cluster.removeReplica();
  }

  /** Leaves a replica that has read all pages from storage, as one on another host does. */
  private async distantReplica(): Promise<void> {
    const { cluster } = this;
    await cluster.addReplica({ switches: { borrowing: false } });
    await firstQuery(cluster.replicaAddress, read(1));
    this.add(cluster, 'distant scan', await secondsOf(cluster.replicaAddress, SCAN));
    await firstQuery(cluster.replicaAddress, SCAN_INDEX);
  }

  /** A cold start must not lower the next figure too. */
  private async warmIfCold(): Promise<void> {
    if ((await this.cluster.cacheStatus())?.start === 'warm') return;
    say('the primary has started cold, and reads the table');
    await sql(this.cluster, `${SCAN}; ${SCAN_INDEX}`);
  }

  private async warmUp(server: Server): Promise<void> {
    await this.table.random(server, update, Math.ceil(this.size.seconds / 3));
  }

  private async rate(figure: LargeFigure): Promise<void> {
    this.add(this.cluster, figure, (await this.table.random(this.cluster, update)).tps);
  }

  private add(server: Server, figure: LargeFigure, value: number): void {
    const system = server === this.cluster ? OURS : STANDBYS;
    this.found.add(system, figure, value);
    say(`[${process.uptime().toFixed(0)} s] ${system}: ${figure} = ${digits(value)}`);
  }
}
