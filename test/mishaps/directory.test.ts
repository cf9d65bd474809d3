/** A cluster's directory is moved, replaced or deleted while it runs, or loses the files that name its daemons. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { freePort } from '../../src/cluster/ports.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { Random } from '../chaos/random.js';
import { eventually } from '../helpers/cluster.js';
import { Application } from './application.js';
import { UserCluster } from './user-cluster.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';

/** The daemons look at their directory every 2 s. */
const END_MS = 20_000;

describe("a running cluster's directory", function () {
  this.timeout(180_000);
  let cluster: UserCluster;
  let application: Application;
  const random = new Random(1);

  /** Names, sizes and times of change. */
  const listing = async (dir: string): Promise<string[]> =>
    (await cluster.must(`find ${dir} -printf '%p %s %C@\\n'`)).split('\n');
  const sleepingBranch = (): Promise<string> => cluster.must('aurora compute suspend primary --branch idle');

  before(async () => {
    cluster = await UserCluster.place();
    application = new Application(cluster, await cluster.initdb(1));
    await cluster.must('aurora start');
    await application.create();
    await cluster.must('aurora branch create idle --suspend-after 1h');
  });
  after(() => cluster.destroy());

  it('can be exchanged for a copy, into which no daemon writes', async () => {
    await cluster.must('aurora stop && cp -a db copy && aurora start');
    await sleepingBranch();
    const node = cluster.pid('storage-1');
    await application.during(async () => {
      // When the node continues, its pages are due to be written, and it has a stop to carry out.
      process.kill(node, 'SIGSTOP');
      await cluster.must('mv db moved && mv copy db');
      const before = await listing('db');
      process.kill(node, 'SIGTERM');
      process.kill(node, 'SIGCONT');
      await cluster.untilAllEnded(END_MS);
      assert.deepEqual(
        (await listing('db')).filter((line) => !before.includes(line)),
        [],
      );
    }, random);
    await cluster.must('rm -r db');
    cluster.dir = path.join(cluster.home, 'moved');
    await cluster.must('aurora start');
    await application.audit();
    assert.equal(await cluster.must('aurora psql --branch idle -Atc "select count(*) > 0 from item"'), 't\n');
  });

  it('is found at its new path by status and stop, also if a daemon is frozen', async () => {
    const node = cluster.pid('storage-1');
    process.kill(node, 'SIGSTOP');
    await cluster.must('mv moved db');
    cluster.dir = path.join(cluster.home, 'db');
    assert.ok((await cluster.status()).movedDaemons?.includes(node));
    assert.match(await cluster.must('aurora stop'), /ended the daemons that were started before/);
    await cluster.untilAllEnded(END_MS);
    await cluster.must('aurora start');
    await application.audit();
  });

  thorough('is not taken for moved if a link at its former path leads to it', async () => {
    const isWell = async (): Promise<boolean> =>
      (await cluster.run('aurora start; aurora status --check && aurora status --check -D linked')).status ===
      0;
    // A daemon ends if it looks before the link is there.
    await cluster.must('mv db linked && ln -s linked db');
    await eventually('the check passes', isWell);
    const node = cluster.pid('storage-1');
    await cluster.must('aurora storage stop 1 && aurora storage start 1');
    await eventually('the check passes again', isWell);
    assert.notEqual(cluster.pid('storage-1'), node);
    await cluster.must('aurora stop && rm db && mv linked db');
    assert.doesNotMatch(await cluster.must('aurora start 2>&1'), /moved/);
    await application.audit();
  });

  thorough('can lose its run/ without hiding its daemons', async () => {
    await sleepingBranch();
    const node = cluster.pid('storage-1');
    await cluster.must('rm -r db/run db/branches/*/run');
    assert.match((await cluster.run('aurora start')).stderr, /is already running/);
    await cluster.must('rm -r db/run db/branches/*/run');
    const { running, storage } = await cluster.status();
    assert.deepEqual([running, storage[0]!.pid], [true, node]);
    await cluster.must('rm -r db/run db/branches/*/run && aurora stop');
    await cluster.untilAllEnded(END_MS);
    await cluster.must('aurora start');
  });

  for (const damage of [
    'rm db/cluster.db',
    ...(THOROUGH ? [': >db/secret', 'rm db/branches/*/cluster.db'] : []),
  ])
    it(`is stopped, and starts by its hint, after: ${damage}`, async () => {
      await cluster.must(`${damage} && aurora stop`);
      await cluster.untilAllEnded(END_MS);
      const advice = await cluster.followAdvice(await cluster.run('aurora start'));
      assert.match(advice.join(), /^mv \S+spare\S+ \S+$/);
      // A copy would get a new secret, and lose its backups.
      assert.doesNotMatch(await cluster.must('aurora start 2>&1'), /copied/);
      await cluster.must('aurora status --check && aurora status --check --branch idle');
      await application.audit();
    });

  it('gets the directory of a branch back', async () => {
    await cluster.must('aurora psql --branch idle -c "create table kept as select 7"');
    const { computes } = JSON.parse(
      await cluster.must('aurora status --branch idle --json'),
    ) as ClusterReport;
    await cluster.must('rm -rf db/branches || rm -rf db/branches');
    assert.ok(await gone(computes[0]!.pid!, END_MS), 'its compute ends');
    assert.deepEqual(await cluster.followAdvice(await cluster.run('aurora status --branch idle')), [
      `aurora start -D ${cluster.dir}`,
    ]);
    assert.equal(await cluster.must('aurora psql --branch idle -Atc "table kept"'), '7\n');
  });

  it('is not made again after its deletion, and its gateway ends too', async () => {
    await sleepingBranch();
    const ports = ['-p', String(await freePort()), '--read-port', String(await freePort())];
    const gateway = spawn('aurora', ['gateway', '-D', cluster.dir, ...ports], cluster.user);
    const exit = once(gateway, 'exit');
    await once(gateway.stdout, 'data');
    await application.during(async () => void (await cluster.must('rm -rf db || rm -rf db')), random);
    await cluster.untilAllEnded(END_MS);
    assert.deepEqual(await exit, [1, null]);
    assert.ok(!existsSync(cluster.dir));
  });

  thorough('stays empty after it was emptied, also while a watchdog waits', async () => {
    await cluster.initdb(1);
    await cluster.must('aurora start');
    const node = cluster.pid('storage-1');
    process.kill(node, 'SIGKILL');
    await cluster.must('find db -mindepth 1 -delete || find db -mindepth 1 -delete');
    await eventually('the node is gone', () => !existsSync(`/proc/${node}/cwd`));
    await cluster.untilAllEnded(END_MS);
    assert.deepEqual(readdirSync(cluster.dir), []);
  });
});
