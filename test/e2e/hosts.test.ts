/** Three hosts, one command each; clients and commands continue when the first one is cut off. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { PROGRAM } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { DROP_TEMPLATES } from '../helpers/small-catalog.js';
import { thorough } from '../helpers/thorough.js';
import { clusterOn, join, missingRows, PORT, statusOn, Writer } from '../hosts/cluster.js';
import { Hosts, whyNoHosts } from '../hosts/network.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('a cluster on three hosts', function () {
  this.timeout(PATIENCE_MS * 4);
  useColdStarts();
  let hosts: Hosts | null = null;
  /** The host of the primary, as last seen. */
  let primaryHost = 1;

  before(async function () {
    const why = whyNoHosts();
    if (why !== null) {
      process.stderr.write(`skipped, the cluster on three hosts: ${why}\n`);
      this.skip();
    }
    hosts = await Hosts.create(4);
    await clusterOn(hosts, 3, DROP_TEMPLATES);
  });

  after(() => hosts?.destroy());
  printOnFailure(() => hosts!.computeLogs([1, 2, 3], 40));

  it('has a copy and a compute on each, as every host reports', async () => {
    for (const host of [1, 3]) {
      const { volume, storage, computes } = await statusOn(hosts!, host);
      assert.deepEqual([volume.copies, volume.writeQuorum], [3, 2]);
      assert.deepEqual(
        storage.map((node) => node.host),
        [1, 2, 3].map((n) => hosts!.address(n)),
      );
      assert.ok(storage.every(({ state, voter }) => state === 'running' && voter));
      assert.deepEqual(
        computes.map(({ role, state }) => `${role} ${state}`),
        ['primary running', 'replica running', 'replica running'],
      );
      assert.equal(new Set(computes.map((compute) => compute.host)).size, 3);
    }
  });

  /** Repeats a line until it prints this: a busy host may miss a command's time limit for answers. */
  const prints = (host: number, line: string, expected: RegExp): Promise<boolean> =>
    eventually(`"${line}" prints ${String(expected)}`, async () =>
      expected.test((await hosts!.shell(host, line)).output),
    );

  it('names the host whose clock is wrong', async () => {
    const ahead = 'data:text/javascript,Date.now=(now=>()=>now()+600000)(Date.now)';
    const named = /^host 10\.66\.0\.2: its clock is 10 min ahead of the other hosts'$/m;
    await prints(2, `export NODE_OPTIONS='--import=${ahead}'; aurora status`, named);
  });

  it('proposes a switchover for a setting that needs a restart, and sends changes to the primary', async () => {
    const set = 'aurora config set max_files_per_process=999';
    await prints(2, set, /Run the same command on 10\.66\.0\.1\./);
    const advice =
      /: "aurora promote host-10-66-0-2" .*, then "aurora compute stop host-10-66-0-3 && .*" on 10\.66\.0\.3$/m;
    await prints(1, set, advice);
    await prints(1, 'aurora config list max_files', advice);
  });

  it('has branches that every host can use, rename and delete', async () => {
    const names = async (host: number): Promise<string[]> => {
      const { branches } = JSON.parse(await hosts!.aurora(host, 'branch', 'list', '--json')) as {
        branches: { name: string }[];
      };
      return branches.map(({ name }) => name);
    };
    await hosts!.aurora(1, 'branch', 'create', 'dev', '--no-compute');
    await hosts!.aurora(3, 'psql', '--branch', 'dev', '-qc', 'create table only_dev ()');
    assert.deepEqual(await names(2), ['dev']);
    assert.match(await hosts!.aurora(3, 'controldata', '--branch', 'dev'), /^Branch: +dev$/m);
    await assert.rejects(hosts!.aurora(2, 'branch', 'create', 'dev'), /branch "dev" already exists/);
    await assert.rejects(hosts!.aurora(2, 'branch', 'delete', 'dev'), /is on another host/);
    // No command on the branch's own host fetches the change.
    const { directory } = JSON.parse(await hosts!.aurora(3, 'branch', 'get', 'dev', '--json')) as {
      directory: string;
    };
    const allowed = (): string => readFileSync(`${directory}/sockets/allowed-destinations`, 'utf8');
    await hosts!.aurora(2, 'branch', 'allow', 'dev', 'db.example.org:5432');
    assert.equal(allowed(), '5432 db.example.org\n');
    await hosts!.aurora(2, 'branch', 'allow', 'dev', '--none');
    assert.equal(allowed(), '');
    await hosts!.aurora(3, 'stop', '--branch', 'dev');
    await hosts!.aurora(2, 'branch', 'rename', 'dev', 'tried');
    const found = `select to_regclass('only_dev') is not null`;
    assert.equal((await hosts!.aurora(1, 'psql', '--branch', 'tried', '-Atc', found)).trim(), 't');
    await assert.rejects(hosts!.aurora(2, 'branch', 'reset', 'tried'), /is on another host/);
    const port = async (): Promise<unknown> =>
      (JSON.parse(await hosts!.aurora(3, 'branch', 'get', 'tried', '--json')) as { port: number }).port;
    const before = await port();
    await hosts!.aurora(1, 'branch', 'reset', 'tried');
    assert.equal(await port(), before, 'also the hosts that did not reset it keep their ports');
    await hosts!.aurora(1, 'branch', 'delete', 'tried');
    assert.deepEqual([await names(3), await names(2)], [[], []]);
  });

  thorough('has masked branches that other hosts reach by URL and gateway, and do not unmask', async () => {
    const [file, mask] = [`${hosts!.root}/mask.sql`, 'create table masked (); grant all on masked to public'];
    writeFileSync(file, mask);
    const gateway = hosts!.spawn(2, process.execPath, [PROGRAM, 'gateway', '--branches', '--silent']);
    try {
      await hosts!.aurora(
        1,
        'branch',
        'create',
        'fix/#1',
        '--password',
        '--role',
        'postgres',
        '--init-sql',
        file,
      );
      const { url, label } = JSON.parse(await hosts!.aurora(3, 'branch', 'get', 'fix/#1', '--json')) as {
        url: string;
        label: string;
      };
      const front = `${Object.assign(new URL(url), { host: '127.0.0.1:6432' }).href}?options=endpoint%3D${label}`;
      const count = (at: string): string => `aurora psql -Atc 'select count(*) from masked' '${at}'`;
      for (const at of [url, front]) await prints(2, count(at), /^0$/m);
      await hosts!.aurora(1, 'stop', '--branch', 'fix/#1');
      await assert.rejects(hosts!.aurora(3, 'branch', 'reset', 'fix/#1'), /does not have the init SQL/);
      await hosts!.aurora(3, 'branch', 'reset', 'fix/#1', '--init-sql', file);
      await hosts!.aurora(3, 'start', '--branch', 'fix/#1');
      await prints(2, count(front), /^0$/m);
      await hosts!.aurora(3, 'branch', 'delete', 'fix/#1');
      await prints(2, count(front), /there is no branch/);
    } finally {
      gateway.kill();
    }
  });

  it('is restored in place from any host, and a host that is cut off meanwhile follows when it is back', async () => {
    const rows = async (host: number): Promise<string> =>
      (await hosts!.aurora(host, 'psql', '-Atc', 'select string_agg(v, $$ $$ order by v) from kept')).trim();
    const everywhere = async (hostsThere: readonly number[], expected: string): Promise<void> => {
      for (const host of hostsThere)
        await eventually(
          `host ${host} has "${expected}"`,
          async () => (await rows(host).catch(() => '')) === expected,
          PATIENCE_MS,
        );
    };
    await hosts!.aurora(1, 'psql', '-qc', `create table kept as select 'tea' v`);
    const at = (await hosts!.aurora(1, 'psql', '-Atc', 'select pg_current_wal_flush_lsn()')).trim();
    await hosts!.aurora(1, 'psql', '-qc', `insert into kept values ('wrong')`);
    // The primary is on host 1.
    await hosts!.aurora(3, 'restore', '--to', at);
    await everywhere([1, 2, 3], 'tea');
    await hosts!.aurora(1, 'psql', '-qc', `insert into kept values ('since')`);
    await everywhere([2, 3], 'since tea');
    const { computes } = await statusOn(hosts!, 2);
    assert.deepEqual(
      computes.map(({ role, state }) => `${role} ${state}`),
      ['primary running', 'replica running', 'replica running'],
    );
    const [before] = (JSON.parse(await hosts!.aurora(2, 'restore', '--json')) as { kept: { name: string }[] })
      .kept;
    await hosts!.connect(1, false);
    const late = assert.rejects(hosts!.aurora(1, 'psql', '-qc', `insert into kept values ('nowhere')`));
    await hosts!.aurora(3, 'restore', '--to', before!.name);
    await everywhere([2, 3], 'tea wrong');
    await hosts!.connect(1, true);
    await late;
    await everywhere([1], 'tea wrong');
    // Node 1 has missed the restore, and may be the first to answer.
    assert.equal((await statusOn(hosts!, 1)).volume.id, (await statusOn(hosts!, 3)).volume.id);
  });

  it('makes another compute the primary from a third host, and continues without it and its copy', async () => {
    const { computes } = await statusOn(hosts!, 3);
    const place = [1, 2].find((n) =>
      computes.some(({ role, host }) => role === 'replica' && host === hosts!.address(n)),
    )!;
    const second = computes.find(({ host }) => host === hosts!.address(place))!;
    const writer = await Writer.start(hosts!, 4, 3);
    await hosts!.aurora(3, 'promote', second.name);
    const promoted = (await statusOn(hosts!, 3 - place)).computes;
    const states = promoted.map(({ name, role, state, problem }) => `${name}: ${role} ${state} ${problem}`);
    assert.equal(promoted[0]!.name, second.name, states.join('\n'));
    await hosts!.connect(place, false);
    await eventually(
      'another compute is the primary',
      async () => {
        const [primary] = (await statusOn(hosts!, 3)).computes;
        return primary!.role === 'primary' && primary!.state === 'running' && primary!.name !== second.name;
      },
      PATIENCE_MS,
    );
    const { acknowledged } = await writer.stop();
    const again = await Writer.start(hosts!, 4, 3);
    const written = await again.stop();
    assert.ok(acknowledged > 0 && written.acknowledged > 0);
    assert.equal(await missingRows(hosts!, 3, { acknowledged, longestWaitMs: 0 }), 0);

    const [alone, seen] = await Promise.all([hosts!.aurora(place, 'status'), statusOn(hosts!, 3)]);
    assert.match(alone, /^aurora: cannot commit: 1 of 3 storage nodes answer this host/);
    assert.doesNotMatch(alone, /remove|promote/);
    for (const { name } of computes) assert.match(alone, new RegExp(`^${name} `, 'm'));
    primaryHost = [1, 2, 3].find((host) => hosts!.address(host) === seen.computes[0]!.host)!;
    const lostNode = seen.storage.find(({ host }) => host === hosts!.address(place))!;
    assert.deepEqual([seen.cannotCommit, seen.missingCopies], [null, [lostNode.id]]);
    assert.match(lostNode.hint!, /run "aurora start" there/);
    assert.match(seen.computes[0]!.release!, /^\d+\.\d+/);
    const lostCompute = seen.computes.find(({ name }) => name === second.name)!;
    assert.match(lostCompute.hint!, /aurora replica remove/);
    for (const { release } of [lostNode, lostCompute]) assert.equal(release, seen.computes[0]!.release);
  });

  it("stops the primary's host after the others, and says what to do when its address has changed", async () => {
    for (const host of [1, 2, 3]) if (host !== primaryHost) await hosts!.powerOff(host);
    assert.match(await hosts!.aurora(primaryHost, 'stop'), /^server stopped$/m);
    await hosts!.move(primaryHost);
    await assert.rejects(
      hosts!.aurora(primaryHost, 'start'),
      /does not have the address 10\.66\.0\.\d any more[^]*join again.*aurora storage remove \d && aurora replica remove /,
    );
  });
});

