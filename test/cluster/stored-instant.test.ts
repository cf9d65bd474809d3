/** A cluster that an earlier release stopped during an instant restore opens, as do its backups: stored/instant/make.sh. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { openCatalog } from '../../src/archive/catalog.js';
import { PINS } from '../../src/archive/format/names.js';
import { pinnedBases } from '../../src/archive/pins.js';
import { freePort } from '../../src/cluster/ports.js';
import { PAGE_SOURCE_FILE } from '../../src/storage/fetch/source-file.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { unpackCluster } from '../helpers/stored-cluster.js';
import { tempDirectory } from '../helpers/fixture.js';

const ITEMS = ['psql', 'postgres', '-XAtc', `select string_agg(v, ' ' order by id) from item`];

describe('a cluster that ed8e0d01 has stopped during an instant restore', function () {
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
  const expected = (name: string): string => readFileSync(path.join(root, 'expected', name), 'utf8').trim();

  before(async () => {
    ({ dir, remove } = await tempDirectory());
    root = await unpackCluster('instant/ed8e0d01', dir);
    url = `file://${root}/backups`;
  });
  after(async () => {
    for (const each of readdirSync(dir))
      await aurora(['stop', '-m', 'immediate', '-D', path.join(dir, each)]);
    await remove();
  });

  it('has backups that are pinned, and restore a time', async () => {
    const { store } = await openCatalog(url, null);
    assert.equal((await pinnedBases(store, new Date(expected('own.time')))).size, 1);
    const copy = path.join(dir, 'restored');
    const options = [`--port=${await freePort()}`, '--storage-nodes=1'];
    await run(copy, 'restore', url, '-D', copy, ...options, '--target-time', expected('first.time'));
    await run(copy, 'start');
    assert.equal(await run(copy, ...ITEMS), 'first');
  });

  it('ends its fill, and keeps its rows, its history and its history window', async () => {
    const { store } = await openCatalog(url, null);
    const pins = await store.names(PINS);
    await run(root, 'restore', url, '--resume');
    await run(root, 'start', '-p', String(await freePort()));
    assert.equal(await run(root, ...ITEMS), 'first replayed own last');
    assert.equal(await run(root, ...ITEMS, '--as-of', expected('own.time')), 'first replayed own');
    assert.match(await run(root, 'storage', 'configure'), /kept for 10 min/);
    const source = path.join(root, 'storage', '1', PAGE_SOURCE_FILE);
    await eventually('the end of the fill', async () => !existsSync(source));
    assert.equal(await run(root, 'psql', 'postgres', '-XAtc', 'select sum(n) from big'), '32004000');
    // This is a copy, so the original's pin must outlast its fill.
    assert.deepEqual(await store.names(PINS), pins);
  });
});
