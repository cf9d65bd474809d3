/**
 * Kills primaries and replicas at random moments under load, also while their WAL reaches no quorum. Each start must be
 * warm, and compares every block that it adopts with storage's page. THOROUGH has more than one round, and
 * `npm run soak -- warm` adds random ones.
 */
import { strict as assert } from 'node:assert';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startComputeNamed, stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { promote } from '../../src/cluster/computes/promote.js';
import { comparedBy } from '../../src/engine/pages/pool/check.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { Random } from '../chaos/random.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { BATCH_ROWS, BY_INDEX, ROWS, SCHEMA, SCRIPTS, SETTINGS } from '../helpers/mixed-load.js';
import { IS_SOAK, rounds, SEED, SOAK_MS } from '../soak/budget.js';
import { printOnFailure } from '../helpers/fixture.js';

const ANSWERS = `select sum(balance)::int as total, count(*)::int as accounts, md5(string_agg(balance::text, ',' order by id)) as digest,
  (select count(*)::int from event) as events from account`;

const DEATHS = ['backend', 'segfault', 'postmaster', 'daemon', 'immediate', 'failover'] as const;

interface Round {
  readonly role: 'primary' | 'replica';
  readonly death: (typeof DEATHS)[number];
  /** How many of the three storage nodes die first. */
  readonly lostNodes: number;
  /** They are frozen until the compute has died, so it keeps sending. */
  readonly frozen?: boolean;
  readonly commits: 'on' | 'off';
}

const FIXED: Round[] = [
  { role: 'primary', death: 'postmaster', lostNodes: 3, commits: 'off' },
  { role: 'primary', death: 'daemon', lostNodes: 3, frozen: true, commits: 'on' },
  { role: 'primary', death: 'failover', lostNodes: 0, commits: 'on' },
  { role: 'primary', death: 'failover', lostNodes: 3, frozen: true, commits: 'on' },
  { role: 'replica', death: 'backend', lostNodes: 0, commits: 'on' },
];

if (!process.env['THOROUGH']) FIXED.length = 1;

function randomRound(random: Random): Round {
  const role = random.chance(0.7) ? 'primary' : 'replica';
  const death = random.pick(DEATHS.filter((one) => role === 'primary' || one !== 'failover'));
  return {
    role,
    death,
    lostNodes: random.pick([0, 0, 2, 3]),
    frozen: random.chance(0.5),
    commits: random.pick(['on', 'off']),
  };
}

