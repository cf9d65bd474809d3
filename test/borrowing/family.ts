/** A cluster with branches, driven by its commands, in which every borrowed block is compared with storage's page. */
import path from 'node:path';
import type pg from 'pg';
import { Sessions } from '../../lab/servers/sessions.js';
import { rootOfBranch } from '../../src/cluster/branches/registry/branch-directory.js';
import { computeStatus } from '../../src/cluster/daemons/control-client.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import type { BorrowingStatus } from '../../src/compute/borrowing/borrower.js';
import { comparedBy } from '../../src/engine/pages/pool/check.js';
import { mustRun, type CliOptions } from '../commands/cli.js';
import { eventually, TestCluster, type TestClusterOptions } from '../helpers/cluster.js';

export interface Place {
  readonly compute?: string | undefined;
  readonly database?: string;
}

export class Family {
  private constructor(readonly cluster: TestCluster) {}

  /** Its primary does not run yet. */
  static async create(options: TestClusterOptions): Promise<Family> {
    return new Family(await TestCluster.create(options));
  }

  /** `settings`: PostgreSQL's, which branches inherit. `daemon`: the compute's. */
  async start(settings: Readonly<Record<string, string>>, daemon: object = {}): Promise<void> {
    await this.run('start');
    for (const [name, value] of Object.entries(settings))
      await this.value('main', `alter system set ${name} = '${value}'`);
    await this.run('compute stop primary');
    await this.run('compute start primary', daemon);
  }

  /** Throws if any page has differed. */
  get comparedBlocks(): number {
    return comparedBy(this.differences).borrowedBlocks;
  }

  /** `daemon`: the settings of the computes that the command starts. Returns its output. */
  run(command: string, daemon: object = {}, options: CliOptions = {}): Promise<string> {
    const env = {
      AURORA_HOME: this.cluster.layout.root,
      AURORA_WARM_START: 'on',
      AURORA_POOL_CHECK: this.differences,
      AURORA_COMPUTE_SETTINGS: JSON.stringify(daemon),
    };
    return mustRun(command.split(' '), { ...options, env });
  }

  /** By default, of the branch's first compute. */
  addressOf(branch: string, compute?: string): { host: string; port: number; user: string; name: string } {
    return Cluster.use(
      rootOfBranch(this.cluster.layout.root, branch),
      ({ manifest: { volume, computes } }) => ({
        ...computes.find(({ name }) => name === (compute ?? name))!,
        host: volume.socketDir,
        user: volume.superuser,
      }),
    );
  }

  connect(branch: string, { compute, database }: Place = {}): Promise<pg.Client> {
    return new Sessions().connect(this.addressOf(branch, compute), database);
  }

  /** Returns the first column of the last statement's first row. */
  async value(branch: string, text: string, place: Place = {}): Promise<unknown> {
    const client = await this.connect(branch, place);
    const results = await client.query<unknown[]>({ text, rowMode: 'array' }).finally(() => client.end());
    return [results].flat().at(-1)!.rows[0]?.[0];
  }

  /** Waits until each lender has answered. */
  borrowing(branch: string, compute?: string): Promise<BorrowingStatus> {
    return eventually('the lenders answer', async () => {
      const { host, name } = this.addressOf(branch, compute);
      const { borrowing } = await computeStatus({ socketDir: host }, name, 60_000);
      return borrowing!.lenders.every(({ obstacle }) => !obstacle?.includes('not answered yet')) && borrowing;
    });
  }

  /** Waits until all its lenders lend. Only a miss has them asked again, so it reads absent blocks of a catalog. */
  async untilLent(branch: string, compute?: string): Promise<void> {
    let block = 0;
    await eventually(`the lenders of ${branch} lend`, async () => {
      const { lenders } = await this.borrowing(branch, compute);
      if (lenders.every(({ obstacle }) => obstacle === null)) return true;
      await this.value(branch, `select from pg_proc where ctid = '(${(block += 37) % 100},1)'`, { compute });
      return false;
    });
  }

  /** Like value(), but fails unless the query borrows blocks. */
  async borrowed(branch: string, text: string, place: Place = {}): Promise<unknown> {
    await this.untilLent(branch, place.compute);
    const before = (await this.borrowing(branch, place.compute)).borrowedBytes;
    const value = await this.value(branch, text, place);
    await eventually(
      `${branch} has borrowed`,
      async () => (await this.borrowing(branch, place.compute)).borrowedBytes > before,
      10_000,
    );
    return value;
  }

  private get differences(): string {
    return path.join(this.cluster.root, 'differences');
  }
}

/** Has some 25 rows in a block. */
export const table = (name: string, rows = 2000): string =>
  `create table ${name} (id int primary key, n int, filler char(250)) with (fillfactor = 90);
   insert into ${name} select g, 0, '' from generate_series(1, ${rows}) g;`;

export const sum = (name: string): string => `select sum(n)::int from ${name}`;

/** Gives an LSN that a write quorum has, and that includes all earlier commits. */
export const NOW =
  "select pg_logical_emit_message(true, 'test', ''); commit; select pg_current_wal_flush_lsn()";
/** Nothing but the test writes a buffer. */
export const QUIET = { autovacuum: 'off', bgwriter_lru_maxpages: '0', checkpoint_timeout: '1h' };
