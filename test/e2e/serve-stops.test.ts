/** Hosts that run `aurora serve` hand over when they are stopped. They have TLS for clients and backups, by settings. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster } from '../../src/cluster/records/cluster.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { removeLastPrimary } from '../../src/compute/failover/last-primary.js';
import { findPostgres } from '../../src/postgres/install.js';
import { DEFAULT_FAILOVER_TIMES } from '../../src/engine/computes/policy.js';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { thorough, thoroughSuite } from '../helpers/thorough.js';
import { PASSWORD, statusOn } from '../hosts/cluster.js';
import { whyNoHosts } from '../hosts/network.js';
import { hostAt } from '../hosts/scenario.js';
import { MEMBERS, ServedHosts } from '../hosts/served.js';
import { printOnFailure } from '../helpers/fixture.js';

const others = (host: number): number[] => MEMBERS.filter((other) => other !== host);

describe('a host that stops', function () {
  this.timeout(PATIENCE_MS * 10);
  this.bail(true);
  let served: ServedHosts;
  let psql: string;
  let rows = 0;

  /** The host of the running primary, as `from` sees it. */
  async function primary(from: number, ...branch: string[]): Promise<number | null> {
    const { output } = await served.hosts.shell(from, `aurora status --json ${branch.join(' ')}`);
    const [first] = (JSON.parse(output) as ClusterReport).computes;
    return first?.role === 'primary' && first.state === 'running' ? hostAt(served.hosts, first.host) : null;
  }

  /** Adds a row through a host's gateway, over verified TLS, and checks that all earlier ones are there. */
  async function write(host: number): Promise<void> {
    const { hosts } = served;
    const tls = `sslmode=verify-full sslrootcert=${hosts.directory(1)}/tls/ca.crt channel_binding=require`;
    const commands = `-c 'insert into written values (${++rows})' -c 'select count(*) from written'`;
    const ended = await hosts.shell(
      host,
      `${psql} -XqAt 'host=${hosts.address(host)} port=6432 ${tls}' ${commands}`,
    );
    assert.deepEqual(ended, { status: 0, output: `${rows}\n` });
  }

  async function stop(...hosts: number[]): Promise<void> {
    assert.deepEqual(
      await Promise.all(hosts.map((host) => served.signal(host, 'SIGTERM'))),
      hosts.map(() => 0),
    );
    for (const host of hosts)
      assert.equal(await served.hosts.powerOff(host), 0, `processes left on host ${host}`);
  }

  async function start(...hosts: number[]): Promise<void> {
    for (const host of hosts) served.start(host);
    await served.ready(...hosts);
  }

  /** Waits until there is a primary, and all replicas run. Returns the primary's host. */
  async function settled(): Promise<number> {
    await served.until(1, 'sees a primary', async () => (await primary(1)) !== null);
    await served.ready(...MEMBERS);
    return (await primary(1))!;
  }

  before(async function () {
    if (whyNoHosts() !== null) this.skip();
    psql = path.join((await findPostgres({})).bindir, 'psql');
    served = await ServedHosts.create();
    const backups = path.join(served.hosts.root, 'backups');
    mkdirSync(backups);
    const settings = {
      AURORA_SSL: 'on',
      AURORA_BRANCHES: 'on',
      AURORA_BACKUP_TO: `file://${backups}`,
      AURORA_BACKUP_PASSPHRASE: 'for all hosts',
    };
    for (const host of MEMBERS) served.hosts.export(host, settings);
    served.hosts.export(1, { AURORA_DRAIN: '3600' });
    await start(...MEMBERS).catch(async (err: unknown) => {
      console.error(await served.describe());
      throw err;
    });
    await served.sql(1, 'create table written (id int primary key)');
  });
  after(() => served?.destroy());
  printOnFailure(() => served.describe());

  it('shows clients the same certificate as the others, and has the same backups', async () => {
    const certificate = (host: number): string =>
      readFileSync(path.join(served.hosts.directory(host), 'ssl.pem'), 'utf8');
    await served.until(
      1,
      'has the certificate of the others',
      () => new Set(MEMBERS.map(certificate)).size === 1,
    );
    for (const host of MEMBERS) await served.says(host, /backups go to file:.*, encrypted$/m);
    await served.until(1, 'has a base backup', async () =>
      Boolean((await statusOn(served.hosts, 1)).backup?.base),
    );
    await served.assertOneCluster();
    for (const host of MEMBERS) await write(host);
  });

  it('hands over before its gateway drains, which a second signal cuts short', async () => {
    const { hosts } = served;
    // One on each replica: the successor's ends with its promotion.
    const sessions: ChildProcess[] = [];
    await served.says(1, /readers go to .*, /);
    for (const host of others(1)) {
      const queries = ['-c', 'select 1', '-c', 'select pg_sleep(3600)'];
      sessions.push(hosts.spawn(host, psql, ['-XAt', '-h', hosts.address(1), '-p', '6433', ...queries]));
      await once(sessions.at(-1)!.stdout!, 'data');
    }
    assert.equal(await primary(1), 1);
    const ended = served.signal(1, 'SIGTERM');
    await served.says(1, /main: the primary is "[^"]*" now[^]*1 session may continue for 3600 s/);
    assert.match(await served.probe(1, '/ready'), /^HTTP\/1.1 503/);
    await write(2);
    assert.ok(sessions.some(({ exitCode }) => exitCode === null));
    await stop(1);
    await ended;
    await write(3);
    hosts.export(1, { AURORA_DRAIN: '1' });
    await start(1);
  });

  it('hands over a branch that another host runs too, also while it sleeps', async () => {
    const { hosts } = served;
    await hosts.aurora(2, 'branch', 'create', 'dev');
    await hosts.aurora(3, 'start', '--branch', 'dev');
    await hosts.aurora(2, 'compute', 'suspend', 'primary', '--branch', 'dev');
    await served.until(3, 'has a sleeping replica', async () =>
      /asleep[^]*asleep[^]*asleep/.test(await hosts.aurora(3, 'status', '--branch', 'dev')),
    );
    await stop(2);
    assert.equal(await primary(3, '--branch dev'), 3);
    await write(1);
    // A compute counts as running until its last heartbeat is a few seconds old.
    await served.until(3, 'deletes the branch', async () => {
      const { status, output } = await hosts.shell(3, 'aurora branch delete dev');
      if (status !== 0) assert.match(output, /is on another host/);
      return status === 0;
    });
    await start(2);
  });

  it('leaves the primary on the last host when two stop at once, which stops without a successor', async () => {
    const first = await settled();
    const [second, last] = others(first) as [number, number];
    await stop(first, second);
    await start(first);
    await write(last);
    await write(first);
    await stop(first);
    await stop(last);
    await start(...MEMBERS);
    await write(second);
  });

  it('causes no failover, and is not restarted, when a person has run "aurora stop"', async () => {
    const host = await settled();
    const [other] = others(host) as [number];
    await served.hosts.aurora(host, 'stop');
    // Nothing is to happen, for longer than a failover or a restart would take.
    await sleep(DEFAULT_FAILOVER_TIMES.silentMs + DEFAULT_FAILOVER_TIMES.turnMs);
    assert.equal(await primary(other), null);
    assert.match(await served.probe(host, '/ready'), /^HTTP\/1.1 503[^]*is not running/);
    await served.hosts.aurora(host, 'start');
    assert.equal(await settled(), host);
    await write(other);
  });

  thorough(
    "is replaced if it was the primary's, and alone stays away from a restart of all hosts",
    async () => {
      const late = await settled();
      await stop(...MEMBERS);
      // A compute that has ever been the primary would start as one, so the others are made to forget that.
      for (const host of others(late)) {
        Cluster.use(served.hosts.directory(host), ({ manifest }) => {
          removeLastPrimary(manifest.volume.socketDir);
          manifest.setPrimary('of another host');
        });
      }
      await start(...others(late));
      const [other] = others(late) as [number];
      await served.until(other, 'sees a primary', async () => (await primary(other)) !== null);
      assert.match(
        others(late)
          .map((host) => served.output(host))
          .join(),
        /no primary has started for 30 s/,
      );
      await write(other);
      await start(late);
      await served.assertOneCluster();
    },
  );
});

