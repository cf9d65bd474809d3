/** Backups of a spread cluster whose groups move, and new clusters, on one host or several, that get only shares. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readlinkSync } from 'node:fs';
import path from 'node:path';
import { openCatalog, restorable } from '../../src/archive/catalog.js';
import { configureBackup, startBase } from '../../src/cluster/backup/configure.js';
import { createBranch } from '../../src/cluster/branches/create/create.js';
import { MAIN } from '../../src/cluster/branches/registry/registry.js';
import { restoreCluster } from '../../src/cluster/create/from-backup/restore.js';
import { startCluster } from '../../src/cluster/daemons/start.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { freePort } from '../../src/cluster/ports.js';
import { parseLsn, type Lsn } from '../../src/engine/lsn.js';
import { PageStore } from '../../src/engine/pages/store.js';
import { PAGES_DIRECTORY } from '../../src/storage/directories.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, SMALL_STRIPES, TestCluster } from '../helpers/cluster.js';
import { DROP_TEMPLATES, DROPS_TEMPLATES } from '../helpers/small-catalog.js';
import { announce, renamed } from '../helpers/spread.js';
import { join, PORT } from '../hosts/cluster.js';
import { Hosts, whyNoHosts } from '../hosts/network.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

const ROWS = "select count(*) || ' ' || sum(hashtext(item::text)) as rows from item";

describe('backups of a spread cluster', function () {
  this.timeout(PATIENCE_MS * 20);
  let source: TestCluster;
  let url: string;
  let copies: TestCluster[] = [];
  /** The end of the WAL that the restores are to reach, and the rows there. */
  let target: { text: string; lsn: Lsn; rows: string };

  const rowsOf = async (cluster: TestCluster): Promise<string> =>
    String((await cluster.sql(ROWS))[0]!['rows']);
  const bases = async (from = url) => restorable(await openCatalog(from, null));

  async function archived(): Promise<typeof target> {
    const text = String((await source.sql('select pg_current_wal_flush_lsn() as at'))[0]!['at']);
    const lsn = parseLsn(text);
    await eventually(
      `the archive has ${text}`,
      async () => (await bases()).at(-1)!.end >= lsn,
      3 * PATIENCE_MS,
    );
    return { text, lsn, rows: await rowsOf(source) };
  }

  async function nextBase(): Promise<{ pages: number; newPages: number }> {
    const { length } = await bases();
    await startBase(source.layout.root);
    return (await eventually('another base backup', async () => (await bases())[length], 3 * PATIENCE_MS))
      .base;
  }

  async function place(): Promise<TestCluster> {
    const copy = await TestCluster.place();
    copies.push(copy);
    copy.port = await freePort();
    return copy;
  }

  /** Runs restore or import for four nodes with a directory for their WAL, and starts the result. */
  async function spreadBy(command: string[]): Promise<{ copy: TestCluster; output: string }> {
    const copy = await place();
    const walDir = path.join(copy.root, 'wal');
    const flags = ['--storage-nodes', '4', '--copies', '3', '--wal-dir', walDir, '-p', String(copy.port)];
    const { stdout, stderr } = succeeded(await aurora([...command, '-D', copy.layout.root, ...flags]));
    assert.match(stdout, /into storage nodes 1 to 4, each with its share of the pages/);
    copy.poll();
    await startCluster({ root: copy.layout.root, timeoutMs: 5 * PATIENCE_MS, wait: true });
    for (const { id, dir } of copy.storageNodes) {
      assert.equal(readlinkSync(path.join(dir, 'wal')), path.join(walDir, id));
      assert.notDeepEqual(readdirSync(path.join(walDir, id, 'log')), []);
    }
    const { storage, placement } = await copy.status();
    assert.deepEqual(
      storage.map(({ groups }) => groups?.held),
      [192, 192, 192, 192],
    );
    assert.equal(placement?.problem, null);
    return { copy, output: stdout + stderr };
  }

  before(async () => {
    source = await TestCluster.start({ storageNodes: 4, copies: 3 });
    url = `file://${source.root}/backups`;
    for (const name of ['backups', 'backups-of-branch']) mkdirSync(path.join(source.root, name));
    for (const statement of DROP_TEMPLATES) await source.sql(statement);
    await source.sql(`create table item (id int primary key, name text) with (autovacuum_enabled = off);
      insert into item select i, repeat(md5(i::text), 8) from generate_series(1, 16000) i`);
  });
  printOnFailure(() => (copies.findLast(({ computeDir }) => computeDir !== '') ?? source)?.logs(4));
  afterEach(async () => {
    for (const copy of copies) await copy.destroy();
    copies = [];
  });
  after(() => source?.destroy());

  it('are made while groups move, and with a dead node; later ones have only the changes', async () => {
    const ids = source.storageNodes.map(({ id }) => id);
    await announce(source, (placement) =>
      renamed(placement, (names) => [...names.slice(1), ...ids.filter((id) => !names.includes(id))]),
    );
    await configureBackup(source.layout.root, { to: url, schedule: null });
    const { base } = await eventually(
      'the first base backup',
      async () => (await bases().catch(() => []))[0],
      3 * PATIENCE_MS,
    );
    assert.equal(base.copies, 3);
    await source.killStorage('4');
    await source.sql("update item set name = 'changed' where id % 400 = 0");
    const next = await nextBase();
    assert.ok(
      next.newPages >= 40 && next.newPages < next.pages / 4,
      `${next.newPages} of ${next.pages} pages`,
    );
    for (const statement of [
      'delete from item where id % 7 = 0',
      'create database other template postgres strategy file_copy',
      "alter system set work_mem = '9MB'",
      "create subscription feed connection 'dbname=none' publication none_such with (connect = false)",
    ])
      await source.sql(statement);
    target = await archived();
  });

  it('are made of a branch', async () => {
    const from = { name: MAIN, moment: null };
    const options = {
      root: source.layout.root,
      name: 'dev',
      from,
      expiresAt: null,
      progress: () => undefined,
    };
    const to = `${url}-of-branch`;
    await configureBackup((await createBranch(options)).root, { to, schedule: null });
    const { base } = await eventually(
      'its base',
      async () => (await bases(to).catch(() => []))[0],
      3 * PATIENCE_MS,
    );
    // It has the copied database, too.
    const { pages } = (await bases()).at(-1)!.base;
    assert.ok(
      base.pages > (DROPS_TEMPLATES ? 1.8 : 1.4) * pages,
      `${base.pages} pages, and ${pages} in main`,
    );
  });

  it('have the rows of an export, which is imported in shares', async () => {
    const plain = path.join(source.root, 'plain');
    await mustRun(['export', '--cluster', source.layout.root, '-D', plain]);
    const { copy } = await spreadBy(['import', plain]);
    assert.equal(await rowsOf(copy), target.rows);
  });

  it('are restored on several hosts, each of which reads its own share', async function () {
    const why = whyNoHosts();
    if (why !== null) {
      process.stderr.write(`skipped, the restore on several hosts: ${why}\n`);
      this.skip();
    }
    const hosts = await Hosts.create(5);
    const joinWithStorage = (host: number, flags = ''): ReturnType<Hosts['shell']> =>
      hosts
        .aurora(1, 'token', 'create', '--storage')
        .then((line) => hosts.shell(host, `${line.trim()} ${flags}`));
    // The command's exit status is not 0 while no compute runs.
    const reportOn = async (host: number): Promise<ClusterReport> =>
      JSON.parse((await hosts.shell(host, 'aurora status --json')).output) as ClusterReport;
    try {
      const others = [2, 3, 4].flatMap((host) => ['--other-host', hosts.address(host)]);
      const own = ['-D', hosts.directory(1), '--listen', hosts.address(1), '-p', String(PORT)];
      await hosts.aurora(1, 'restore', url, ...own, '--copies', '3', ...others);
      // The others must end where the first has, although the archive grows.
      await source.sql('delete from item where id % 5 = 0');
      await source.sql("alter system set work_mem = '11MB'");
      await archived();
      await source.stop('immediate');

      const started = await hosts.aurora(1, 'start', '-t', '300');
      assert.match(started, /waits for 10\.66\.0\.2, 10\.66\.0\.3, 10\.66\.0\.4: .*aurora token create/);
      assert.match(started, /cannot start yet: 64 of 256 groups of pages have no holder yet; 1 of 3 voters/);
      const waiting = await reportOn(1);
      for (const hint of [waiting.storage[3]!.hint, waiting.placement!.hint])
        assert.match(hint!, /aurora token create/);
      assert.match((await joinWithStorage(5)).output, /needs the storage nodes of 10\.66\.0\.2, /);

      const stale = (await hosts.aurora(1, 'token', 'create', '--storage')).trim();
      await join(hosts, 1, 2);
      // A node that may have voted must not come back without its promises.
      await hosts.aurora(2, 'stop', '-m', 'immediate');
      const again = await hosts.shell(2, `${stale} -D ${hosts.directory(2)}-again`);
      assert.match(again.output, /storage node 2 has already been restored/);
      await hosts.aurora(2, 'start', '-W', '-t', '300');

      await hosts.aurora(1, 'start', '-t', '300');
      const query = async (host: number, sql: string): Promise<string> =>
        (await hosts.aurora(host, 'psql', '-U', source.superuser, '-Atc', sql, 'postgres')).trim();
      assert.equal(await query(1, ROWS), target.rows);
      await query(1, "update item set name = 'later' where id % 100 = 1");
      const rows = await query(1, ROWS);

      const late = await Promise.all([joinWithStorage(3), joinWithStorage(4, `--wal-dir ${hosts.root}/wal`)]);
      for (const { status, output } of late) assert.equal(status, 0, output);
      await eventually(
        'all nodes follow, and the balancer runs',
        async () => {
          const { storage, placement, computes } = await reportOn(4);
          return (
            storage.every(({ health }) => health === 'ok') &&
            placement?.paused === false &&
            placement.problem === null &&
            computes.filter(({ state }) => state === 'running').length === 2
          );
        },
        5 * PATIENCE_MS,
      );
      await eventually('the replica has the rows', async () => (await query(2, ROWS)) === rows);
      // Without node 2, commits need node 3, and some pages come from the late nodes.
      for (const host of [2, 1]) await hosts.aurora(host, 'stop', '-m', 'immediate');
      await hosts.aurora(1, 'start', '-t', '300');
      assert.equal(await query(1, ROWS), rows);
      assert.equal(await query(1, 'show work_mem'), '9MB');
    } finally {
      await hosts.destroy();
    }
  });

  it('give each of many nodes its share of what a plain restore has', async () => {
    const catalog = await openCatalog(url, null);
    const stores: PageStore[] = [];
    try {
      for (const nodes of [{ storageNodes: 1 }, { storageNodes: 10, copies: 3, striping: SMALL_STRIPES }]) {
        const copy = await place();
        const { root } = copy.layout;
        await restoreCluster({
          root,
          port: copy.port,
          ...nodes,
          catalog,
          target: { kind: 'lsn', lsn: target.lsn },
        });
        copy.poll();
        for (const { dir } of copy.storageNodes)
          stores.push(await PageStore.open(path.join(dir, PAGES_DIRECTORY)));
      }
      const [whole, ...shares] = stores as [PageStore, ...PageStore[]];
      const at = whole.appliedLsn;
      const { relations } = whole.manifest(at);
      const commonPart = (store: PageStore): unknown => [store.manifest(at), store.controlSnapshot(at)];
      for (const store of shares) {
        assert.equal(store.appliedLsn, at);
        assert.deepEqual(commonPart(store), commonPart(shares[0]!));
      }
      assert.deepEqual(shares[0]!.manifest(at).relations, relations);
      for (const rel of relations)
        for (let blkno = 0; blkno < rel.nblocks; blkno++) {
          const holders = shares.filter(({ holdings }) => holdings.holds(rel.relNumber, rel.fork, blkno));
          assert.equal(holders.length, rel.fork === 0 ? 3 : shares.length);
          const page = whole.getPage({ ...rel, blkno }, at);
          for (const store of holders)
            assert.ok(
              page.equals(store.getPage({ ...rel, blkno }, at)),
              `${JSON.stringify(rel)}, block ${blkno}`,
            );
        }
    } finally {
      for (const store of stores) await store.close();
    }
  });

  it('are restored to a spread cluster', async () => {
    const { copy, output } = await spreadBy(['restore', url, '--target-lsn', target.text]);
    assert.match(output, /subscriptions are disabled here[^]*"feed"/);
    assert.equal(await rowsOf(copy), target.rows);
    assert.deepEqual(await copy.sql(ROWS, 'other'), [{ rows: target.rows }]);
    assert.deepEqual(await copy.sql('show work_mem'), [{ work_mem: '9MB' }]);
    await copy.amcheck();
  });

  it('pass a trial restore', async () => {
    const stdout = await mustRun(['backup', 'verify', url, '--restore']);
    assert.match(stdout, /databases and \d+ B-tree indexes are sound/);
  });
});
