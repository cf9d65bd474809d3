/**
 * Instant restores of a real cluster: they equal the full restore, read only what they need, and fail with the name of
 * an object that they cannot have.
 */
import assert from 'node:assert/strict';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { readPacks } from '../../src/archive/base/page-index.js';
import { openCatalog, restorable } from '../../src/archive/catalog.js';
import { PINS } from '../../src/archive/format/names.js';
import { listAll, type ObjectStore } from '../../src/archive/stores/object-store.js';
import { openStore } from '../../src/archive/stores/open.js';
import type { RestoreOptions } from '../../src/cluster/create/from-backup/restore.js';
import { freePort } from '../../src/cluster/ports.js';
import { restoringReport } from '../../src/cluster/status/restoring.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { loadPageSource, PAGE_SOURCE_FILE, savePageSource } from '../../src/storage/fetch/source-file.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, SMALL_STRIPES, TestCluster } from '../helpers/cluster.js';
import { S3Server } from '../helpers/s3-server.js';
import { ShortHistory } from '../helpers/short-history.js';
import { difference, logicalFingerprint } from '../helpers/sql-fingerprint.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const PASSPHRASE = 'correct horse';
const SUM = 'select count(*)::int as n, sum(hashtext(big::text)) as sum from big';

describe('an instant restore', function () {
  this.timeout(300_000);
  const scratch = useDirectory();
  let backups: string;
  let expected: { lines: string[]; sum: Record<string, unknown>[] };
  /** The file of a pack that has only rows of the table "big". */
  let packOfBig: string;
  let copies: TestCluster[] = [];
  const url = (): string => `file://${backups}`;
  const pins = async (): Promise<string[]> => (await openCatalog(url(), PASSPHRASE)).store.names(PINS);

  async function fingerprint(cluster: TestCluster): Promise<string[]> {
    const client = await cluster.client();
    try {
      return await logicalFingerprint(client);
    } finally {
      await client.end();
    }
  }

  async function assertSame(cluster: TestCluster): Promise<void> {
    assert.equal(difference(expected.lines, await fingerprint(cluster), ['original', 'restored']), '');
  }

  async function restored(options: Partial<RestoreOptions>): Promise<TestCluster> {
    const copy = await TestCluster.place();
    copies.push(copy);
    await copy.manager.createFromBackup({
      port: (copy.port = await freePort()),
      storageNodes: 1,
      catalog: await openCatalog(url(), PASSPHRASE),
      target: { kind: 'latest' },
      instant: 'fill',
      ...options,
    });
    copy.poll();
    return copy;
  }

  /** Runs `work` while a file or a directory is missing. */
  async function without(file: string, work: () => Promise<void>): Promise<void> {
    await fs.rename(file, `${file}.away`);
    try {
      await work();
    } finally {
      await fs.rename(`${file}.away`, file);
    }
  }

  async function uploadTo(server: S3Server): Promise<ObjectStore> {
    const store = openStore({ url: 's3://backups/one', access: server.access });
    const files = openStore({ url: url(), access: null });
    for (const { name } of await listAll(files, '')) await store.put(name, await files.get(name));
    return store;
  }

  const filled = (cluster: TestCluster): Promise<boolean> =>
    eventually('the end of the fill', async () => (await cluster.status()).restoring === undefined);

  before(async () => {
    await fs.mkdir((backups = scratch.path('backups')));
    const cluster = await TestCluster.start({
      storageNodes: 1,
      hasTemplates: true,
      settings: { autovacuum: 'off' },
    });
    try {
      await cluster.sql(`create extension amcheck;
        create table small as select i, 'row ' || i as name from generate_series(1, 100) i;
        create table big (id int primary key, body text); alter table big alter body set storage plain;
        insert into big select i, repeat(md5(i::text), 60) from generate_series(1, 12000) i`);
      const { backups: own } = cluster.manager;
      await own.configure({ to: url(), encrypt: true, passphrase: PASSPHRASE, schedule: null });
      await own.startAndWait();
      // The second base backup has pages in the packs of the first, and the WAL after it changes and copies others.
      await cluster.sql("update big set body = 'second' where id % 3000 = 0");
      await own.startAndWait();
      await cluster.sql(
        "update big set body = 'replayed' where id % 1000 = 1; delete from small where i = 7",
      );
      await cluster.sql('create database copied strategy file_copy');
      expected = { lines: await fingerprint(cluster), sum: await cluster.sql(SUM) };
      await cluster.stop();
    } finally {
      await cluster.destroy();
    }
    const catalog = await openCatalog(url(), PASSPHRASE);
    const packs = await readPacks(catalog.store, (await restorable(catalog))[0]!.base);
    packOfBig = path.join(backups, catalog.volume.volumeId, `${packs.at(-3)!.name}.zst.sealed`);
  });
  afterEach(async () => {
    for (const copy of copies) await copy.destroy();
    copies = [];
    const { store } = await openCatalog(url(), PASSPHRASE);
    for (const pin of await pins()) await store.delete(pin);
  });

  it('fetches only what is read, names an object that it cannot have, and continues when that is back', async () => {
    const copy = await restored({ instant: 'on-demand' });
    await copy.start();
    assert.deepEqual(await copy.sql('select count(*)::int as n from small'), [{ n: 99 }]);
    const { pagesDone, pagesTotal } = (await copy.status()).restoring!;
    assert.ok(pagesTotal - pagesDone! > 1500, `${pagesDone} of ${pagesTotal}`);
    assert.equal((await pins()).length, 1);

    const name = path.basename(packOfBig).replaceAll('.', '\\.');
    await without(backups, () => assert.rejects(copy.sql(SUM), /still in the backups.*there is no packs\//));
    await without(packOfBig, async () => {
      await assert.rejects(
        copy.sql(SUM),
        new RegExp(`there is no packs/\\w+-\\w+/${name} or \\S+ in file://`),
      );
      await fs.writeFile(packOfBig, Buffer.alloc((await fs.stat(`${packOfBig}.away`)).size));
      await assert.rejects(copy.sql(SUM), new RegExp(`/${name} in .* is damaged`));
      await copy.sql("insert into small values (7, 'written meanwhile'); delete from small where i = 7");
    });
    // Neither has been read so far.
    const branch = await copy.branch('early');
    assert.deepEqual(await branch.sql(SUM), expected.sum);
    await assertSame(copy);
    await copy.sql('create database later template template0 strategy file_copy');
    await copy.amcheck('later');
    await copy.stop();
    assert.deepEqual(await pins(), []);
  });

  thorough(
    'fills a spread cluster through kills and a move of the backups, and then needs them no more',
    async () => {
      const copy = await restored({ storageNodes: 4, copies: 3, striping: SMALL_STRIPES });
      const { root } = copy.layout;
      assert.equal((await pins()).length, 4);
      assert.match((await aurora(['status', '-D', root])).stdout, /still depends on the backups in file:/);
      await without(packOfBig, async () => {
        await copy.start();
        await copy.sql('create table late as select 1 as one');
        await eventually('a fill that waits', async () => (await copy.status()).restoring!.problem);
        const { status, stdout } = await aurora(['status', '-D', root, '--check']);
        assert.equal(status, 1);
        assert.match(
          stdout,
          /instant restore: \d+ % of \d+ pages are here\n.*\n {2}the fill waits: .*there is no packs/,
        );
        assert.match(
          (await aurora(['top', '-D', root, '--once', '-i', '0.1'])).stdout,
          /still depends on the backups/,
        );
        await copy.killStorage('1');
        await copy.startStorage('1');
        await copy.sql('drop table late');
        // A node may be writing its pin.
        const filter = (file: string): boolean => !path.basename(file).startsWith('.');
        await fs.cp(backups, `${backups}.moved`, { recursive: true, filter });
      });
      const moved = packOfBig.replace(backups, `${backups}.moved`);
      await without(backups, async () => {
        const wrong = await aurora(['restore', `file://${scratch.dir}`, '--resume', '-D', root]);
        assert.match(wrong.stderr, /there is no base\//);
        await fs.rename(`${moved}.away`, moved);
        await mustRun(['restore', `${url()}.moved`, '--resume', '-D', root]);
        await filled(copy);
        assert.deepEqual(await (await openCatalog(`${url()}.moved`, PASSPHRASE)).store.names(PINS), []);
        await fs.rm(`${backups}.moved`, { recursive: true });
        for (const { dir } of copy.storageNodes)
          assert.equal(existsSync(path.join(dir, PAGE_SOURCE_FILE)), false);
        await copy.killStorage('2');
        await copy.stopPrimary();
        await copy.eraseCompute();
        await copy.start();
        await assertSame(copy);
        await copy.amcheck();
      });
    },
  );

  thorough(
    'reports a server that does not answer, delays only the work that needs it, and takes a new location at once',
    async () => {
      const server = await S3Server.start('backups');
      try {
        const store = await uploadTo(server);
        const copy = await TestCluster.place();
        copies.push(copy);
        const env = { ...server.environment, AURORA_BACKUP_PASSPHRASE: PASSPHRASE };
        const command = (...args: string[]): ReturnType<typeof aurora> =>
          aurora([...args, '-D', copy.layout.root], { env });
        const port = `--port=${(copy.port = await freePort())}`;
        server.archived.add(`one/${path.relative(backups, packOfBig)}`);
        const refused = await aurora(['restore', store.url, '--instant', '-D', copy.layout.root], {
          env: { ...env, AWS_SESSION_TOKEN: 'token' },
        });
        assert.match(refused.stderr, /have a session token.*error: .* archive storage class/s);
        server.archived.clear();
        const made = succeeded(await command('restore', store.url, '--instant', port, '--storage-nodes=1'));
        assert.match(made.stdout, /encrypted only if/);
        assert.match((await command('start', '--redo-verify')).stderr, /redo_verify needs all pages/);
        server.faults = [{ kind: 'away' }];
        const { stdout, stderr } = await command('start', '-t', '3');
        assert.match(stdout + stderr, /instant restore, which cannot be read: s3:/);

        server.faults = [{ kind: 'late', on: (_, key) => key.endsWith(path.relative(backups, packOfBig)) }];
        copy.poll();
        await eventually('the start', () => copy.sql('select').catch(() => null));
        const begunMs = performance.now();
        const settings = `set statement_timeout = '1s'; set max_parallel_workers_per_gather = 0;
        set enable_seqscan = off; set enable_bitmapscan = off`;
        await assert.rejects(copy.sql(`${settings}; ${SUM} where id > 0`), /still in the backups|timeout/);
        assert.ok(performance.now() - begunMs < 30_000);
        // The scan has more reads in progress than there are I/O workers.
        const [scanner, other] = [await copy.client(), await copy.client()];
        const method = async (): Promise<string | null> =>
          (await other.query("select current_setting('io_method', true) as method")).rows[0].method;
        const scan = assert.rejects(scanner.query(SUM), /still in the backups|terminat/);
        scanner.on('error', () => undefined);
        const to = scratch.path('new');
        await fs.mkdir(to);
        await copy.manager.backups.configure({ to: `file://${to}`, schedule: null });
        await eventually('the report', async () =>
          /sent no pack/.test((await copy.status()).restoring!.problem ?? ''),
        );
        const stalledMs = performance.now();
        assert.equal((await other.query('select * from small')).rowCount, 99);
        await other.query('select pg_terminate_backend(pid) from pg_stat_activity where query = $1', [SUM]);
        await scan;
        assert.ok(performance.now() - stalledMs < 30_000);
        const { making, problem } = (await copy.status()).backup!;
        assert.deepEqual([Boolean(making), problem], [true, null]);
        succeeded(await command('restore', url(), '--resume'));
        await filled(copy);
        await eventually('the base backup', async () => (await copy.status()).backup!.base);
        await eventually('the use of I/O workers', async () => (await method()) !== 'sync');
        assert.deepEqual((await other.query(SUM)).rows, expected.sum);
        await other.end();
        assert.deepEqual(await copy.sql(SUM), expected.sum);
      } finally {
        await server.close();
      }
    },
  );

  it('continues the fill where it was after a server has answered 503, and fetches nothing twice', async () => {
    const server = await S3Server.start('backups');
    try {
      const store = await uploadTo(server);
      const copy = await restored({ catalog: await openCatalog(store.url, PASSPHRASE, server.environment) });
      const busy = `one/${path.relative(backups, packOfBig)}`;
      const refusals = 6;
      server.requests.length = 0;
      server.faults = [{ kind: 'busy', on: (_, key) => key === busy, times: refusals }];
      await copy.startStorage('1');
      await filled(copy);
      assert.match(await copy.logs(100), /the fill waits: .*(503|SlowDown)/);
      const reads = server.requests.filter((request) => /^GET .*\/(packs|base)\//.test(request));
      assert.deepEqual(
        reads.filter((read, i) => reads.indexOf(read) < i),
        Array(refusals).fill(`GET ${busy}`),
      );
      server.faults = [{ kind: 'away' }];
      await copy.start();
      assert.deepEqual(await copy.sql(SUM), expected.sum);
    } finally {
      await server.close();
    }
  });

  thorough('is reported on other hosts while the last node that lacks pages is down', async () => {
    const copy = await restored({ storageNodes: 2, target: { kind: 'base' } });
    const { dir } = copy.storageNodes[1]!;
    const source = loadPageSource(dir)!;
    const lacking = async (): Promise<string | undefined> =>
      restoringReport(
        [await copy.withNode('1', (node) => node.status())],
        [{ id: '2', dir: '' }],
      )?.nodes.join();
    savePageSource(dir, { ...source, place: { ...source.place, url: `${url()}.unmounted` } });
    await Promise.all(['1', '2'].map((id) => copy.startStorage(id)));
    await eventually('only the second node lacks pages', async () => (await lacking()) === '2');
    for (const id of ['2', '1']) await copy.killStorage(id);
    await copy.startStorage('1');
    assert.equal(await lacking(), '2');
    savePageSource(dir, source);
    await copy.startStorage('2');
    await eventually('the end of the fill', async () => (await lacking()) === undefined);
  });

  thorough('forgets a read that failed, and the pin and the key of a node that was removed', async () => {
    const copy = await restored({ storageNodes: 2 });
    const { dir } = copy.storageNodes[1]!;
    await without(packOfBig, async () => {
      await copy.start();
      await assert.rejects(copy.sql(SUM), /still in the backups/);
      await mustRun(['storage', 'remove', '2', '--force', '-D', copy.layout.root]);
      assert.deepEqual([existsSync(path.join(dir, PAGE_SOURCE_FILE)), (await pins()).length], [false, 1]);
    });
    await filled(copy);
    assert.equal((await copy.status()).computes[0]!.problem, null);
  });

  thorough('does without a lost pack when main and all branches have dropped its table', async () => {
    const copy = await restored({});
    const short = new ShortHistory(copy.layout.root);
    await without(packOfBig, async () => {
      await short.said('start');
      await short.said('branch', 'create', 'kept');
      await short.write('drop table big');
      await short.forget();
      const { stderr } = await short.run(['psql', 'postgres', '--branch', 'kept', '-c', SUM]);
      assert.match(stderr, /still in the backups/);
      await short.write('drop table big', '--branch', 'kept');
      await short.forget('--branch', 'kept');
      await filled(copy);
    });
  });

  it('can stop at the newest base backup, whose nodes are copies of the first', async () => {
    const root = scratch.path('base');
    const args = ['restore', url(), '-D', root, '--instant', '--target', 'base', '--json'];
    const { stdout, stderr } = await aurora(args, { env: { AURORA_BACKUP_PASSPHRASE: PASSPHRASE } });
    const made = JSON.parse(stdout) as { lsn: string; instant: boolean };
    const { base } = (await restorable(await openCatalog(url(), PASSPHRASE))).at(-1)!;
    assert.deepEqual([parseLsn(made.lsn), made.instant], [base.lsn, true], stderr);
    const { restoring } = JSON.parse((await aurora(['status', '-D', root, '--json'])).stdout) as Awaited<
      ReturnType<TestCluster['status']>
    >;
    assert.deepEqual([restoring?.nodes, restoring?.base], [['1', '2', '3'], base.id]);
  });
});
