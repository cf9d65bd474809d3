/**
 * The recipe of docs/use/POOLING.md: many clients use a branch through the template's PgBouncer and a gateway,
 * over a failover, a sleep and a reset.
 *
 *   npm run test:long -- pgbouncer        (CLIENTS=2000 SEED=1 PGBOUNCER=pgbouncer)
 */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, cpSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { defaultServer } from '../../src/cluster/default-server.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { freePort } from '../../src/cluster/ports.js';
import { errorMessage } from '../../src/base/errors.js';
import { Random } from '../chaos/random.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { killTrees } from '../states/site.js';
import { printOnFailure } from '../helpers/fixture.js';

const CLIENTS = Number(process.env['CLIENTS'] ?? 2000);
const TEMPLATE = readFileSync(new URL('../../templates/pgbouncer/pgbouncer.ini', import.meta.url), 'utf8');
const POOL_SIZE = Number(/^default_pool_size = (\d+)$/m.exec(TEMPLATE)![1]);
/** The longest pause of a client between two transactions. */
const THINK_MS = 30_000;
const RETRY_MS = 500;
const CONNECTS_AT_ONCE = 50;
/** Longer than the intervals at which PgBouncer maintains its pools. */
const STAYS_ASLEEP_MS = 3000;

const random = new Random(Number(process.env['SEED'] ?? 1));

/** What the clients saw during one phase. */
interface Tally {
  readonly acknowledged: number[];
  readonly errors: Map<string, number>;
  reconnects: number;
  longestMs: number;
}

/** An application's connection. It repeats a failed transaction, which is idempotent. */
class Application {
  private static lastId = 0;
  private client: pg.Client | null = null;

  constructor(private readonly url: string) {}

  get isConnected(): boolean {
    return this.client !== null;
  }

  async connect(): Promise<void> {
    const client = new pg.Client(this.url);
    client.on('error', () => {
      if (this.client === client) this.client = null; // counted when it connects again
    });
    await client.connect();
    this.client = client;
  }

  async write(tally: Tally): Promise<void> {
    const id = ++Application.lastId;
    for (const begunMs = performance.now(); ; await sleep(RETRY_MS))
      try {
        if (!this.client) {
          await this.connect();
          tally.reconnects++;
        }
        await this.client!.query('insert into visit values ($1) on conflict do nothing', [id]);
        tally.acknowledged.push(id);
        tally.longestMs = Math.max(tally.longestMs, performance.now() - begunMs);
        return;
      } catch (err) {
        if (performance.now() - begunMs > PATIENCE_MS * 3) throw err;
        tally.errors.set(errorMessage(err), (tally.errors.get(errorMessage(err)) ?? 0) + 1);
        await this.end();
      }
  }

  async end(): Promise<void> {
    const { client } = this;
    this.client = null;
    await client?.end();
  }
}

