/**
 * Two hosts with TLS, at two loopback addresses. The second joins a spread cluster with a page node, and either changes
 * the members, while a branch has its server on the first.
 */
import assert from 'node:assert/strict';
import { Cluster } from '../../src/cluster/records/cluster.js';
import type { StorageList } from '../../src/cluster/members/nodes.js';
import { freePort } from '../../src/cluster/ports.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually } from '../helpers/cluster.js';
import { commandsIn } from '../helpers/members-rig.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { useDirectory } from '../helpers/fixture.js';

describe('e2e: a spread cluster on two hosts', function () {
  this.timeout(900_000);
  useColdStarts();
  const temporary = useDirectory();
  let branchStart: string;

  const directory = (host: number): string => temporary.path(`host${host}`);
  const on = (host: number, ...args: string[]): Promise<string> =>
    mustRun(args, { env: { AURORA_HOME: directory(host) } });
  const address = async (host: number): Promise<string[]> => {
    const at = `127.0.0.${host}`;
    return ['--listen', at, '--advertise', `${at}:${await freePort(at)}`, '-p', String(await freePort(at))];
  };
  const members = async (host: number): Promise<string> => {
    await on(host, 'status');
    const { nodes } = JSON.parse(await on(host, 'storage', 'list', '--json')) as StorageList;
    return nodes.map(({ id, member }) => (member === 'voter' ? id : `(${id})`)).join(' ');
  };
  const inBranch = (sql: string): Promise<string> => on(1, 'psql', '--branch', 'dev', '-Atqc', sql);
  const STARTED = 'select pg_postmaster_start_time()';

  before(async () => {
    await on(
      1,
      'initdb',
      '--username=postgres',
      ...(await address(1)),
      '--storage-nodes',
      '3',
      '--copies',
      '3',
      '--tls',
      '--locale',
      'C',
    );
    await on(1, 'start');
    await on(1, 'psql', '-qc', 'create table numbers as select generate_series(1, 20000) n');
    await on(1, 'branch', 'create', 'dev');
    branchStart = await inBranch(STARTED);
  });
  after(async () => {
    for (const host of [1, 2, 3, 4]) await aurora(['stop', '-m', 'immediate', '-D', directory(host)]);
  });

  it('gets a page node from a host that joins', async () => {
    const [, ...join] = (await on(1, 'token', 'create', '--storage')).trim().split(' ');
    assert.match(await on(2, ...join, ...(await address(2))), /storage node 4 added/);
    assert.ok(Cluster.use(directory(2), ({ manifest }) => manifest.cluster.isSpread));
    assert.deepEqual([await members(1), await members(2)], ['1 2 3 (4)', '1 2 3 (4)']);
  });

  it('has its settings and votes changed from the host without a compute', async () => {
    await on(2, 'storage', 'configure', '--replace-after', '1h');
    assert.match(await on(1, 'storage', 'configure'), /replaced after 1 h/);
    await on(2, 'storage', 'vote', '4', '--from', '1');
    assert.equal(await members(1), '(1) 2 3 4');
    assert.equal(
      await inBranch(`create table written (); ${STARTED}`),
      branchStart,
      'the branch was not fenced',
    );
  });

  it('passes a vote from one host while the primary of the other is stopped, which then starts as the primary', async () => {
    await on(1, 'compute', 'stop', 'primary');
    await on(2, 'storage', 'vote', '1', '--from', '2');
    await on(1, 'start');
    assert.equal(await on(1, 'psql', '-Atc', 'select pg_is_in_recovery()'), 'f\n');
  });

  it("drains and removes the other host's voter", async () => {
    assert.match(await on(1, 'storage', 'remove', '4'), /2 gets its vote[^]*can be stopped/);
    assert.match(await on(2, 'storage', 'remove', '4', '--delete-data'), /stopping storage node 4/);
    assert.equal(await members(2), '1 2 3');
    assert.equal(await inBranch('select sum(n) from numbers'), '200010000\n');
  });

  it('replaces a lost zone by the hints of its status, and dismisses the nodes when they come back', async () => {
    const join = async (host: number): Promise<void> => {
      const [, ...words] = (await on(1, 'token', 'create', '--storage')).trim().split(' ');
      await on(host, ...words, ...(await address(host)), '--zone', 'far');
    };
    const status = async (host: number): Promise<ClusterReport> =>
      JSON.parse(await on(host, 'status', '--json')) as ClusterReport;
    await join(3);
    await on(3, 'storage', 'add', '--zone', 'far');
    await on(1, 'storage', 'vote', '5', '--from', '3');
    await on(1, 'inspect', 'placement', '--wait');
    await on(3, 'stop', '-m', 'immediate');
    const { hint } = (await status(1)).placement!;
    assert.match(hint!, /join with --zone far, then/);
    await join(4);
    for (const command of commandsIn(hint)) await on(1, ...command, '--timeout', '300');
    await on(3, 'start');
    const returned = await eventually('the host knows that its nodes were removed', async () => {
      const leaving = (await status(3)).storage.filter(({ member }) => member === 'leaving');
      return leaving.length === 2 && leaving;
    });
    for (const node of returned) await on(3, ...commandsIn(node.hint)[0]!);
    await on(1, 'inspect', 'placement', '--wait');
    await on(1, 'status', '--check');
    assert.deepEqual([await members(1), await members(3)], ['1 2 (3) 7', '1 2 (3) 7']);
    assert.equal(await inBranch('select sum(n) from numbers'), '200010000\n');
  });
});
