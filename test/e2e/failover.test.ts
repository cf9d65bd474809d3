/**
 * Changes of the primary: a planned switchover, a primary that is killed, one that is paused and wakes up, and
 * clients that find the new primary by one connection string. After each: nothing acknowledged is lost, nothing
 * unacknowledged of a fenced primary is visible. `npm run soak -- failover` repeats the kill, and prints
 * how long each took.
 */
import { strict as assert } from 'node:assert';
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { childrenOf } from '../../lab/servers/processor-time.js';
import pg from 'pg';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import { promote } from '../../src/cluster/computes/promote.js';
import { reloadComputes } from '../../src/cluster/computes/reload.js';
import { bankCluster } from '../helpers/bank-cluster.js';
import { eventually, type TestCluster } from '../helpers/cluster.js';
import { caughtUp, PATIENCE_MS, type Computes } from '../helpers/computes.js';
import type { WatchedBank } from '../helpers/watched-bank.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { freeze } from '../helpers/freeze.js';
import { isAlive } from '../../src/base/daemon/pid-file.js';
import { rounds, SOAK_MS } from '../soak/budget.js';

/** The share of the soak for each of the two cases that repeat a kill. */
const SOAK_SHARE = 1 / 3;
const run = promisify(execFile);

describe('failover:', function () {
  this.timeout(PATIENCE_MS * 5 + SOAK_MS);
  let cluster: TestCluster;
  let computes: Computes;
  let bank: WatchedBank;

  // Variables that a shell sets for clients must not affect the daemons: replicas follow, and settings are
  // stored.
  const ofShell = { PGCHANNELBINDING: 'require', PGTARGETSESSIONATTRS: 'read-write', PGSERVICE: 'mine' };
  before(() => void Object.assign(process.env, ofShell));
  bankCluster(
    { r1: { failover: true, priority: 80 }, r2: { failover: false } },
    (made) => ({ cluster, computes, bank } = made),
  );
  before(() => {
    for (const name of Object.keys(ofShell)) delete process.env[name];
  });

  /** Logs in over TCP, which only the users in the file "admins" may use, and with TLS only. */
  async function loginByTls(name: string): Promise<void> {
    const ca = await fs.readFile(path.join(cluster.root, 'authority', 'ca.crt'));
    const login = {
      host: '127.0.0.1',
      port: computes.port(name),
      user: cluster.superuser,
      database: 'postgres',
    };
    await assert.rejects(new pg.Client(login).connect(), /no pg_hba.conf entry .*no encryption/);
    const client = new pg.Client({ ...login, ssl: { ca, servername: 'localhost' } });
    await client.connect();
    await client.end();
  }

  it("clients can use TLS, set up as in PostgreSQL's manual, and a file of users, on the replicas too", async () => {
    const authority = await CertificateAuthority.create(path.join(cluster.root, 'authority'), 'for clients');
    const { certFile } = await authority.issue('node:db', ['localhost']);
    const data = path.join(cluster.computeDir, 'pgdata');
    const { uid, gid } = await fs.stat(path.join(data, 'PG_VERSION'));
    const put = async (name: string, content: Buffer | string): Promise<void> => {
      await fs.writeFile(path.join(data, name), content, { mode: 0o600 });
      await fs.chown(path.join(data, name), uid, gid);
    };
    for (const name of ['server.crt', 'server.key']) await put(name, await fs.readFile(certFile));
    await put('admins', `${cluster.superuser}\n`);
    // TLS is off yet: the last line is valid, but matches no connection.
    await put('pg_hba.conf', 'local all all trust\nhostssl all @admins 127.0.0.1/32 trust\n');
    const reload = (): Promise<void> => reloadComputes(cluster.layout.root, (line) => assert.fail(line));
    await reload();
    await cluster.sql('alter system set ssl = on');
    await reload();
    for (const name of ['primary', 'r2'])
      await eventually(`TLS at ${name}`, () =>
        loginByTls(name).then(
          () => true,
          () => false,
        ),
      );
  });

  it('in a switchover the primary hands over to the named replica, and becomes its replica', async () => {
    let tookMs = 0;
    await bank.loadUntilBroken('primary', async () => {
      ({ tookMs } = await promote({
        root: cluster.layout.root,
        name: 'r1',
        force: false,
        timeoutMs: PATIENCE_MS,
      }));
    });
    console.log(`      switchover took ${Math.round(tookMs)} ms`);
    await bank.audit('r1');
    await loginByTls('r1');
    await computes.is('r1', 'primary');
    await computes.is('primary', 'replica');
    const [old, now] = [await computes.client('primary'), await computes.client('r1')];
    await caughtUp(now, old);
    await bank.auditBy(old);
    await assert.rejects(
      promote({ root: cluster.layout.root, name: 'r1', force: false, timeoutMs: 1000 }),
      /already/,
    );
    await Promise.all([old.end(), now.end()]);
  });

  it('one connection string finds the writer and the readers, in libpq and any driver that tries each host', async () => {
    const { endpoints, superuser } = await cluster.status();
    // load_balance_hosts came with libpq 16; the rest of the string is tested as well with an older one.
    const version = Number(/\d+/.exec((await run('psql', ['--version'])).stdout)![0]);
    const spoken = (dsn: string): string => (version < 16 ? dsn.replace(/&load_balance_hosts=\w+/, '') : dsn);
    const ask = async (dsn: string): Promise<string> =>
      (
        await run('psql', [
          '-X',
          '-At',
          spoken(dsn),
          '-c',
          `select pg_is_in_recovery(), current_setting('port')`,
        ])
      ).stdout.trim();
    assert.equal(await ask(endpoints.writer), `f|${computes.port('r1')}`);
    assert.match(await ask(endpoints.reader), /^t\|/);
    assert.match(await ask(endpoints.any), /^[tf]\|/);
    // node-postgres accepts one host; with several it is asked which of them is the primary.
    let writer: pg.Client | null = null;
    for (const { port } of (await cluster.status()).computes) {
      const client = new pg.Client({ host: cluster.socketDir, port, user: superuser, database: 'postgres' });
      await client.connect();
      const { rows } = await client.query('show transaction_read_only');
      if (rows[0].transaction_read_only === 'off') writer = client;
      else await client.end();
    }
    assert.equal(writer?.port, computes.port('r1'));
    await writer.end();
  });

  it('a killed primary is replaced automatically by an eligible replica, and restarts as a replica', async () => {
    const times: number[] = [];
    // "primary" is the replica now, and as eligible as the first compute is.
    let [from, to] = ['r1', 'primary'];
    for (const round of rounds(1, SOAK_SHARE)) {
      let since = 0;
      let first: { name: string; ms: number } | null = null;
      const maker = await computes.client(from);
      await maker.query(`begin; create table never as select repeat('x', 500) from generate_series(1, 2000)`);
      const path = (await maker.query(`select pg_relation_filepath('never') as path`)).rows[0].path as string;
      await bank.loadUntilBroken(from, async () => {
        since = performance.now();
        await computes.kill(from);
        first = await bank.firstWrite([to, 'r2'], since);
      });
      assert.equal(first!.name, to, `round ${round}`);
      times.push(first!.ms);
      await bank.audit(to);
      await goneFrom([to, 'r2'], path);
      await computes.start(from);
      await computes.is(from, 'replica');
      [from, to] = [to, from];
    }
    times.sort((a, b) => a - b);
    const at = (q: number): number =>
      Math.round(times[Math.min(times.length - 1, Math.floor(times.length * q))]!);
    console.log(
      `      kill -9 to first accepted write, ${times.length} rounds, ${bank.acknowledgedCount} commits acknowledged, none lost: ` +
        `shortest ${at(0)} ms, median ${at(0.5)} ms, p90 ${at(0.9)} ms, p99 and longest ${at(1)} ms`,
    );
  });

  /**
   * Asserts that the file of a transaction that the crash ended is gone: the new primary drops it, and the
   * other replicas see that in the WAL.
   */
  async function goneFrom(names: readonly string[], path: string): Promise<void> {
    const [primary, ...others] = await Promise.all(names.map((name) => computes.client(name)));
    for (const client of others) await caughtUp(primary!, client);
    for (const client of [primary!, ...others]) {
      const { rows } = await client.query('select (pg_stat_file($1, true)).size', [path]);
      assert.deepEqual(rows, [{ size: null }]);
      await client.end();
    }
  }

  const STALLS: [string, (pids: { daemon: number; postmaster: number }) => number[]][] = [
    ['daemon and postmaster', ({ daemon, postmaster }) => [daemon, postmaster]],
    ['the daemon alone', ({ daemon }) => [daemon]],
    ['all of PostgreSQL', ({ postmaster }) => [postmaster, ...childrenOf(postmaster)]],
  ];
  for (const [what, which] of THOROUGH ? STALLS : STALLS.slice(0, 1))
    it(`a primary that was paused (${what}) is fenced when it wakes up, and comes back as a replica`, async () => {
      const { computes: now } = await cluster.status();
      const old = now.find((compute) => compute.role === 'primary')!.name;
      const heir = old === 'r1' ? 'primary' : 'r1';
      const stale = await computes.client(old);
      await stale.query('begin');
      const ghost = bank.nextId++;
      await stale.query('insert into journal values ($1, 1, 2, 0)', [ghost]);
      const { pid, postgresPid } = await computes.report(old);
      const paused = which({ daemon: pid!, postmaster: postgresPid! });
      const since = performance.now();
      for (const p of paused) freeze(p);
      try {
        // A live daemon keeps sending heartbeats: then only an operator can see that its PostgreSQL hangs.
        if (!paused.includes(pid!))
          await promote({ root: cluster.layout.root, name: heir, force: true, timeoutMs: PATIENCE_MS });
        const first = await bank.firstWrite([heir], since);
        assert.equal(first.name, heir);
      } finally {
        // Its daemon may have killed a PostgreSQL that did not end in time.
        for (const p of paused) if (isAlive(p)) process.kill(p, 'SIGCONT');
      }
      await assert.rejects(stale.query('commit'), 'a fenced primary let a transaction commit');
      await computes.is(old, 'replica');
      const [writer, reader] = [await computes.client(heir), await computes.client(old)];
      await caughtUp(writer, reader);
      for (const client of [writer, reader]) {
        assert.equal((await client.query('select 1 from journal where id = $1', [ghost])).rows.length, 0);
        await bank.auditBy(client);
      }
      await Promise.all([writer.end(), reader.end()]);
    });

  // In CI: sim/failover and engine/computes/policy.
  thorough('only one of several eligible replicas is promoted, the first in line', async () => {
    await computes.add('r3', { failover: true, priority: 90 });
    await computes.add('r4', { failover: true, priority: 85 });
    const line = ['r3', 'r4', 'r1', 'primary'];
    let from = (await cluster.status()).computes[0]!.name;
    for (const round of rounds(2, SOAK_SHARE)) {
      const { epoch } = await computes.report(from);
      const others = line.filter((name) => name !== from);
      let first: { name: string } | null = null;
      await bank.loadUntilBroken(from, async () => {
        await computes.kill(from);
        first = await bank.firstWrite(others, performance.now());
      });
      const to = others[0]!;
      assert.equal(first!.name, to, `round ${round}, after ${from}`);
      for (const name of [...others.slice(1), 'r2']) await computes.is(name, 'replica');
      assert.equal(
        (await computes.is(to, 'primary')).epoch,
        epoch! + 1,
        'another one was elected in between',
      );
      await bank.audit(to);
      await computes.start(from);
      from = to;
    }
  });
});
