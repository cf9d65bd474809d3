/**
 * npm run soak -- borrowing: creates branches at random moments of a parent that writes, vacuums, truncates, drops,
 * evicts, crashes, fails over and loses its directory. Each must equal a branch of the same LSN that borrows nothing.
 * SPREAD (set: four nodes with three copies).
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Random } from '../chaos/random.js';
import { eventually } from '../helpers/cluster.js';
import { BY_INDEX, SCHEMA, SCRIPTS, SETTINGS } from '../helpers/mixed-load.js';
import { Family, table } from './family.js';
import { rounds, SEED, SOAK_MS } from '../soak/budget.js';

const EVENTS = [
  'nothing',
  'vacuum',
  'truncate',
  'drop',
  'evict',
  'crash',
  'failover',
  'stop',
  'erase',
] as const;
const PLANS = ['seqscan', 'indexscan', 'indexonlyscan', 'bitmapscan'];
/** The load leaves most of its blocks alone. */
const CALM = table('calm', 20_000);
const WRITE = `update calm set n = n + 1 where id % 97 = 0; delete from calm where id % 101 = 0; delete from event where id < 50;
  update account set balance = 0 where id % 89 = 0; insert into event select g, array[1], point(g, g), g, '' from generate_series(1, 99) g`;
const DAMAGE = `select count(bt_index_check(oid, true)) from pg_class where relam = 403 and relnamespace = 2200;
  select count(*)::int from pg_class c, lateral (select from verify_heapam(c.oid) union all select from pg_check_visible(c.oid)
    union all select from pg_check_frozen(c.oid)) found where relkind = 'r' and relnamespace = 2200`;

const only = (...plans: string[]): string =>
  PLANS.map((plan) => `set enable_${plan} = ${plans.includes(plan)};`).join('');
const digest = (value: string, from: string): string =>
  `select count(*) || ' ' || coalesce(sum(hashtext(${value}::text)), 0) from ${from}`;