thoroughSuite('a host that stops while it follows another server', function () {
  this.timeout(PATIENCE_MS * 10);
  const SOURCE = MEMBERS.length + 1;
  let served: ServedHosts;

  before(async function () {
    if (whyNoHosts() !== null) this.skip();
    served = await ServedHosts.create(1);
  });
  after(() => served?.destroy());
  printOnFailure(() => served.describe());

  it('hands over to a host that knows the source, and to no other', async () => {
    const { hosts } = served;
    await hosts.aurora(
      SOURCE,
      'initdb',
      '--listen',
      hosts.address(SOURCE),
      '-U',
      'postgres',
      '--locale',
      'C',
      '-E',
      'UTF8',
    );
    await hosts.aurora(SOURCE, 'start');
    const onSource = (sql: string): Promise<string> => hosts.aurora(SOURCE, 'psql', '-qc', sql);
    await onSource(`alter role postgres password '${PASSWORD}'; create table written (id int)`);
    const rules = `$(aurora psql -AtXc 'show data_directory')/pg_hba.conf`;
    const admitted = await hosts.shell(
      SOURCE,
      `echo 'host replication all samenet scram-sha-256' >> "${rules}" && aurora reload`,
    );
    assert.equal(admitted.status, 0, admitted.output);
    const follow = ['follow', 'start', `postgresql://postgres@${hosts.address(SOURCE)}/postgres`];
    const secret = path.join(hosts.directory(SOURCE), 'secret');
    await hosts.aurora(1, ...follow, '-c', 'fast', '--source-secret', secret, '--storage-nodes', '1');
    await hosts.aurora(1, 'stop');
    for (const host of MEMBERS) served.start(host);
    await served.ready(...MEMBERS);
    const arrives = async (id: number, host: number): Promise<void> => {
      await onSource(`insert into written values (${id})`);
      const count = `aurora psql -Atc 'select count(*) from written'`;
      await served.until(
        host,
        'has the row',
        async () => (await hosts.shell(host, count)).output === `${id}\n`,
      );
    };
    assert.equal(await served.signal(1, 'SIGTERM'), 0);
    assert.match(served.output(1), /no compute of another host can take over/);
    served.start(1);
    await served.ready(1);
    // A standby starts from a checkpoint, and the nodes that have joined lack the history of the first.
    await onSource('checkpoint');
    await arrives(1, 2);
    await hosts.aurora(3, ...follow);
    await served.ready(...MEMBERS);
    assert.equal(await served.signal(1, 'SIGTERM'), 0);
    await arrives(2, 2);
    assert.equal((await statusOn(hosts, 2)).computes[0]!.host, hosts.address(3));
  });
});
