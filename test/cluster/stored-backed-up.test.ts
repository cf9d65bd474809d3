/** Clusters of 0.12.12, 0.13.0 and 0.14.0 open in this release, as do their backups: stored/backed-up/make.sh. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { idsAmong, readManifest, readPacks } from '../../src/archive/base/page-index.js';
import { openCatalog } from '../../src/archive/catalog.js';
import { BASES, VOLUME_OBJECT } from '../../src/archive/format/names.js';
import { applyRetention } from '../../src/archive/retention.js';
import { freePort } from '../../src/cluster/ports.js';
import { openSqlite } from '../../src/base/sqlite.js';
import { aurora } from '../commands/cli.js';
import { PATIENCE_MS } from '../helpers/cluster.js';
import { unpackCluster } from '../helpers/stored-cluster.js';
import { tempDirectory } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const DAY_MS = 86_400_000;
const ITEMS = ['psql', 'postgres', '-XAtc', `select string_agg(v, ' ' order by id) from item`];

/** `unlogged`: the rows that its unlogged table has kept. Releases before 0.14.0 emptied those at every stop. */
const STORED = [
  { name: '4017c42c', storedFormat: 7, unlogged: '0' },
  { name: 'd6599608', storedFormat: 7, unlogged: '0' },
  { name: '2430d8e2', storedFormat: 11, unlogged: '1' },
];

for (const { name, storedFormat, unlogged } of STORED)
  describe(`a cluster with backups and a WAL directory that was made by ${name}`, function () {
    this.timeout(PATIENCE_MS * 3);
    let dir: string;
    let remove: () => Promise<void>;
    let root: string;
    let url: string;

    const run = async (home: string, ...args: string[]): Promise<string> => {
      const { status, stdout, stderr } = await aurora(args, { env: { AURORA_HOME: home } });
      assert.equal(status, 0, `aurora ${args.join(' ')}: ${stdout}${stderr}`);
      return stdout.trim();
    };
    const expected = (file: string): string => readFileSync(path.join(root, 'expected', file), 'utf8').trim();
    const restored = async (...target: string[]): Promise<string> => {
      const port = String(await freePort());
      const copy = path.join(dir, port);
      await run(copy, 'restore', url, '-D', copy, '-p', port, '--storage-nodes', '1', ...target);
      await run(copy, 'start');
      const items = await run(copy, ...ITEMS);
      await run(copy, 'stop', '-m', 'immediate');
      return items;
    };

    before(async () => {
      ({ dir, remove } = await tempDirectory());
      root = await unpackCluster(`backed-up/${name}`, dir);
      url = `file://${root}/backups`;
      // As the manual says for a cluster that was moved with its WAL directories.
      const [link, wal] = [path.join(root, 'storage/1/wal'), path.join(root, 'wal/1')];
      for (const file of [link, path.join(wal, 'owner.json')]) rmSync(file);
      symlinkSync(wal, link);
    });
    after(async () => {
      for (const each of readdirSync(dir))
        await aurora(['stop', '-m', 'immediate', '-D', path.join(dir, each)]);
      await remove();
    });

    it('has backups that are intact, and restore a time', async () => {
      await run(root, 'backup', 'verify', '--all', url);
      assert.equal(await restored('--target-time', expected('archived.time')), 'first archived');
    });

    it('keeps its format until it is started, and is refused with a later one', async () => {
      const db = openSqlite(path.join(root, 'cluster.db'));
      try {
        const format = db.prepare('select format from volume').pluck();
        await aurora(['status', '-D', root]);
        assert.equal(format.get(), storedFormat);
        db.exec('update volume set format = 13');
        assert.match(
          (await aurora(['start', '-D', root])).stderr,
          /has format 13, this release reads up to 12/,
        );
        db.exec(`update volume set format = ${storedFormat}`);
      } finally {
        db.close();
      }
    });

    it('has its rows, its history, and its branch with its password', async () => {
      await run(root, 'start', '-p', String(await freePort()));
      assert.equal(await run(root, ...ITEMS), 'first archived last');
      assert.equal(await run(root, ...ITEMS, '--as-of', expected('archived.time')), 'first archived');
      assert.equal(await run(root, ...ITEMS, '--branch', 'dev'), 'first archived dev');
      const [login] = /\/\/stored:[^@]+@/.exec(expected('dev.url'))!;
      assert.ok((await run(root, 'branch', 'get', 'dev')).includes(login));
      assert.equal(await run(root, 'psql', 'postgres', '-XAtc', 'select count(*) from scratch'), unlogged);
    });

    (name === STORED.at(-1)!.name ? it : thorough)('continues its backups with their settings', async () => {
      await run(root, 'backup', 'configure', '--to', url, '--take-over');
      assert.match(await run(root, 'backup', 'show'), /base every +4(\.0)? GB of WAL/);
      await run(root, 'psql', 'postgres', '-c', `insert into item values (1000, 'continued')`);
      await run(root, 'stop');
      assert.equal(await restored(), 'first archived last continued');
    });

    if (name === STORED.at(-1)!.name)
      thorough(
        'takes a base backup that reuses packs with gzip, and keeps those when the earlier one expires',
        async () => {
          // The take-over has raised the format. Without one, the node must do so.
          const { store, volume } = await openCatalog(url, null);
          await store.objects.put(VOLUME_OBJECT, Buffer.from(JSON.stringify({ ...volume, format: 1 })));
          await run(root, 'start');
          await run(root, 'backup', 'start', '--wait');
          await run(root, 'stop');
          assert.equal((await openCatalog(url, null)).volume.format, 2, 'earlier releases refuse them now');
          const before = idsAmong(await store.names(BASES));
          const now = new Date(Date.now() + 2 * DAY_MS);
          assert.equal(
            (await applyRetention(store, volume, { retentionMs: DAY_MS, now })).bases,
            before.length - 1,
          );
          const newest = await readManifest(store, before.at(-1)!);
          const files = (await readPacks(store, newest)).map((pack) => store.has(pack.name));
          const suffixes = (await Promise.all(files)).map((file) => path.extname(file!.name));
          assert.deepEqual(new Set(suffixes), new Set(['.gz', '.zst']));
          await run(root, 'backup', 'verify', '--all', url);
          assert.equal(await restored('--instant'), 'first archived last continued');
        },
      );
  });