describe(`branches of a busy parent (seed ${SEED})`, function () {
  this.timeout(600_000 + SOAK_MS);
  this.bail(true);
  const random = new Random(SEED);
  let family: Family;
  let [primary, replica] = ['primary', 'r1'];

  before(async () => {
    family = await Family.create(
      process.env['SPREAD'] ? { storageNodes: 4, copies: 3 } : { storageNodes: 1 },
    );
    await family.start(SETTINGS);
    await main(`${SCHEMA}; ${CALM} create extension amcheck; create extension pg_visibility`);
    await main("select pg_create_logical_replication_slot('feed', 'pgoutput')");
    await family.run(`replica add ${replica} --no-failover`);
    for (const [name, [, sql]] of Object.entries(SCRIPTS))
      writeFileSync(path.join(family.cluster.root, name), sql);
  });
  after(() => family?.cluster.destroy());

  const main = (text: string): Promise<unknown> => family.value('main', text, { compute: primary });

  async function commitPrepared(run: typeof main): Promise<void> {
    for (const gid of (await run('select array(select gid from pg_prepared_xacts)')) as string[])
      await run(`commit prepared '${gid}'`);
  }

  async function whileLoaded(work: () => Promise<void>): Promise<void> {
    await main(
      "select pg_terminate_backend(pid, 60000) from pg_stat_activity where application_name = 'pgbench'",
    );
    await commitPrepared(main);
    await main('drop table if exists t0, t1; select count(*) from calm');
    const { host, port, user } = family.addressOf('main', primary);
    const scripts = Object.entries(SCRIPTS).map(([name, [weight]]) => `--file=${name}@${weight}`);
    const args = [
      `-h${host}`,
      `-p${port}`,
      `-U${user}`,
      '-n',
      '-c2',
      '-R40',
      '-T600',
      ...scripts,
      'postgres',
    ];
    const env = { ...process.env, PGOPTIONS: `-c synchronous_commit=${random.pick(['on', 'off'])}` };
    const load = spawn('pgbench', args, { cwd: family.cluster.root, env, stdio: 'ignore' });
    const ended = once(load, 'exit');
    await work().finally(() => (load.kill('SIGKILL'), ended));
  }

  async function happen(event: (typeof EVENTS)[number]): Promise<void> {
    if (event === 'vacuum') await main('vacuum (freeze) calm, account');
    if (event === 'truncate')
      await main('delete from calm where id > (select max(id) - 2000 from calm)').then(() =>
        main('vacuum calm'),
      );
    if (event === 'drop') await main(`drop table calm; ${CALM}`);
    const { postgresPid } = (await family.cluster.status()).computes.find(({ name }) => name === primary)!;
    if (event === 'crash') process.kill(postgresPid!, 'SIGKILL');
    else if (event === 'failover') await family.run(`promote ${replica} --force`);
    else if (event === 'evict' || event === 'stop' || event === 'erase') {
      const data = String(await main('show data_directory'));
      await family.run(`compute stop ${primary}`);
      if (event === 'erase') rmSync(path.dirname(data), { recursive: true });
      await family.run(`compute start ${primary}`, event === 'evict' ? { cacheBytes: 8 * 1024 ** 2 } : {});
    } else return;
    [primary, replica] = await eventually('both computes run again', async () => {
      const all = (await family.cluster.status()).computes.filter(
        (one) => one.state === 'running' && one.postgresPid !== postgresPid,
      );
      const [writer, reader] = ['primary', 'replica'].map(
        (role) => all.find((one) => one.role === role)?.name,
      );
      return writer !== undefined && reader !== undefined && ([writer, reader] as const);
    });
  }

  async function answersOf(branch: string): Promise<unknown[]> {
    const ask = (text: string): Promise<unknown> => family.value(branch, text);
    const answers = [await ask(digest('batch', 'batch')), await ask(digest('scratch', 'scratch'))];
    for (const name of ['calm', 'account', 'event'])
      for (const [value, plans] of [
        [name, ['indexscan']],
        ['id', ['indexscan', 'indexonlyscan']],
      ] as const) {
        answers.push(await ask(only(...plans) + digest(value, `${name} where id >= 0`)));
        assert.equal(
          await ask(only('seqscan') + digest(value, name)),
          answers.at(-1),
          `${value} of ${name} in ${branch}`,
        );
      }
    for (const condition of [...BY_INDEX, 'id = 77'])
      answers.push(await ask(only('bitmapscan') + digest('event', `event where ${condition}`)));
    assert.equal(await ask(DAMAGE), 0);
    return answers;
  }

  /** Two transactions are unfinished at the branch point, with their pages in the files. Both end, and get hints. */
  async function createBranches(): Promise<void> {
    const change = (rest: number): string => `begin; update calm set n = n + 1 where id % 1000 = ${rest};`;
    const open = await family.connect('main', { compute: primary });
    await open.query(change(random.below(500)));
    await main(`${change(500 + random.below(500))} prepare transaction 'held'`);
    await sleep(random.between(200, 1500));
    const { lsn } = JSON.parse(
      await family.run('branch create cold --json', { switches: { borrowing: false } }),
    ) as { lsn: string };
    const create = (): Promise<unknown> => family.run(`branch create warm --parent main@${lsn}`);
    const isLate = random.chance(0.5);
    if (!isLate) await create();
    await open.query('commit').finally(() => open.end());
    await main(`${random.pick(['commit', 'rollback'])} prepared 'held'`);
    await main('select count(*) from calm; checkpoint');
    if (isLate) await create();
  }

  it('equal cold ones, whatever happens to the parent', async () => {
    const events: (typeof EVENTS)[number][] = [];
    let done = 0;
    for (const round of rounds(1)) {
      if (events.length === 0) events.push(...random.shuffle(EVENTS));
      const event = events.pop()!;
      console.log(`      round ${round}: ${event}`);
      await whileLoaded(async () => {
        await createBranches();
        const [found] = await Promise.all([answersOf('warm'), happen(event)]);
        assert.deepEqual(found, await answersOf('cold'));
      });
      for (const branch of ['warm', 'cold']) {
        await commitPrepared((text) => family.value(branch, text));
        for (const text of [WRITE, 'vacuum calm, account, event']) await family.value(branch, text);
      }
      if (random.chance(0.5))
        await family.run('restart --branch warm', { keepCache: false, prewarmBytes: 0 });
      assert.deepEqual(await answersOf('warm'), await answersOf('cold'));
      assert.equal((await family.borrowing('cold')).borrowedBytes, 0);
      for (const branch of ['warm', 'cold']) await family.run(`branch delete ${branch}`);
      console.log(`      ${family.comparedBlocks} borrowed blocks so far were right`);
      done++;
    }
    assert.ok(family.comparedBlocks > 100 * done, 'they have borrowed');
  });
});
