/** A spread cluster loses more nodes than it replaces by itself. The tests run the commands that its hints name. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { freePort } from '../../src/cluster/ports.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { commandsIn, MembersRig } from '../helpers/members-rig.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

const SUM = 'select sum(n) from numbers';
const EXPECTED = '200010000\n';

describe('e2e: a spread cluster', function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  let rig: MembersRig;

  async function begin(storageNodes: number, zones?: string[]): Promise<void> {
    cluster = await TestCluster.start({ storageNodes, copies: 3, ...(zones && { zones }) });
    rig = await MembersRig.of(cluster);
    await cluster.sql('create table numbers as select generate_series(1, 20000) n');
  }
  const dirOf = (id: string): string => cluster.storageNodes.find((node) => node.id === id)!.dir;
  async function lose(...ids: string[]): Promise<void> {
    for (const id of ids) await cluster.killStorage(id);
    for (const id of ids) await fs.rm(dirOf(id), { recursive: true });
  }
  printOnFailure(() => cluster?.logs(12));
  afterEach(() => rig?.destroy());

  it('with a branch gets a lost zone back by the hint of its status', async () => {
    await begin(6, ['a', 'b', 'c']);
    await rig.aurora('branch', 'create', 'dev', '--no-compute');
    await lose('3', '6');
    const { placement, storage } = await cluster.status();
    assert.match(placement!.hint!, /all of zone c is away/);
    const commands = commandsIn(placement!.hint);
    assert.deepEqual(
      storage.flatMap(({ hint }) => (hint === null ? [] : commandsIn(hint))),
      commands,
    );
    // The time limit is less than the balancer's delay, for which no command may wait.
    await rig.underLoad(async () => {
      for (const command of commands) await rig.aurora(...command, '--timeout', '300');
    });
    await rig.aurora('inspect', 'placement', '--wait');
    await rig.aurora('status', '--check');
    assert.deepEqual(await rig.members(), ['1 2 (4) (5) 7 (8)']);
    for (const id of ['1', '4']) await cluster.killStorage(id);
    assert.equal(await rig.aurora('psql', '--branch', 'dev', '-Atc', SUM), EXPECTED);
    await rig.audit();
  });

  it('does without a lost zone by the hints of the refusals', async () => {
    await begin(6, ['a', 'b', 'c']);
    await lose('3', '6');
    await rig.aurora('storage', 'remove', '6', '--timeout', '300');
    await rig.refuses(/--force/, 'storage', 'remove', '3');
    await rig.aurora('storage', 'remove', '3', '--force');
    await rig.aurora('inspect', 'placement', '--wait');
    await rig.aurora('status', '--check');
    await cluster.killStorage('1');
    await cluster.sql('insert into numbers values (0)');
    assert.equal(await cluster.psql(['-Atc', SUM]), EXPECTED);
  });

  it('with five copies is saved by an export when two of its three voters are wiped', async () => {
    await begin(5);
    await rig.aurora('storage', 'configure', '--copies', '5');
    await rig.aurora('inspect', 'placement', '--wait');
    await lose('1', '2');
    assert.match(
      (await cluster.status()).placement!.hint!,
      /^Bring back storage nodes 1, 2: .* aurora export /,
    );
    for (const id of ['1', '2']) {
      await fs.mkdir(dirOf(id));
      await cluster.startStorage(id);
    }
    for (const change of ['vote 4 --from 1', 'remove 1', 'replace 1'])
      await rig.refuses(/not even --force.* aurora export /, 'storage', ...change.split(' '), '--force');
    const { storage } = await eventually('the wiped nodes have copied the WAL', async () => {
      const report = await cluster.status();
      return report.storage.slice(0, 2).every(({ rebuild }) => rebuild?.state === 'following') && report;
    });
    const beside = (name: string): string => path.join(path.dirname(cluster.layout.root), name);
    const command = commandsIn(storage[0]!.hint)[0]!.map((word) =>
      word === 'NEWDIR' ? beside('plain') : word,
    );
    let exported = await aurora(command);
    // The primary may have written WAL that no quorum has.
    const asOf = /--as-of \S+/.exec(exported.stderr)?.[0].split(' ');
    assert.match(exported.stderr, /only 1 of 3 storage nodes/);
    if (asOf) exported = await aurora([...command, ...asOf]);
    succeeded(exported);
    await cluster.stop('immediate');
    const inNew = (...args: string[]): Promise<string> =>
      mustRun(args, { env: { AURORA_HOME: beside('new') } });
    await inNew('import', beside('plain'), '-p', String(await freePort()));
    try {
      await inNew('start');
      assert.equal(await inNew('psql', 'postgres', '-Atc', SUM), EXPECTED);
    } finally {
      await inNew('stop', '-m', 'immediate');
    }
  });
});