describe(`the cache of a compute that is killed under load (seed ${SEED})`, function () {
  this.timeout(PATIENCE_MS * 4);
  this.bail(true);
  const random = new Random(SEED);
  const names = { primary: 'primary', replica: 'r1' };
  const environment = { ...process.env };
  /** The computes whose present run followed a fault. */
  const afterFault = new Set<string>();
  /** By the daemon's pid. */
  const crashes = new Map<number, number>();
  let cluster: TestCluster;
  let computes: Computes;
  let differences: string;

  before(async () => {
    cluster = await TestCluster.create({ settings: SETTINGS });
    differences = path.join(cluster.root, 'differences');
    process.env['AURORA_POOL_CHECK'] = differences;
    await cluster.start();
    computes = new Computes(cluster);
    await cluster.sql(SCHEMA);
    await cluster.sql("select pg_create_logical_replication_slot('feed', 'pgoutput')");
    await computes.add(names.replica, { settings: SETTINGS });
    for (const [name, [, sql]] of Object.entries(SCRIPTS)) writeFileSync(path.join(cluster.root, name), sql);
  });
  printOnFailure(() => cluster.logs(25));
  after(async () => {
    delete process.env['AURORA_POOL_CHECK'];
    Object.assign(process.env, environment);
    await computes?.close();
    await cluster?.destroy();
  });

  async function ask(name: string, sql: string): Promise<Record<string, unknown>> {
    const client = await computes.client(name);
    const result = await client.query(sql).finally(() => client.end());
    return ([result].flat().at(-1)!.rows[0] ?? {}) as Record<string, unknown>;
  }

  /** Returns once it has written something, with the function that ends it. */
  async function startLoad(commits: string): Promise<() => Promise<unknown>> {
    await ask(names.primary, 'drop table if exists t0, t1, t2');
    const { digest } = await ask(names.primary, ANSWERS);
    const server = [
      '-h',
      cluster.socketDir,
      '-p',
      String(computes.port(names.primary)),
      '-U',
      cluster.superuser,
    ];
    const scripts = Object.entries(SCRIPTS).map(([name, [weight]]) => `--file=${name}@${weight}`);
    const child = spawn('pgbench', [...server, '-n', '-c3', '-T300', ...scripts, 'postgres'], {
      cwd: cluster.root,
      env: { ...process.env, PGOPTIONS: `-c synchronous_commit=${commits}` },
      stdio: 'ignore',
    });
    const ended = once(child, 'exit');
    const end = (): Promise<unknown> => (child.kill('SIGKILL'), ended);
    await eventually(
      'the load writes',
      async () => (await ask(names.primary, ANSWERS))['digest'] !== digest,
    ).catch(async (err: unknown) => {
      await end();
      throw err;
    });
    return end;
  }

  /** Returns the pids of a compute's processes, by the death that begins with each. */
  async function victimsOf(name: string): Promise<Record<Round['death'], number>> {
    const { pid, postgresPid } = await computes.report(name);
    const sql = "select pid from pg_stat_activity where backend_type = 'background writer'";
    const [backend, daemon] = [(await ask(name, sql))['pid'] as number, pid!];
    return {
      backend,
      segfault: backend,
      postmaster: postgresPid!,
      daemon,
      immediate: daemon,
      failover: daemon,
    };
  }

  async function play({ role, death: wanted, lostNodes, frozen, commits }: Round): Promise<void> {
    const { root } = cluster.layout;
    const name = names[role];
    const victims = await victimsOf(name);
    // A daemon gives up at the fifth crash within a minute.
    const count = (crashes.get(victims.daemon) ?? 0) + 1;
    crashes.set(victims.daemon, count);
    const death = count > 4 && victims[wanted] !== victims.daemon ? 'daemon' : wanted;
    const lost = random.shuffle(cluster.storageNodes).slice(0, lostNodes);
    const killLost = (): Promise<unknown> => Promise.all(lost.map(({ id }) => cluster.killStorage(id)));
    const endLoad = await startLoad(commits);
    try {
      await sleep(random.between(100, 800));
      if (frozen) for (const { id } of lost) process.kill(cluster.storagePid(id)!, 'SIGSTOP');
      else await killLost();
      await sleep(random.between(0, 400));
      if (death === 'immediate')
        await stopComputeNamed({ root, name, mode: 'immediate', timeoutMs: PATIENCE_MS });
      else process.kill(victims[death], death === 'segfault' ? 'SIGSEGV' : 'SIGKILL');
      assert.ok(await gone(victims.postmaster, PATIENCE_MS));
    } finally {
      await endLoad();
      if (frozen) await killLost();
    }
    await Promise.all(lost.map(({ id }) => cluster.startStorage(id)));
    if (death === 'failover')
      await promote({ root, name: names.replica, force: true, timeoutMs: PATIENCE_MS });
    if (victims[death] === victims.daemon)
      await startComputeNamed({ root, name, timeoutMs: PATIENCE_MS, settings: SETTINGS });
    // The cluster's first compute also takes over by itself.
    const primary = await eventually('both computes run again', async () => {
      const { computes: all } = await cluster.status();
      const runs = all.every((one) => one.state === 'running' && one.postgresPid !== victims.postmaster);
      return runs && all.some((one) => one.role === 'replica') && all.find((one) => one.role === 'primary');
    });
    const hasFailedOver = primary.name !== names.primary;
    if (hasFailedOver) [names.primary, names.replica] = [names.replica, names.primary];

    const isSecondFault = death === 'segfault' && afterFault.has(name);
    if (death === 'segfault' && !isSecondFault) afterFault.add(name);
    else afterFault.delete(name);
    if (hasFailedOver) afterFault.delete(names.primary);
    for (const started of hasFailedOver ? Object.values(names) : [name])
      assert.equal(
        (await computes.report(started)).cache!.coldReason,
        isSecondFault && started === name ? 'unclean-stop' : null,
        started,
      );
  }

  async function checkAnswers(): Promise<void> {
    await computes.is(names.replica, 'replica');
    const primary = await computes.client(names.primary);
    // The sessions of the load may outlive it, and their commits need not be flushed.
    await primary.query(
      "select pg_terminate_backend(pid, 60000) from pg_stat_activity where application_name = 'pgbench'",
    );
    for (const { gid } of (await primary.query('select gid from pg_prepared_xacts')).rows)
      await primary.query(`commit prepared '${gid}'`);
    assert.deepEqual(await ask(names.primary, `select count(*)::int % ${BATCH_ROWS} as rest from batch`), {
      rest: 0,
    });
    await primary.query('drop table if exists t0; create table t0 ()');
    await caughtUp(primary, await computes.client(names.replica));
    await computes.close();
    const answers = await ask(names.primary, ANSWERS);
    assert.deepEqual([answers['total'], answers['accounts']], [0, ROWS]);
    assert.deepEqual(await ask(names.replica, ANSWERS), answers);
    for (const condition of BY_INDEX) {
      const sql = `set enable_seqscan = off; select count(*)::int as events from event where ${condition}`;
      assert.deepEqual(await ask(names.primary, sql), { events: answers['events'] }, condition);
    }
  }

  const titleOf = (round: Round): string => Object.entries(round).flat().join(' ');
  async function check(round: Round): Promise<void> {
    await play(round);
    await checkAnswers();
    assert.ok(comparedBy(differences).adoptedBlocks > 0);
  }

  for (const round of FIXED) it(`is adopted, and right: ${titleOf(round)}`, () => check(round));

  if (IS_SOAK)
    it('is adopted, and right, in random rounds', async () => {
      for (const n of rounds(1)) {
        const round = randomRound(random);
        console.log(`      ${n + 1}: ${titleOf(round)}`);
        await check(round);
      }
    }).timeout(PATIENCE_MS * 4 + SOAK_MS);

  it('leaves tables and indexes that amcheck accepts', async () => {
    await computes.is(names.primary, 'primary');
    if (names.primary !== 'primary')
      await promote({ root: cluster.layout.root, name: 'primary', force: false, timeoutMs: PATIENCE_MS });
    await cluster.amcheck();
    if (IS_SOAK) assert.notDeepEqual(await cluster.sql('table batch limit 1'), []);
    const { adoptedBlocks } = comparedBy(differences);
    assert.ok(adoptedBlocks > (FIXED.length * ROWS) / 100, `only ${adoptedBlocks} blocks were adopted`);
    if (IS_SOAK) console.log(`      at least ${adoptedBlocks} adopted blocks were right`);
  });
});
