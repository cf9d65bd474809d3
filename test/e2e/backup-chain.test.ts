/** One cluster's backups through a new destination, a change of main, a stop, a copy and a move. */
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { openCatalog } from '../../src/archive/catalog.js';
import { writeVolumeFacts } from '../../src/archive/format/volume.js';
import { configureBackup } from '../../src/cluster/backup/configure.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { freePort } from '../../src/cluster/ports.js';
import { ASK_TIMEOUT_MS, withNodes } from '../../src/cluster/connections/node-clients.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { thorough } from '../helpers/thorough.js';

const PASSPHRASE = 'a long passphrase';
const ROWS = `select string_agg(v, ' ' order by id) from item`;
const FAST_CLOCK = `delete process.env.NODE_OPTIONS;
const Real = Date, now = () => Real.now() + 600_000;
globalThis.Date = class extends Real { constructor(...a) { a.length ? super(...a) : super(now()); } static now = now; };`;

describe('e2e: the chain of backups', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let root: string;
  let url: string;
  let restoredAt: string;
  const others: string[] = [];

  const beside = (name: string): string => path.join(cluster.root, name);
  /** Returns all that the command has printed. */
  const run = async (home: string, args: string[], status = 0, more = {}): Promise<string> => {
    const env = { AURORA_HOME: home, AURORA_BACKUP_PASSPHRASE: PASSPHRASE, ...more };
    const result = await aurora(args, { env });
    assert.equal(result.status, status, `aurora ${args.join(' ')}: ${result.stdout}${result.stderr}`);
    return (result.stdout + result.stderr).trim();
  };
  const value = async (text: string): Promise<string> =>
    String(Object.values((await cluster.sql(text))[0]!)[0]);
  const insert = (v: string): Promise<unknown> => cluster.sql(`insert into item (v) values ('${v}')`);
  const start = async (home: string): Promise<void> => {
    others.push(home);
    await run(home, ['start', '-p', String(await freePort())]);
  };

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, initdbArgs: ['--wal-segsize=1'] });
    ({ root } = cluster.layout);
    for (const name of ['first', 'backups']) mkdirSync(beside(name));
    url = `file://${beside('backups')}`;
    await cluster.sql('create table item (id serial, v text)');
    await insert('first');
  });
  after(async () => {
    for (const home of others) await aurora(['stop', '-m', 'immediate', '-D', home]);
    await cluster?.destroy();
  });

  it('keeps its encryption and its schedule in a new destination, also after a pause', async () => {
    const first = { to: `file://${beside('first')}`, schedule: null, encrypt: true, passphrase: PASSPHRASE };
    const { key } = (await configureBackup(root, first)).settings;
    assert.equal((await configureBackup(root, { retentionMs: 7_200_000 })).settings.key, key);
    const { settings } = await configureBackup(root, { to: url });
    assert.deepEqual([settings.key, settings.schedule, settings.retentionMs], [key, null, 7_200_000]);
    await assert.rejects(openCatalog(url, null), { code: 'BACKUP_KEY' });
    await run(root, ['backup', 'configure', '--off']);
    mkdirSync(beside('third'));
    await assert.rejects(configureBackup(root, { to: `file://${beside('third')}` }), { code: 'BACKUP_KEY' });
    await configureBackup(root, { to: url, passphrase: PASSPHRASE });
    await run(root, ['backup', 'start', '--wait']);
  });

  it("has every commit after a change of main and a clean stop, from the parent's base backup", async () => {
    await cluster.sql('create table filler as select g, md5(g::text) from generate_series(1, 40000) g');
    await run(root, ['branch', 'create', 'next']);
    await insert('mistake');
    // The new main cannot write pages.
    const { volumeId } = readRegistry(root).get('next');
    const packs = path.join(beside('backups'), volumeId, 'packs');
    mkdirSync(path.dirname(packs));
    writeFileSync(packs, '');
    writeFileSync(beside('fast.cjs'), FAST_CLOCK);
    const fast = { NODE_OPTIONS: `--require ${beside('fast.cjs')}` };
    assert.doesNotMatch(await run(root, ['restore', '--to', 'next'], 0, fast), /warning/);
    await insert('restored');
    restoredAt = await value('select now()::text');
    const { since } = readRegistry(root).history.at(-1)!;
    assert.ok(Date.parse(since) < Date.parse(restoredAt), since);
    await insert('last');
    assert.doesNotMatch(await run(root, ['stop']), /warning/);
    rmSync(packs);

    const restored = beside('restored');
    await run(root, ['restore', url, '-D', restored, '--storage-nodes', '1']);
    await start(restored);
    assert.equal(await run(restored, ['psql', 'postgres', '-XAtc', ROWS]), 'first restored last');
    await eventually('garbage collection knows where the history begins', () =>
      withNodes(restored, 'test', async (nodes) => {
        const [answer] = await nodes.ask((node) => node.status(ASK_TIMEOUT_MS));
        return answer!.value!.vacuum.history;
      }),
    );
    assert.doesNotMatch(readFileSync(path.join(restored, 'log', 'storage-1.log'), 'utf8'), /"level":"error"/);
  });

  it('leads a time to the main that has commits by then, although its history says otherwise', async () => {
    const { volume, store } = await openCatalog(url, PASSPHRASE);
    const since = new Date(Date.now() + 600_000).toISOString();
    const [first, second] = volume.mainHistory!;
    for (const { volumeId } of [first!, second!]) {
      const facts = (await openCatalog(`${url}/${volumeId}`, PASSPHRASE)).volume;
      await writeVolumeFacts(store.destination, { ...facts, mainHistory: [first!, { ...second!, since }] });
    }
    const at = async (ms: number): Promise<unknown[]> => {
      const catalog = await openCatalog(url, PASSPHRASE, {}, { kind: 'time', micros: BigInt(ms) * 1000n });
      return [catalog.volume.volumeId, catalog.clockWarning !== undefined];
    };
    assert.deepEqual(await at(Date.parse(restoredAt) + 1), [second!.volumeId, true]);
    assert.deepEqual(await at(Date.parse(second!.since) - 1), [first!.volumeId, false]);
  });

  thorough("gets nothing from a copy, also in the original's place and after a change of main", async () => {
    const volumes = readdirSync(beside('backups'));
    const { volume } = await openCatalog(url, PASSPHRASE);
    const [copy, original] = [beside('copy'), beside('original')];
    cpSync(root, copy, { recursive: true, verbatimSymlinks: true });
    await start(copy);
    assert.match(await run(copy, ['backup', 'configure', '--to', url], 1), /belong to the cluster in/);
    await run(copy, ['stop', '-m', 'immediate']);

    renameSync(root, original);
    cpSync(original, root, { recursive: true, verbatimSymlinks: true });
    await start(root);
    // It may as well have been moved, and the backups have nothing but its own commits.
    assert.match(await run(root, ['backup', 'list']), /restores from[^]*warning: .* another copy/);
    assert.match(await run(root, ['backup', 'verify']), /are intact[^]*warning: .* another copy/);
    const kept = readRegistry(root).all[0]!.name;
    assert.match(await run(root, ['restore', '--to', kept]), /warning: .* belong to another copy/);
    await run(root, ['stop']);
    rmSync(root, { recursive: true });
    renameSync(original, root);
    assert.deepEqual(readdirSync(beside('backups')), volumes);
    assert.deepEqual((await openCatalog(url, PASSPHRASE)).volume, volume);
  });

  thorough('continues after a move, and a stop says when it cannot be completed', async () => {
    const moved = beside('moved');
    renameSync(root, moved);
    await start(moved);
    // The settings of a service, which a copy of it has too.
    const settings = { to: url, passphrase: PASSPHRASE, isRepeated: true };
    await assert.rejects(new ClusterManager(moved).backups.configure(settings), {
      code: 'BACKUP_OTHER_OWNER',
    });
    assert.match(
      await run(moved, ['backup', 'configure', '--to', url]),
      /encrypted[^]*taken the backups over/,
    );
    await run(moved, ['backup', 'start', '--wait']);
    renameSync(beside('backups'), beside('away'));
    await run(moved, ['psql', 'postgres', '-c', `insert into item (v) values ('unarchived')`]);
    assert.match(await run(moved, ['stop']), /warning: the backups lack the commits from .* not mounted/);
    renameSync(moved, root);
  });

  thorough(
    'is left alone by an idle original, which has not noticed that a copy has taken it over',
    async () => {
      const [destination, heir] = [beside('contested'), beside('heir')];
      const to = `file://${destination}`;
      mkdirSync(destination);
      await start(root);
      await run(root, ['backup', 'configure', '--to', to]);
      await cluster.manager.backups.startAndWait();
      await run(root, ['branch', 'create', 'other', '--no-compute']);
      await run(root, ['stop']);
      cpSync(root, heir, { recursive: true, verbatimSymlinks: true });
      await run(root, ['storage', 'start', '1']);
      await start(heir);
      await run(heir, ['backup', 'configure', '--to', to, '--take-over']);
      await run(heir, ['stop']);
      const { volume } = await openCatalog(to, PASSPHRASE);

      assert.match(await run(root, ['backup', 'check'], 1), /belong to/);
      await assert.rejects(cluster.manager.backups.archive(), { code: 'BACKUP_OTHER_OWNER' });
      assert.match(await run(root, ['restore', '--to', 'other']), /warning: .* belong to/);
      await run(root, ['stop']);
      assert.deepEqual(readdirSync(destination), [volume.volumeId]);
      assert.deepEqual((await openCatalog(to, PASSPHRASE)).volume, volume);
    },
  );
});