describe('a cluster that gets its network later', function () {
  this.timeout(PATIENCE_MS * 4);
  useColdStarts();
  let hosts: Hosts | null = null;

  before(async function () {
    if (whyNoHosts() !== null) this.skip();
    hosts = await Hosts.create(2);
  });
  after(() => hosts?.destroy());

  it('tells a joining host of its restore, and of the state that this has kept', async () => {
    const first = (...args: string[]): Promise<string> => hosts!.aurora(1, ...args);
    await first('initdb', '-p', String(PORT), '--storage-nodes', '1', '--locale', 'C', '-E', 'UTF8');
    await first('start');
    const setUp = [...DROP_TEMPLATES, `create table kept as select 'tea' v`];
    await first('psql', '-v', 'ON_ERROR_STOP=1', ...setUp.flatMap((statement) => ['-qc', statement]));
    const at = (await first('psql', '-Atc', 'select pg_current_wal_flush_lsn()')).trim();
    await first('psql', '-qc', `insert into kept values ('wrong')`);
    await first('restore', '--to', at);
    await first('stop');
    await first('start', '--listen', hosts!.address(1));
    await join(hosts!, 1, 2);
    assert.equal((await statusOn(hosts!, 2)).volume.id, (await statusOn(hosts!, 1)).volume.id);
    assert.equal(await hosts!.aurora(2, 'psql', '-Atc', 'table kept'), 'tea\n');
    assert.match(await hosts!.aurora(2, 'branch', 'list'), /^before-/m);
  });
});
