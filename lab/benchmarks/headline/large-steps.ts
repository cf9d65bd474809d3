/** What the headline benchmark measures at its second size. docs/METHODS.md describes it. */
import { randomBytes, randomInt } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '../../../src/cluster/ports.js';
import type { LabBench } from '../../servers/bench.js';
import type { BuildCluster } from '../../servers/build-cluster.js';
import type { PlainPostgres } from '../../servers/plain-postgres.js';
import { firstQuery, Sessions, sql } from '../../servers/sessions.js';
import { load, type PgbenchResult, type PgbenchTarget } from '../../workloads/pgbench.js';
import { say, timed } from '../benchmark.js';
import { Comparison } from '../comparison.js';
import { OURS, STANDBYS, type Fault, type LargeFigure, type LargeSize } from './results.js';
import { digits } from './text.js';

/** In the table and its index, at least. */
export const ROW_BYTES = 226;
const ROWS_AT_ONCE = 10_000;
const RANDOM_CHARACTERS = 64;

const read = (id: number | string): string => `select c from item where id = ${id}`;
const update = (id: number | string): string => `update item set k = k + 1 where id = ${id}`;
const SCAN = 'select sum(k) from item';
const SCAN_INDEX = 'set enable_seqscan = off; select count(id) from item';

type Server = BuildCluster | PlainPostgres;

/** The rows for COPY. A part of each is random, or the page stores would compress them to almost nothing. */
function* rowsText(rows: number): Generator<string> {
  for (let first = 1; first <= rows; first += ROWS_AT_ONCE) {
    const random = randomBytes((ROWS_AT_ONCE * RANDOM_CHARACTERS) / 2).toString('hex');
    let text = '';
    for (let i = 0; i < ROWS_AT_ONCE && first + i <= rows; i++) {
      const own = random.slice(i * RANDOM_CHARACTERS, (i + 1) * RANDOM_CHARACTERS);
      text += `${first + i}\t0\t${own}${own.slice(0, 8).repeat(12)}\n`;
    }
    yield text;
  }
}

/** Returns the seconds that a new session takes for the statement. */
async function secondsOf(target: PgbenchTarget, statement: string): Promise<number> {
  return (await timed(() => firstQuery(target, statement))) / 1000;
}

export class LargeRun {
  readonly found = new Comparison([OURS, STANDBYS]);
  readonly starts: Record<Fault, string[]> = { failover: [], crash: [] };

  constructor(
    private readonly bench: LabBench,
    private readonly cluster: BuildCluster,
    private readonly postgres: PlainPostgres,
    private readonly size: LargeSize,
  ) {}

  async load(): Promise<void> {
    const file = path.join(this.bench.root, 'rows');
    await fs.writeFile(file, rowsText(this.size.rows));
    await fs.chmod(file, 0o644); // PostgreSQL may run under another account
    for (const server of [this.postgres, this.cluster]) {
      const statements = [
        `create table item (id int not null, k int, c text); copy item from '${file.replaceAll("'", "''")}' (freeze)`,
        'alter table item add primary key (id)',
        'vacuum analyze item',
        'checkpoint',
      ];
      let seconds = 0;
      for (const statement of statements) seconds += await secondsOf(server, statement);
      this.add(server, 'load', seconds);
      await server.rest();
    }
    await fs.rm(file);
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
    await this.failover();
    await this.warmIfCold();
    await cluster.catchUp();
  }

  private async onPostgres(): Promise<void> {
    const { cluster, postgres } = this;
    const nodesMs = cluster.nodesMs();
    const ms = await timed(() => this.updates(postgres));
    this.add(cluster, 'background', (cluster.nodesMs() - nodesMs) / ms);
    const reads = await this.whileWritten(postgres, () => this.random(postgres, read));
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
    const { tps, transactions } = await this.random(server, update);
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
    await this.whileWritten(cluster, async () => {
      const ms = await timed(() => cluster.aurora('branch', 'create', 'copied', `--port=${port}`));
      const branch = await cluster.branchAddress('copied', port);
      this.add(cluster, 'branch', ms / 1000 + (await secondsOf(branch, read(1))));
      this.add(cluster, 'branch reads', (await this.random(branch, read)).tps);
    });
    await cluster.aurora('branch', 'delete', 'copied');
  }

  /** Leaves a replica that has read all pages. */
  private async replica(): Promise<void> {
    const { cluster } = this;
    const ms = await timed(async () => {
      await sql(cluster, 'checkpoint'); // as pg_basebackup does
      await cluster.addReplica();
      await firstQuery(cluster.replicaAddress, read(1));
    });
    this.add(cluster, 'replica', ms / 1000);
    this.add(cluster, 'replica scan', await secondsOf(cluster.replicaAddress, SCAN));
    await firstQuery(cluster.replicaAddress, SCAN_INDEX);
  }

  /** A cold start must not lower the next figure too. */
  private async warmIfCold(): Promise<void> {
    if ((await this.cluster.cacheStatus())?.start === 'warm') return;
    say('the primary has started cold, and reads the table');
    await sql(this.cluster, `${SCAN}; ${SCAN_INDEX}`);
  }

  private async warmUp(server: Server): Promise<void> {
    await this.random(server, update, Math.ceil(this.size.seconds / 3));
  }

  private async rate(figure: LargeFigure): Promise<void> {
    this.add(this.cluster, figure, (await this.random(this.cluster, update)).tps);
  }

  /** Runs the statement for uniformly random keys. */
  private async random(
    target: PgbenchTarget,
    statement: typeof read,
    seconds = this.size.seconds,
  ): Promise<PgbenchResult> {
    const { rows, clients } = this.size;
    const script = `\\set id random(1, ${rows})\n${statement(':id')};\n`;
    const result = await load(target, { clients, seconds, script, signal: this.bench.signal });
    if (!(result.transactions > 0) || result.failed > 0)
      throw new Error(
        `"${statement(':id')}" succeeded ${result.transactions} times, and failed ${result.failed} times`,
      );
    return result;
  }

  /** Runs `work` while one client updates random rows at the parent's rate. */
  private async whileWritten<T>(server: Server, work: () => Promise<T>): Promise<T> {
    const { rows, parentRate } = this.size;
    const session = await new Sessions().connect(server);
    const done = new AbortController();
    const write = async (): Promise<void> => {
      for (let dueMs = performance.now(); !done.signal.aborted; dueMs += 1000 / parentRate) {
        if (dueMs > performance.now()) await sleep(dueMs - performance.now());
        await session.query(update(randomInt(rows) + 1));
      }
    };
    try {
      return (await Promise.all([work().finally(() => done.abort()), write()]))[0];
    } finally {
      await session.end();
    }
  }

  private add(server: Server, figure: LargeFigure, value: number): void {
    const system = server === this.cluster ? OURS : STANDBYS;
    this.found.add(system, figure, value);
    say(`[${process.uptime().toFixed(0)} s] ${system}: ${figure} = ${digits(value)}`);
  }
}
