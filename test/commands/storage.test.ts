/**
 * The storage topic through the installed command: zones, a node in a directory of its own on another address
 * that joins and is added, refusals, and a removed node that serves no client any more.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { freePort } from '../../src/cluster/ports.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import type { HistorySetting } from '../../src/cluster/members/history-window.js';
import type { StorageList } from '../../src/cluster/members/nodes.js';
import { DbError } from '../../src/base/errors.js';
import type { NodeStatus } from '../../src/net/node-status.js';
import { loadSecret } from '../../src/net/security/secret.js';
import { StorageClient } from '../../src/net/storage-client.js';
import { eventually } from '../helpers/cluster.js';
import { aurora, mustRun, processesWith } from './cli.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

/**
 * Another host, as far as one machine can be one: only this address of the loopback network is listened on.
 */
const ELSEWHERE = '127.0.0.2';

describe('aurora storage', function () {
  this.timeout(600_000);
  const temp = useDirectory();
  let root: string;
  let lone: string;

  const ok = (...args: string[]): Promise<string> => mustRun(args, { env: { AURORA_HOME: root } });
  const fails = async (says: RegExp, ...args: string[]): Promise<void> => {
    const { status, stderr } = await aurora(args, { env: { AURORA_HOME: root } });
    assert.equal(status, 1, `aurora ${args.join(' ')}`);
    assert.match(stderr, says);
  };
  const report = async (): Promise<ClusterReport> =>
    JSON.parse(await ok('status', '--json')) as ClusterReport;
  const loneStatus = async (): Promise<NodeStatus> =>
    JSON.parse(await ok('storage', 'status', '--json', '-D', lone)) as NodeStatus;

  before(async () => {
    [root, lone] = [temp.path('cluster'), temp.path('lone')];
    await ok('initdb', '-p', String(await freePort()), '--zones', '3', '-A', 'trust');
    await ok('start');
  });
  after(async () => {
    await aurora(['storage', 'stop', '-D', lone]);
    await aurora(['stop', '-D', root, '-m', 'immediate']);
    const left = await processesWith(temp.dir);
    assert.deepEqual(left, [], 'processes are left');
  });

  it('shows the zones that initdb spread the nodes over', async () => {
    assert.match(await ok('status'), /^storage +zone +state/m);
    const list = JSON.parse(await ok('storage', 'list', '--json')) as StorageList;
    assert.deepEqual(
      list.nodes.map(({ id, zone, member }) => `${id} ${zone} ${member}`),
      ['1 1 voter', '2 2 voter', '3 3 voter'],
    );
    assert.match(await ok('storage', 'list'), /3 copies, write quorum 2, read quorum 2, generation 1/);
  });

  it('starts and stops single nodes', async () => {
    await ok('storage', 'stop', '2');
    assert.equal((await aurora(['storage', 'status', '2', '-D', root])).status, 3);
    await fails(/no storage node to stop is running/, 'storage', 'stop', '2');
    await ok('storage', 'start', '2');
    assert.match(
      await ok('storage', 'status', '2'),
      /^storage 2: running, voter, zone 2, 127\.0\.0\.1:\d+\n {2}epoch/,
    );
  });

  it('starts the other nodes although one cannot start', async () => {
    const [second, away] = [path.join(root, 'storage', '2'), temp.path('away')];
    for (const id of ['2', '3']) await ok('storage', 'stop', id);
    await fs.rename(second, away);
    try {
      await fails(/storage node 2: its directory .* does not exist/, 'storage', 'start');
      assert.match(await ok('storage', 'status', '3'), /^storage 3: running/);
    } finally {
      await fs.rename(away, second);
    }
    await ok('storage', 'start');
  });

  it('names each node that cannot start, also when silent or asked to move the WAL', async () => {
    const away = temp.path('away');
    for (const id of ['2', '3']) await ok('storage', 'stop', id);
    const { port } = Cluster.use(root, ({ manifest }) => manifest.storageNodes.find(({ id }) => id === '3')!);
    const holder = net.createServer((peer) => peer.destroy()).listen(port, '127.0.0.1');
    await once(holder, 'listening');
    await fs.rename(path.join(root, 'storage', '2'), away);
    try {
      await fails(
        /storage node 2: its directory .*; storage node 3: port \d+ .* in use/,
        'storage',
        'start',
        '-s',
      );
      await fails(/storage node 2: its directory/, 'storage', 'start', '2', '--wal-dir', temp.path('wal'));
      await fs.writeFile(path.join(root, 'storage', '2'), '');
      await fails(/storage node 2: .*Not a directory.*; storage node 3: port/, 'storage', 'start', '-s');
    } finally {
      await fs.rm(path.join(root, 'storage', '2'), { force: true });
      await fs.rename(away, path.join(root, 'storage', '2'));
      await once(holder.close(), 'close');
    }
    await ok('storage', 'start');
  });

  it('refuses to leave too few or unevenly spread copies, and unknown nodes', async () => {
    await fails(/no copy would be left in zone 3/, 'storage', 'remove', '3');
    await fails(/there is no storage node 9/, 'storage', 'remove', '9');
    await fails(/storage node 2 cannot replace itself/, 'storage', 'replace', '2', '2');
    await ok('storage', 'stop', '2');
    await fails(/vote and keep up; 1 are \(not 2\)/, 'storage', 'remove', '3', '--force');
    await ok('storage', 'start', '2');
    assert.equal((await report()).volume.generation, 1);
  });

  it('lets a node in a directory of its own join, and replace another', async () => {
    const { volume, storage } = await report();
    const address = `${ELSEWHERE}:${await freePort(ELSEWHERE)}`;
    const members = storage.map(({ host, port }) => `${host}:${port}`).join(',');
    const secret = temp.path('secret');
    await fs.copyFile(path.join(root, 'secret'), secret);
    const start = ['storage', 'start', '-D', lone, '--join', members, '--listen', address];
    await fails(/--join needs --secret-file, too/, ...start, '--volume', volume.id, '--node', 'far');
    await ok(...start, '--secret-file', secret, '--volume', volume.id, '--node', 'far');
    await eventually(
      'the others are known',
      async () => (await loneStatus()).membership.configuration !== null,
    );
    assert.equal((await loneStatus()).membership.state, 'outside');
    // The node starts again without arguments.
    await ok('storage', 'pool', '-D', lone, '--size', '4MB');
    await ok('storage', 'stop', '-D', lone);
    await ok('storage', 'start', '-D', lone, '--join', members); // the other options stay
    await ok('storage', 'stop', '-D', lone);
    await ok('storage', 'start', '-D', lone);
    assert.equal(Math.round((await loneStatus()).metrics.poolLimitBytes! / 1024 ** 2), 4);
    assert.match(
      await ok('storage', 'replace', '3', 'far', '--address', address),
      /storage node 3 replaced by far/,
    );
    const after = await report();
    assert.deepEqual(
      after.storage.map(({ id, zone, host, state }) => `${id} ${zone} ${host} ${state}`),
      ['1 1 127.0.0.1 running', '2 2 127.0.0.1 running', `far 3 ${ELSEWHERE} running`],
    );
    assert.equal((await loneStatus()).membership.state, 'voter');
    await eventually(
      "it has the cluster's day of history",
      async () => (await loneStatus()).vacuum.retention.timeMs === 86_400_000,
    );
    await fails(/names are not given twice/, 'storage', 'add', '3');
    // Two of the three make the quorum, and far is one of them.
    await ok('storage', 'stop', '1');
    await ok('createdb', 'without1');
    await ok('storage', 'start', '1');
  });

  it('keeps history for the configured time, also on a node that was down', async () => {
    await ok('storage', 'stop', '2');
    const { stdout, stderr } = succeeded(
      await aurora(['storage', 'configure', '--history-window', '36h', '--history-bytes', '20GB'], {
        env: { AURORA_HOME: root },
      }),
    );
    assert.equal(stdout, 'history is kept for 36 h, but no more than 20 GB of WAL\n');
    assert.match(stderr, /^warning: storage 2: cannot connect/);
    await ok('storage', 'start', '2');
    await eventually('storage node 2 has the setting', async () => {
      const { nodes } = JSON.parse(await ok('storage', 'configure', '--json')) as HistorySetting;
      return nodes.every(({ historyWindowMs }) => historyWindowMs === 36 * 3_600_000) ? true : null;
    });
    assert.match(
      await ok('storage', 'configure', '--history-window', '2d'),
      /^history .* 2 d, .* 20 GB of WAL$/m,
    );
    await fails(/invalid history window "5"/, 'storage', 'configure', '--history-window', '5');
    assert.match(await ok('status'), /^history since 20\d\d-\d\d-\d\d \S+, [\d.]+ \w?B of WAL$/m);
    const { history } = (await report()).storage[0]!;
    assert.ok(Date.parse(history!.since!) <= Date.now() && history!.bytes > 0);
  });

  it('makes a removed node that still runs elsewhere refuse all clients', async () => {
    await fails(/no copy would be left in zone 3/, 'storage', 'remove', 'far');
    const removed = await ok('storage', 'remove', 'far', '--force');
    assert.match(removed, /^warning: every commit needs all of the 2 copies left/m);
    assert.match(removed, /can be stopped, and its data deleted/);
    await eventually('it knows', async () => (await loneStatus()).membership.state === 'outside');
    const { volume } = await report();
    assert.deepEqual([volume.copies, volume.writeQuorum], [2, 2]);
    const { configuration } = (await loneStatus()).membership;
    assert.deepEqual(
      configuration?.members.map(({ id }) => id),
      ['1', '2'],
    );
    const [, port] = /127\.0\.0\.2:(\d+)/.exec(await ok('storage', 'status', '-D', lone))!;
    const client = await StorageClient.connect(
      { host: ELSEWHERE, port: Number(port) },
      { secret: loadSecret(path.join(root, 'secret')), volumeId: volume.id, role: 'tool', clientId: 'test' },
    );
    await assert.rejects(client.logTail(), (err) => err instanceof DbError && err.code === 'NODE_REMOVED');
    client.close();
    await ok('createdb', 'without_far');
  });

  thorough(
    'keeps the time at which history begins over a crash, after the only node was replaced',
    async () => {
      await ok('stop', '-m', 'immediate');
      root = temp.path('single');
      const ask = async (sql: string, ...more: string[]): Promise<string> =>
        (await ok('psql', ...more, '-XAtc', sql, 'postgres')).trim();
      await ok('initdb', '-p', String(await freePort()), '--storage-nodes', '1', '-A', 'trust');
      await ok('start');
      await ask('create table t as select 1 as n');
      await ok('storage', 'replace', '1', '2', '--delete-data');
      const moment = await ask('select now()');
      await ask('update t set n = 2');
      await ok('restart', '-m', 'immediate');
      assert.equal(await ask('select n from t', '--as-of', moment), '1');
    },
  );
});
