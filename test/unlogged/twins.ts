/** A cluster and a plain PostgreSQL that go through the same writes, stops and crashes, and must agree on unlogged relations. */
import assert from 'node:assert/strict';
import { stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { whileWritten } from '../../src/cluster/computes/own-writer.js';
import { suspendCompute } from '../../src/cluster/computes/sleep.js';
import type { ComputeReport } from '../../src/cluster/status/status.js';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { controlSocketPath } from '../../src/compute/control/status.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { succeeded } from '../helpers/fixture.js';

/** VACUUM runs only where a test says so. Few buffers make PostgreSQL write and read its files. */
const SETTINGS = { autovacuum: 'off', shared_buffers: '2MB', allow_in_place_tablespaces: 'on' };

export const SCHEMA = `create extension amcheck;
  create unlogged table item (id serial primary key, k int, place point, tags int[], note text);
  alter table item alter note set storage external;
  create index on item using hash (k); create index on item using gist (place); create index on item using spgist (place);
  create index on item using gin (tags); create index on item using brin (k);
  create unlogged sequence ticket`;

/** Every fiftieth row has a TOAST value. */
export const insert = (rows: number, salt: number): string => `insert into item (k, place, tags, note)
  select (g + ${salt}) % 97, point(g % 101, ${salt} % 89), array[g % 7, g % 11], repeat(md5((g + ${salt})::text), case g % 50 when 0 then 200 else 1 end)
  from generate_series(1, ${rows}) g; select nextval('ticket')`;

const digest = (where: string): string =>
  `select count(*), md5(string_agg(md5(item::text), '' order by id)) from item where ${where}`;

/** For each type of index, a condition that it can answer. */
const INDEXED: Record<string, string> = {
  btree: 'id > 10',
  hash: 'k = 5',
  gist: `place <@ box '(0,0),(50,50)'`,
  spgist: `place <@ box '(0,0),(50,50)'`,
  gin: `tags @> '{3}'`,
  brin: 'k between 3 and 9',
};

type Sql = (text: string, database?: string) => Promise<unknown>;
interface Session {
  query(text: string): Promise<{ rows: unknown[] }>;
  end(): Promise<void>;
}

/** The rows as the table, each index and the visibility map show them, after amcheck has passed. */
export async function contents(session: Session): Promise<unknown> {
  const rows = async (text: string): Promise<unknown[]> => (await session.query(text)).rows;
  try {
    await rows(`select bt_index_parent_check('item_pkey', true)`);
    assert.deepEqual(await rows(`select * from verify_heapam('item', check_toast => true)`), []);
    const found: Record<string, unknown> = {
      table: await rows(digest('true')),
      sequences: await rows(
        `select a.last_value, a.is_called, b.last_value as id from ticket a, item_id_seq b`,
      ),
    };
    await rows('set enable_seqscan = off');
    found['only index'] = await rows('select count(id), sum(id) from item where id > 0');
    for (const [type, where] of Object.entries(INDEXED)) {
      // The planner must have no other index to choose. Dropping one writes nothing to the table.
      await rows(`begin; do $$ declare one regclass; begin
        for one in select indexrelid from pg_index join pg_class c on c.oid = indexrelid join pg_am a on a.oid = relam
          where indrelid = 'item'::regclass and amname not in ('btree', '${type}')
        loop execute 'drop index ' || one; end loop; end $$`);
      found[type] = await rows(digest(where));
      await rows('rollback');
    }
    return found;
  } finally {
    await session.end();
  }
}

export class Twins {
  readonly computes: Computes;
  /** The names of the computes, the primary first. */
  private names = ['primary', 'r1'];

  private constructor(
    readonly cluster: TestCluster,
    readonly plain: PlainPostgres,
  ) {
    this.computes = new Computes(cluster);
  }

  static async start(): Promise<Twins> {
    const cluster = await TestCluster.start({ storageNodes: 1, hasTemplates: true });
    for (const [name, value] of Object.entries(SETTINGS))
      await cluster.sql(`alter system set ${name} = '${value}'`);
    await cluster.stopPrimary();
    await cluster.startPrimary({});
    const twins = new Twins(cluster, await startPlainPostgres({ settings: SETTINGS }));
    await twins.both(SCHEMA);
    return twins;
  }

  async both(text: string, database?: string): Promise<void> {
    const ours: Sql = async () => {
      const session = await this.computes.client(this.names[0]!, database);
      await session.query(text).finally(() => session.end());
    };
    await Promise.all([ours(text), this.plain.sql(text, database)]);
  }

  async assertEqual(after: string, database?: string): Promise<void> {
    const [ours, theirs] = await Promise.all([
      this.computes.client(this.names[0]!, database).then(contents),
      this.plain.client(database).then(contents),
    ]);
    assert.deepEqual(ours, theirs, `after ${after}`);
  }

  async run(...args: string[]): Promise<CliResult> {
    return succeeded(await aurora([...args, '-D', this.cluster.layout.root]));
  }

  stopPrimary(mode: 'fast' | 'immediate' = 'fast'): Promise<void> {
    const { root } = this.cluster.layout;
    return stopComputeNamed({ root, name: this.names[0]!, mode, timeoutMs: PATIENCE_MS });
  }

  /** Runs `ours` on the cluster while the plain server stops in this mode and starts again. */
  async beside(mode: 'fast' | 'immediate', ours: () => Promise<unknown>): Promise<void> {
    await Promise.all([ours(), this.plain.stop(mode).then(() => this.plain.start())]);
  }

  /** All ways in which a primary's run ends, each beside what that is to PostgreSQL. */
  readonly ends: Record<string, () => Promise<void>> = {
    'a restart': () => this.restarted('fast', () => Promise.resolve()),
    'a restart on a new disk': () =>
      this.restarted('fast', async () =>
        this.names[0] === 'primary' ? this.cluster.eraseCompute() : undefined,
      ),
    "a command's own writer": () =>
      this.restarted('fast', () =>
        whileWritten(this.cluster.layout.root, PATIENCE_MS, () => Promise.resolve()),
      ),
    'a signal to the postmaster': () => this.signalled(({ postgresPid }) => [postgresPid!]),
    'a signal to all daemons': () => this.signalled(({ pid }) => [this.cluster.storagePid('1')!, pid!]),
    'a crash': () => this.restarted('immediate', () => Promise.resolve()),
    'a sleep': () =>
      this.beside('fast', () => suspendCompute(this.cluster.layout.root, this.names[0]!, PATIENCE_MS)),
    // To unlogged relations, the promotion of a standby is the same as a crash.
    'a switchover': () =>
      this.switchedOver('immediate', async (_, replica) => {
        const { stderr } = await this.run('promote', replica);
        assert.match(
          stderr,
          /unlogged tables and sequences are empty on a promoted replica: .*postgres\.public\.item,/,
        );
      }),
    // The other hosts may be about to stop too.
    'a switchover from a host that stops': () =>
      this.switchedOver('fast', async (primary, replica) => {
        const socket = controlSocketPath(this.cluster.socketDir, primary);
        const need = (): Promise<unknown> => controlRequest(socket, 'GET', '/storage-need', PATIENCE_MS);
        assert.deepEqual(await need(), { need: 'unlogged' });
        await controlRequest(socket, 'POST', '/leave', PATIENCE_MS);
        assert.deepEqual(await need(), { need: 'stop' });
        await controlRequest(socket, 'POST', `/handover?to=${replica}`, PATIENCE_MS);
        await this.computes.is(replica, 'primary');
      }),
  };
  private hasReplica = false;

  private switchedOver(
    mode: 'fast' | 'immediate',
    switchOver: (primary: string, replica: string) => Promise<void>,
  ): Promise<void> {
    return this.beside(mode, async () => {
      const [primary, replica] = this.names as [string, string];
      if (replica === 'r1' && !this.hasReplica) await this.computes.add('r1');
      else await this.computes.start(replica);
      this.hasReplica = true;
      await switchOver(primary, replica);
      this.names.reverse();
      await this.computes.is(primary, 'replica');
      await stopComputeNamed({
        root: this.cluster.layout.root,
        name: primary,
        mode: 'fast',
        timeoutMs: PATIENCE_MS,
      });
    });
  }

  /** Ends these processes as pg_ctl or the shutdown of a machine does. */
  private signalled(choose: (primary: ComputeReport) => number[]): Promise<void> {
    return this.beside('fast', async () => {
      const primary = await this.computes.report(this.names[0]!);
      const pids = choose(primary);
      for (const pid of pids) process.kill(pid, 'SIGINT');
      for (const pid of [...pids, primary.pid!]) assert.ok(await gone(pid, PATIENCE_MS));
      if (this.cluster.storagePid('1') === null) await this.cluster.startStorage('1');
      await this.computes.start(this.names[0]!);
    });
  }

  restarted(mode: 'fast' | 'immediate', meanwhile: () => Promise<unknown>): Promise<void> {
    return this.beside(mode, async () => {
      await this.stopPrimary(mode);
      await meanwhile();
      await this.computes.start(this.names[0]!);
    });
  }

  async destroy(): Promise<void> {
    await this.computes.close();
    await Promise.all([this.cluster.destroy(), this.plain.destroy()]);
  }
}
