/** Changes of main are recorded, keep the backups, and are finished after a kill; earlier times come from the right volume. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { openCatalog, restorable } from '../../src/archive/catalog.js';
import { stretchName, stretchOf, TAIL } from '../../src/archive/format/names.js';
import { applyRetention } from '../../src/archive/retention.js';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { freePort } from '../../src/cluster/ports.js';
import type { ShownPeriod } from '../../src/cluster/restore/in-place.js';
import { aurora } from '../commands/cli.js';
import { PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { MembersRig } from '../helpers/members-rig.js';
import { printOnFailure } from '../helpers/fixture.js';

const ROWS = ['psql', 'postgres', '-XAtc', `select string_agg(v, ' ' order by id) from item`];
const DAY_MS = 86_400_000;

describe("e2e: main's history", function () {
  this.timeout(PATIENCE_MS * 5);
  let cluster: TestCluster;
  let rig: MembersRig;
  let dir: string;
  let url: string;
  let beforeMistake: string;
  /** For each row, a time at which it was main's newest. */
  const times: Record<string, string> = {};

  const write = async (v: string): Promise<void> => {
    await cluster.sql(`insert into item (v) values ('${v}')`);
    times[v] = String((await cluster.sql('select now()::text as at'))[0]!['at']);
  };
  const rows = async (...args: string[]): Promise<string> => (await rig.aurora(...ROWS, ...args)).trim();
  const history = async (): Promise<ShownPeriod[]> =>
    JSON.parse(await rig.aurora('restore', '--json')).history;
  const assertSettings = async (): Promise<void> => {
    assert.equal((await cluster.status()).backup?.url, url);
    assert.equal(JSON.parse(await rig.aurora('storage', 'configure', '--json')).historyWindowMs, DAY_MS);
  };
  const restored = async (from: string, ...target: string[]): Promise<string> => {
    const port = String(await freePort());
    const copy = path.join(dir, port);
    await rig.aurora('restore', from, '-D', copy, '-p', port, '--storage-nodes', '1', ...target);
    try {
      await rig.aurora('start', '-D', copy);
      return (await aurora(ROWS, { env: { AURORA_HOME: copy } })).stdout.trim();
    } finally {
      await aurora(['stop', '-D', copy, '-m', 'immediate']);
    }
  };

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1 });
    rig = await MembersRig.of(cluster);
    dir = path.dirname(cluster.layout.root);
    await fs.mkdir(path.join(dir, 'backups'));
    url = `file://${dir}/backups`;
    await rig.aurora('backup', 'configure', '--to', url);
    await rig.aurora('storage', 'configure', '--history-window', '1d');
    await cluster.sql('create table item (id serial, v text)');
    await write('first');
    beforeMistake = String((await cluster.sql('select pg_current_wal_flush_lsn() as at'))[0]!['at']);
    await write('mistake');
  });
  after(() => cluster?.destroy());
  printOnFailure(() => cluster.logs(20));

  it('has no trace of a restore that was killed before the exchange, after any other command', async () => {
    await rig.killedAt(/is a branch now/, 'restore', '--to', beforeMistake);
    assert.deepEqual(JSON.parse(await rig.aurora('branch', 'list', '--json')).branches, []);
    assert.deepEqual([(await history()).length, await rows()], [1, 'first mistake']);
  });

  it('has a restore that was killed after the exchange, which a start finishes', async () => {
    await rig.killedAt(/is kept as branch/, 'restore', '--to', beforeMistake);
    await rig.aurora('stop', '-m', 'immediate');
    assert.match(await rig.aurora('start'), /completing an interrupted change of main/);
    await assertSettings();
    await rig.aurora('backup', 'start', '--wait');
    await write('restored');
    assert.equal(await rows(), 'first restored');
  });

  it('has an undo that was killed after the exchange, which any other command finishes', async () => {
    const [first, second] = await history();
    await rig.killedAt(/is kept as branch/, 'restore', '--to', first!.branch!);
    assert.equal(await rows(), 'first mistake');
    await assertSettings();
    await write('undone');
    const periods = await history();
    assert.deepEqual(
      periods.map(({ volumeId, reason, until }) => [volumeId, reason, until]),
      [
        [first!.volumeId, 'creation', periods[1]!.since],
        [second!.volumeId, 'restore', periods[2]!.since],
        [first!.volumeId, 'undo-restore', null],
      ],
    );
  });

  it('leads each time to the volume that was main then', async () => {
    assert.equal(await rows('--as-of', times['mistake']!), 'first mistake');
    assert.equal(await rows('--as-of', times['restored']!), 'first restored');
    await rig.refuses(/--branch before-/, 'compute', 'start', 'then', '--as-of', times['restored']!);
    assert.equal(await restored(url, '--target-time', times['restored']!), 'first restored');
    assert.match(await rig.aurora('restore', url), /undo-restore[^]*backups of volume .*, PostgreSQL \d+/);
  });

  it('keeps the backups of a state that is given up as they were', async () => {
    await rig.aurora('restore', '--to', (await history())[1]!.branch!);
    const [first] = await history();
    await rig.aurora('branch', 'delete', first!.branch!);
    assert.ok(readRegistry(cluster.layout.root).stored.some((one) => !one.branch));
    await rig.refuses(/has been given up/, 'compute', 'start', 'then', '--as-of', times['undone']!);
    assert.equal(await rows('--as-of', times['undone']!), 'first mistake undone');
    await rig.aurora('backup', 'start', '--wait');
    assert.equal(await restored(`${url}/${first!.volumeId}`), 'first mistake undone');
  });

  it("chooses among main's volumes although a branch has backups in the destination", async () => {
    await rig.aurora('branch', 'create', 'dev');
    await rig.aurora('backup', 'configure', '--to', url, '--branch', 'dev');
    await rig.aurora('backup', 'start', '--wait', '--branch', 'dev');
    const [first, second] = await history();
    const { volume } = await openCatalog(
      url,
      null,
      {},
      { kind: 'time', micros: BigInt(Date.parse(times['undone']!)) * 1000n },
    );
    assert.deepEqual(
      [volume.volumeId, (await openCatalog(url, null)).volume.volumeId],
      [first!.volumeId, second!.volumeId],
    );
    const tooEarly = ['-D', path.join(dir, 'early'), '--target-time', '2001-01-01 10:00'];
    await rig.refuses(/belong to earlier volumes/, 'restore', `${url}/${second!.volumeId}`, ...tooEarly);
    await rig.refuses(/is not an OpenAurora cluster/, 'restore', '-D', path.join(dir, 'none'));
  });

  it("notices when a former main's backups lose their last WAL", async () => {
    const former = `${url}/${(await history())[0]!.volumeId}`;
    const restore = ['restore', url, '--storage-nodes', '1', '--target-time', times['undone']!, '-D'];
    assert.equal(JSON.parse(await rig.aurora(...restore, path.join(dir, 'whole'), '--json')).reached, true);
    assert.match(await rig.aurora('backup', 'verify', '--all'), /of earlier volume/);
    assert.deepEqual(JSON.parse(await rig.aurora('backup', 'list', '--json')).earlier, [former]);
    await rig.aurora('backup', 'check');

    const { store, volume } = await openCatalog(former, null);
    const { base } = (await restorable({ store, volume })).at(-1)!;
    // The base backup keeps its own WAL, so that only the record of the end shows the loss.
    for (const name of await store.names(TAIL)) {
      const piece = stretchOf(name)!;
      if (piece.end <= base.lsn) continue;
      const shorter = name.replace(stretchName(piece), stretchName({ ...piece, end: base.lsn }));
      if (piece.begin < base.lsn)
        await store.write(shorter, (await store.read(name)).subarray(0, base.lsn - piece.begin));
      await store.delete(name);
    }
    await rig.refuses(/WAL is missing/, 'backup', 'verify', former, '--all');
    await rig.refuses(/earlier main.*WAL is missing/, 'backup', 'verify', '--all');
    await rig.refuses(/WAL is missing/, ...restore, path.join(dir, 'short'));
    const checked = await aurora(['backup', 'check', '-D', cluster.layout.root]);
    assert.equal(checked.status, 1);
    assert.match(checked.stdout, /earlier main.*WAL is missing/);
  });

  it("lets a former main's backups expire with the retention", async () => {
    const former = await openCatalog(`${url}/${(await history())[0]!.volumeId}`, null);
    const main = await openCatalog(url, null);
    const left = async (days: number): Promise<boolean[]> => {
      const now = new Date(Date.now() + days * DAY_MS);
      await applyRetention(main.store, main.volume, { retentionMs: 30 * DAY_MS, now });
      return [(await restorable(former)).length > 0, (await restorable(main)).length > 0];
    };
    assert.deepEqual(await left(29), [true, true]);
    assert.deepEqual(await left(31), [false, true]);
    await rig.aurora('backup', 'check');
    assert.doesNotMatch(await rig.aurora('backup', 'verify', '--all'), /earlier/);
  });
});
