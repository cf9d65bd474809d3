// Wrong input to commands of a cluster that runs, runs only in part, or belongs to another account; and ^C in the
// middle. Each ends with one line, a hint where there is something to do, the right exit status, and the cluster
// as it was.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, promises as fs, readdirSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { whileStarting } from '../../src/cluster/directory/lock.js';
import { TestCluster, eventually } from '../helpers/cluster.js';
import { freeze } from '../helpers/freeze.js';
import { PROGRAM, aurora, mustRun, processesWith, type CliOptions, type CliResult } from './cli.js';
import { assertFailed, runCases, type Cases } from './error-case.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const NOBODY = 65534;

describe('commands on a running cluster, given invalid input or interrupted,', function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let holder: net.Server;
  let results: Map<string, Promise<CliResult>>;
  const temp = useDirectory();
  const taken = (): string => String((holder.address() as net.AddressInfo).port);
  const here = (): CliOptions => ({ env: { AURORA_HOME: cluster.layout.root } });

  before(async () => {
    holder = net.createServer().listen(0, '127.0.0.1');
    await new Promise((resolve) => holder.once('listening', resolve));
    cluster = await TestCluster.start({ hasTemplates: true });
    results = runCases(cases, here());
  });
  after(async () => {
    if (results) await Promise.allSettled(results.values());
    await cluster?.destroy();
    holder.close();
  });

  const simple = (args: string, says: RegExp, hint?: RegExp, status = 1): Cases => ({
    [args]: () => ({ args: args.split(' '), status, says, ...(hint && { hint }) }),
  });
  const cases: Cases = {
    ...simple('start', /already running/, /aurora status/),
    ...simple('dropdb -i template1', /"template1" was not removed: there was no answer/, /-i/),
    ...simple('storage add 4 --address zz', /invalid address "zz"/, /HOST:PORT/),
    ...simple('storage add a/b', /invalid storage node name "a\/b"/, /letters/),
    ...simple('storage add 4 --address 127.0.0.1:1', /cannot connect to 127\.0\.0\.1:1/),
    ...simple('storage remove 9', /there is no storage node 9/, /There are 1, 2, 3/),
    ...simple('storage replace 9', /there is no storage node 9/, /There are 1, 2, 3/),
    ...simple('storage replace 1 2', /storage node 2 is already a member/, /storage remove 1/),
    ...simple('storage start 9', /there is no storage node 9/, /There are 1, 2, 3/),
    ...simple('storage stop 9', /there is no storage node 9/, /There are 1, 2, 3/),
    ...simple('storage status 9', /there is no storage node 9/, /There are 1, 2, 3/),
    ...simple('replica add primary', /compute "primary" already exists/),
    ...simple('replica add x.y', /invalid compute name "x\.y"/, /letters/),
    ...simple('replica add -- -x', /invalid compute name "-x"/, /no "-" first/),
    ...simple('replica add r1 -o -c', /invalid server option "-c"/, /-c name=value/),
    ...simple('replica remove r9', /there is no compute "r9"/, /primary/),
    ...simple('replica remove primary', /is the primary, not a replica/, /aurora promote/),
    ...simple('compute start primary', /already running/),
    ...simple('compute stop c9', /there is no compute "c9"/, /primary/),
    ...simple('compute status c9', /there is no compute "c9"/, /primary/),
    ...simple('promote c9', /there is no compute "c9"/, /primary/),
    ...simple('promote primary', /is the primary already/),
    ...simple('config get nope', /unrecognized configuration parameter "nope"/, /config list/),
    ...simple('config set work_mem=abc', /invalid value for parameter "work_mem": "abc"/),
    ...simple('logs nope', /there is no log "nope"/, /storage-1/),
    ...simple('inspect gossip --node 9', /has no storage node "9"/, /It has: 1, 2, 3/),
    ...simple('inspect relation nope', /relation "nope" does not exist/, /--db/),
    ...simple('inspect page 1663/5/1259 99999999', /block 99999999 is out of range/),
    ...simple('inspect wal -s FF/0', /WAL location FF\/0 is not available/),
    ...simple('cert list', /has no certificates/, /initdb --tls/),
    ...simple('cert issue node:4 -o /nowhere', /needs the address/, /--host/),
    'replica add on a port that is taken': () => ({
      args: ['replica', 'add', 'r1', '-p', taken()],
      status: 1,
      says: /port \d+ on 127\.0\.0\.1 is already in use/,
      hint: /-p/,
    }),
    'a node alone on a port that is taken': () => ({
      args: [
        'storage',
        'start',
        '-D',
        temp.path('lone'),
        '--node',
        '4',
        '--join',
        '127.0.0.1:1',
        '--volume',
        'v',
        '--secret-file',
        cluster.layout.secret,
        '--listen',
        `127.0.0.1:${taken()}`,
      ],
      status: 1,
      says: /port \d+ on 127\.0\.0\.1 is already in use/,
      hint: /choose another port/,
    }),
  };
  for (const [name, make] of Object.entries(cases)) it(name, () => assertFailed(make(), results.get(name)));

  it('leave the cluster as it was', async () => {
    await Promise.all(results.values());
    const { storage, computes } = await cluster.status();
    assert.deepEqual(
      storage.map(({ id, state }) => [id, state]),
      [
        ['1', 'running'],
        ['2', 'running'],
        ['3', 'running'],
      ],
    );
    assert.deepEqual(
      computes.map(({ name, state }) => [name, state]),
      [['primary', 'running']],
    );
    assert.deepEqual(readdirSync(temp.dir), [], 'directory of the node that could not start');
  });

  it('remove a replica whose start is interrupted by ^C', async () => {
    const result = await aurora(['replica', 'add', 'r1'], {
      ...here(),
      started: (child) => child.stdout!.once('data', () => child.kill('SIGINT')),
    });
    await assertFailed(
      { args: ['replica'], status: 130, says: /interrupted by SIGINT/ },
      Promise.resolve(result),
    );
    assert.deepEqual(
      cluster.withManifest((manifest) => manifest.computes.map(({ name }) => name)),
      ['primary'],
    );
    const directory = path.join(path.dirname(cluster.computeDir), 'r1');
    assert.equal(existsSync(directory), false);
    assert.deepEqual(await processesWith(directory), []);
  });

  thorough(
    'say that a new replica waits for a transaction with many subtransactions, and continue once that has ended',
    async () => {
      const busy = await cluster.client();
      await busy.query('create table sub (n int)');
      await busy.query('begin');
      await busy.query(
        'do $$ begin for i in 1..200 loop begin insert into sub values (i); exception when others then raise; end; end loop; end $$',
      );
      await cluster.sql('checkpoint');
      const waits = /^compute "r1" waits for transactions of the primary to end/m;
      let ended: Promise<unknown> | null = null;
      const added = await mustRun(['replica', 'add', 'r1', '-t', '120'], {
        ...here(),
        onOutput: (text) => {
          if (waits.test(text)) ended ??= busy.query('commit');
        },
      });
      assert.match(added, waits);
      await ended;
      await mustRun(['replica', 'remove', 'r1'], here());
    },
  );

  thorough('say what a start that timed out waits for, and let it continue', async () => {
    await mustRun(['compute', 'stop', 'primary'], here());
    const stopped = (await cluster.status()).storage.slice(1).map(({ pid }) => pid!);
    try {
      for (const pid of stopped) freeze(pid);
      await assertFailed(
        {
          args: ['start'],
          status: 1,
          says: /server did not start in time: it waits for storage nodes: 1 of 3 are connected, 2 are needed/,
          hint: /It continues to start/,
        },
        aurora(['start', '-t', '2'], here()),
      );
    } finally {
      for (const pid of stopped) process.kill(pid, 'SIGCONT');
    }
    await eventually(
      'the server is up',
      async () => (await cluster.status()).computes[0]!.state === 'running',
    );
  });

  it('leave the daemons of another start running when ^C ends the wait for it', async () => {
    await cluster.killStorage('3');
    await whileStarting(cluster.layout, { timeoutMs: 0 }, async () => {
      let other = Promise.resolve();
      const waiting = await aurora(['replica', 'add', 'r1'], {
        ...here(),
        started: (child) =>
          child.stdout!.once('data', () => {
            other = cluster.startStorage('3').finally(() => child.kill('SIGINT'));
          }),
      });
      await other;
      assert.match(waiting.stdout, /^waiting for another command/);
      await assertFailed(
        { args: ['replica'], status: 130, says: /interrupted by SIGINT/ },
        Promise.resolve(waiting),
      );
    });
    const { storage, computes } = await cluster.status();
    assert.deepEqual(
      storage.map(({ id, state }) => [id, state]),
      [
        ['1', 'running'],
        ['2', 'running'],
        ['3', 'running'],
      ],
    );
    assert.deepEqual(
      computes.map(({ name }) => name),
      ['primary'],
    );
  });

  thorough('bring up all replicas that are added side by side', async () => {
    const names = ['r1', 'r2', 'r3'];
    const added = await Promise.all(names.map((name) => aurora(['replica', 'add', name], here())));
    for (const result of added) succeeded(result);
    const { computes } = await cluster.status();
    assert.deepEqual(computes.map(({ name, state }) => [name, state]).sort(), [
      ['primary', 'running'],
      ['r1', 'running'],
      ['r2', 'running'],
      ['r3', 'running'],
    ]);
    const removed = await Promise.all(names.map((name) => aurora(['replica', 'remove', name], here())));
    for (const result of removed) succeeded(result);
    const left = readdirSync(cluster.layout.run).filter((name) => /^compute-r/.test(name));
    assert.deepEqual(left, [], 'notes of replicas that are gone');
  });

  it('start a compute whose port for metrics is taken, and log that', async () => {
    const env = { ...here().env, AURORA_COMPUTE_SETTINGS: `{"metricsPort": ${taken()}}` };
    await mustRun(['replica', 'add', 'unscraped'], { env });
    assert.match((await aurora(['logs'], here())).stdout, /metricsPort is in use/);
    await mustRun(['replica', 'remove', 'unscraped'], here());
  });

  it('report ^C while a storage node is added, and the node can be removed', async () => {
    const result = await aurora(['storage', 'add', '4'], {
      ...here(),
      started: (child) => child.stdout!.once('data', () => child.kill('SIGINT')),
    });
    await assertFailed(
      { args: ['storage'], status: 130, says: /interrupted by SIGINT/, hint: /run the same command again/ },
      Promise.resolve(result),
    );
    await mustRun(['storage', 'remove', '4', '--delete-data'], here());
    assert.deepEqual(
      cluster.storageNodes.map(({ id }) => id),
      ['1', '2', '3'],
    );
    assert.deepEqual((await fs.readdir(path.join(cluster.layout.root, 'storage'))).sort(), ['1', '2', '3']);
  });

  it('report "Permission denied" to an account that does not own the cluster', async function () {
    const reachable = spawnSync(process.execPath, ['-e', `fs.accessSync(${JSON.stringify(PROGRAM)})`], {
      uid: NOBODY,
      gid: NOBODY,
    });
    if (process.getuid!() !== 0 || reachable.status !== 0) this.skip();
    const denied = /could not access directory ".*": Permission denied/;
    const owner = /the account that the directory belongs to: sudo env AURORA_HOME=\S+ aurora /;
    const commands: Record<string, number> = {
      status: 4,
      isready: 3,
      'psql -c select': 2,
      'createdb x': 1,
      'config get work_mem': 1,
      'storage list': 1,
      'replica add r1': 1,
      'promote r1': 1,
      'inspect volume': 1,
      logs: 1,
      'top --once': 1,
      stop: 1,
    };
    const refused: Cases = {};
    for (const [command, status] of Object.entries(commands))
      Object.assign(refused, simple(command, denied, owner, status));
    Object.assign(
      refused,
      simple(`inspect wal ${cluster.layout.root}/storage/1`, /could not open ".*": Permission denied/),
    );
    const ran = runCases(refused, { ...here(), uid: NOBODY });
    for (const [name, make] of Object.entries(refused)) await assertFailed(make(), ran.get(name));
  });

  it('report nodes that are down, with a hint', async () => {
    await cluster.killCompute();
    for (const { id } of cluster.storageNodes) await cluster.killStorage(id);
    const unreachable = /no storage node of cluster ".*" can be reached/;
    const down: Cases = {
      ...simple('storage remove 2', /not one storage node of the cluster answers/, /aurora start/),
      ...simple('storage stop 2', /no storage node to stop is running/),
      ...simple('replica add r1', /is not running/, /aurora start/),
      ...simple('compute stop primary', /compute "primary" is not running/),
      ...simple('promote primary', /is not running/, /compute start/),
      ...simple('reload', /is not running/, /aurora start/),
      ...simple('top --once', unreachable, /aurora start/),
      ...simple('inspect volume', unreachable, /aurora start/),
      ...simple('inspect page 1663/5/1259 0', unreachable, /aurora start/),
      ...simple('config get work_mem', /connection to server on socket .* failed/),
    };
    const ran = runCases(down, here());
    for (const [name, make] of Object.entries(down)) await assertFailed(make(), ran.get(name));
  });
});