describe(`PgBouncer with ${CLIENTS} clients`, function () {
  this.timeout(PATIENCE_MS * 10);
  this.bail(true);
  let cluster: TestCluster;
  let main: ClusterManager;
  const children: ChildProcess[] = [];
  const applications: Application[] = [];
  let log = '';

  const branch = (): Promise<ClusterManager> => main.forBranch('pooled');
  /** Asks the branch's primary itself. */
  const ask = async (text: string, ...values: unknown[]): Promise<unknown> => {
    const client = new pg.Client({ ...defaultServer((await branch()).root), database: 'postgres' });
    await client.connect();
    try {
      return (await client.query<unknown[]>({ text, values, rowMode: 'array' })).rows[0]![0];
    } finally {
      await client.end();
    }
  };
  const stored = (ids: readonly number[]): Promise<unknown> =>
    ask('select count(*)::int from visit where id = any($1)', ids);

  /** Runs `event` while the clients write at random times. Without one, all write once, at the same moment. */
  async function phase(title: string, event?: (tally: Tally) => Promise<unknown>): Promise<Tally> {
    const tally: Tally = { acknowledged: [], errors: new Map(), reconnects: 0, longestMs: 0 };
    let isOver = false;
    const pauses = new Set<() => void>();
    const work = async (application: Application): Promise<void> => {
      if (!event) return application.write(tally);
      while (!isOver) {
        await new Promise<void>((resolve) => {
          const timer = setTimeout(() => end(), random.below(THINK_MS));
          const end = (): void => {
            clearTimeout(timer);
            pauses.delete(end);
            resolve();
          };
          pauses.add(end);
        });
        if (!isOver) await application.write(tally);
      }
    };
    const happen = async (): Promise<void> => {
      try {
        if (event) await eventually('the clients are at work', () => tally.acknowledged.length > 0);
        await event?.(tally);
      } finally {
        isOver = true;
        for (const end of pauses) end();
      }
    };
    await Promise.all([...applications.map(work), happen()]);
    // A connection that was lost after its last transaction counts for this phase, not for the next.
    await Promise.all(applications.filter((one) => !one.isConnected).map((one) => one.write(tally)));
    const { acknowledged, errors, reconnects, longestMs } = tally;
    const seconds = (longestMs / 1000).toFixed(1);
    console.log(
      `      ${title}: ${acknowledged.length} commits, ${reconnects} reconnects, longest ${seconds} s`,
    );
    for (const [message, count] of errors) console.log(`        ${count} x ${message}`);
    return tally;
  }

  async function allWrite(title: string): Promise<Tally> {
    const tally = await phase(title);
    assert.deepEqual([tally.errors.size, tally.reconnects], [0, 0], 'no client notices anything');
    assert.equal(await stored(tally.acknowledged), CLIENTS);
    return tally;
  }

  /** The template with other ports, and the user list as the recipe makes it. */
  async function startPgBouncer(gatewayPort: number): Promise<number> {
    const [dir, port] = [path.join(cluster.root, 'pgbouncer'), await freePort()];
    const users = `select format('"%s" "%s"', rolname, rolpassword) from pg_authid where rolname = 'app'`;
    cpSync(new URL('../../templates/pgbouncer', import.meta.url), dir, { recursive: true });
    writeFileSync(path.join(dir, 'userlist.txt'), `${String(await ask(users))}\n`);
    const ini = TEMPLATE.replace('port=6432', `port=${gatewayPort}`).replace('= 6543', `= ${port}`);
    writeFileSync(path.join(dir, 'pgbouncer.ini'), ini);
    // Like PostgreSQL, it refuses to run as root.
    const { uid, gid } = statSync(cluster.socketDir);
    chownSync(dir, uid, gid);
    const child = spawn(process.env['PGBOUNCER'] ?? 'pgbouncer', ['pgbouncer.ini'], { cwd: dir, uid, gid });
    child.stderr.on('data', (chunk: Buffer) => (log += chunk.toString()));
    await once(child, 'spawn');
    children.unshift(child);
    await eventually('PgBouncer listens', () => log.includes('process up'));
    return port;
  }

  before(async () => {
    cluster = await TestCluster.start({ password: 'of main' });
    main = new ClusterManager(cluster.layout.root);
    await cluster.sql('create role app; create table visit (id int primary key); grant all on visit to app');
    const { url } = await main.branches.create('pooled', { password: true, role: 'app' });
    await (await branch()).computes.addReplica('second');
    const front = await freePort();
    const ports = ['-p', String(front), '--read-port', String(await freePort('127.0.0.1', [front]))];
    let output = '';
    void aurora(['gateway', '-D', main.root, '--branch', 'pooled', ...ports, '--drain', '0'], {
      started: (child) => children.push(child),
      onOutput: (text) => (output = text),
    });
    await eventually('the gateway listens', () => output.includes('listening'));
    const pooled = Object.assign(new URL(url), { port: String(await startPgBouncer(front)) }).href;
    while (applications.length < CLIENTS) {
      const length = Math.min(CONNECTS_AT_ONCE, CLIENTS - applications.length);
      const more = Array.from({ length }, () => new Application(pooled));
      applications.push(...more);
      await Promise.all(more.map((application) => application.connect()));
    }
  });
  after(async () => {
    await Promise.all(applications.map((application) => application.end()));
    for (const child of children) if (child.kill()) await once(child, 'exit');
    await cluster?.destroy();
  });
  printOnFailure(() => log.split('\n').slice(-40).join('\n'));

  it('serves them all with a few sessions', async () => {
    await allWrite('at once');
    const sessions = await ask(`select count(*)::int from pg_stat_activity where usename = 'app'`);
    assert.ok(Number(sessions) <= POOL_SIZE, `${String(sessions)} sessions`);
  });

  it('loses no commit in a failover, and only the connections that were in a transaction', async () => {
    const { computes } = await branch();
    const { name, pid } = await computes.get('primary');
    const { acknowledged, reconnects } = await phase('failover', async () => {
      await killTrees([pid!]);
      await eventually('the replica takes over', async () => {
        const { role, state } = await computes.get('second');
        return role === 'primary' && state === 'running';
      });
    });
    assert.equal(await stored(acknowledged), acknowledged.length);
    assert.ok(reconnects <= POOL_SIZE);
    await computes.start(name);
    await allWrite('afterwards');
  });

  it('lets the compute sleep while they stay connected, and wakes it', async () => {
    const { computes } = await branch();
    await computes.suspend('second');
    await sleep(STAYS_ASLEEP_MS);
    assert.equal((await computes.get('second')).state, 'asleep');
    await allWrite('wake');
  });

  it('follows a reset, with the same password', async () => {
    const before = await allWrite('before');
    await phase('reset', () => main.branches.reset('pooled'));
    assert.equal(await stored(before.acknowledged), 0);
    await allWrite('afterwards');
    assert.deepEqual(await cluster.sql('table visit'), [], 'nothing was written to main');
  });
});
