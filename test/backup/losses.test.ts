/**
 * Objects vanish from the backup destination, or are damaged there: the commands report it, and the storage
 * nodes repair it.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { BaseReader } from '../../src/archive/base/base-reader.js';
import { manifestName, readManifest } from '../../src/archive/base/page-index.js';
import { openCatalog, restorable } from '../../src/archive/catalog.js';
import { checkBackups } from '../../src/cluster/backup/check.js';
import { configureBackup, startBase } from '../../src/cluster/backup/configure.js';
import {
  restoreCluster,
  type RestoredCluster,
  type RestoreOptions,
} from '../../src/cluster/create/from-backup/restore.js';
import type { BackupReport } from '../../src/cluster/status/backup.js';
import type { DbError } from '../../src/base/errors.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { finish } from '../../src/engine/pages/rows/scan.js';
import { contentsInSteps } from '../../src/engine/pages/upkeep/base-contents.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { writeOldBase } from './old-base.js';
import { useDirectory } from '../helpers/fixture.js';

const passphrase = 'correct horse';

describe('when the backup destination loses objects,', function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  const directory = useDirectory();
  let root: string;
  let place: string;

  before(async () => {
    place = directory.path('mount');
    await fs.mkdir(path.join(place, 'lost+found'), { recursive: true });
    await fs.writeFile(path.join(place, 'read me'), '');
    cluster = await TestCluster.start({ storageNodes: 1 });
    ({ root } = cluster.layout);
    await cluster.sql('create table item (id int)');
    await configureBackup(root, { to: `file://${place}`, schedule: null, encrypt: true, passphrase });
    await baseSince(0);
  });
  after(() => cluster?.destroy());

  const backup = async (): Promise<BackupReport> => (await cluster.status()).backup!;
  const files = async (pattern: RegExp): Promise<string[]> =>
    (await fs.readdir(place, { recursive: true }))
      .filter((name) => pattern.test(name))
      .sort()
      .map((name) => path.join(place, name));

  /** Ends the segment with a row, so that nothing waits for the next piece of WAL. */
  async function writeSegment(): Promise<number> {
    await cluster.sql('insert into item values (1)');
    return parseLsn(String((await cluster.sql('select pg_switch_wal() as at'))[0]!['at']));
  }

  const archived = (at: number): Promise<unknown> =>
    eventually('the log is archived', async () => parseLsn((await backup()).archivedLsn ?? '0/0') >= at);

  function baseSince(ms: number): Promise<string> {
    return eventually('a new base', async () => {
      const { base, making, problem, archivedLsn } = await backup();
      if (making && archivedLsn && parseLsn(archivedLsn) < parseLsn(making.lsn))
        await archived(await writeSegment());
      return problem === null && !making && base && Date.parse(base.startedAt) >= ms && base.id;
    });
  }

  async function restore(options: Partial<RestoreOptions> = {}): Promise<RestoredCluster> {
    await using copy = await TestCluster.place();
    const catalog = await openCatalog(`file://${place}`, passphrase);
    return await restoreCluster({
      root: copy.layout.root,
      port: 5432,
      storageNodes: 1,
      catalog,
      target: { kind: 'latest' },
      ...options,
    });
  }

  async function flipBit(file: string): Promise<void> {
    const bytes = await fs.readFile(file);
    bytes[bytes.length >> 1]! ^= 16;
    await fs.writeFile(file, bytes);
  }

  it('a restore uses the base backup before a damaged one, and fails on damaged WAL', async () => {
    const first = await baseSince(0);
    await archived(await writeSegment());
    const second = await baseSince((await startBase(root)).baseAfterMs);
    await writeSegment();
    const end = await writeSegment();
    await archived(end);
    const [pack] = await files(new RegExp(`packs/${second}/`));
    await flipBit(pack!);
    const made = await restore();
    assert.deepEqual([made.base, made.broken.map(({ id }) => id)], [first, [second]]);
    assert.ok(parseLsn(made.lsn) >= end);
    await assert.rejects(restore({ base: second }), { code: 'BACKUP_DAMAGED' });
    await flipBit(pack!);

    const segment = (await files(/wals\/.*\.zst/)).at(-1)!;
    await flipBit(segment);
    let hinted = '';
    await assert.rejects(restore(), ({ code, hint }: DbError) => {
      hinted = /--target-lsn (\S+)\./.exec(hint!)![1]!;
      return code === 'BACKUP_LOG_GONE';
    });
    assert.equal((await restore({ target: { kind: 'lsn', lsn: parseLsn(hinted) } })).base, second);
    await flipBit(segment);
  });

  it('check fails after old objects are removed, and the next base backup is complete', async () => {
    assert.equal((await checkBackups(root)).backup?.problem, null);
    const [pack] = await files(/packs\/.*\.zst/);
    for (const file of [pack!, ...(await files(/(wals|tail)\/.*\.zst/))]) await fs.rm(file);
    const since = Date.now();
    const { status, stdout } = await aurora(['backup', 'check', '-D', root]);
    assert.equal(status, 1);
    assert.match(
      stdout,
      /no base backup is complete; base backup \S+ cannot be restored: there is no packs\//,
    );
    const id = await baseSince(since);
    await fs.rm((await files(/volume\.json/))[0]!);
    await assert.rejects(configureBackup(root, { passphrase: 'wrong' }), /another passphrase/);
    const whole = await restorable(await openCatalog(`file://${place}`, passphrase));
    assert.deepEqual(
      whole.map(({ base }) => base.id),
      [id],
    );
    // An upload that met the missing volume.json is reported until the node has tried again.
    await archived(await writeSegment());
    await eventually('the status has no problem', async () => (await backup()).problem === null);
    assert.equal((await checkBackups(root)).backup?.problem, null);
  });

  it('a base backup that lacks blocks fails verify, a restore uses the one before, and it is replaced', async () => {
    const sound = await baseSince(0);
    await cluster.sql('insert into item select generate_series(1, 1000)');
    const end = await writeSegment();
    await archived(end);
    const { store } = await openCatalog(`file://${place}`, passphrase);
    const newest = await readManifest(store, await baseSince((await startBase(root)).baseAfterMs));
    const reader = await BaseReader.open(store, newest);
    const rows = await reader.rows();
    const [{ file }] = (await cluster.sql("select pg_relation_filenode('item') as file")) as [
      { file: number },
    ];
    const parts = finish(contentsInSteps(rows)).parts.map((part) =>
      part.kind === 'pages' && part.rel.relNumber === file ? { ...part, count: 1 } : part,
    );
    const short = await writeOldBase(store, {
      ...newest,
      request: () => newest.request,
      rows: async () => rows,
      parts: async () => parts,
      images: (step) => reader.pages(step),
      archived: async () => undefined,
    });
    if (short.id !== newest.id) await store.delete(manifestName(newest.id));

    const { status, stderr } = await aurora(['backup', 'verify', '-D', root]);
    assert.equal(status, 1);
    assert.match(stderr, new RegExp(`incomplete: relation \\S+/${file} fork 0 has 5 blocks`));
    const made = await restore();
    assert.deepEqual([made.base, made.broken.map(({ id }) => id)], [sound, [short.id]]);
    assert.ok(parseLsn(made.lsn) >= end);
    await assert.rejects(restore({ base: short.id }), { code: 'BACKUP_DAMAGED' });
    const since = Date.now();
    await checkBackups(root);
    await baseSince(since);
    await mustRun(['backup', 'verify', '-D', root]);
  });

  it('nothing is written to an unmounted directory, and the archive has no gap afterwards', async () => {
    await fs.rename(place, `${place}-away`);
    await fs.mkdir(place);
    const end = await writeSegment();
    assert.match(await eventually('status tells', async () => (await backup()).problem), /mounted/);
    await assert.rejects(configureBackup(root, { passphrase }), /not mounted/);
    assert.deepEqual(await fs.readdir(place), []);
    await fs.rename(`${place}-away`, place);
    assert.equal((await configureBackup(root, { passphrase })).settings.schedule, null);
    await archived(end);
    assert.ok((await restorable(await openCatalog(`file://${place}`, passphrase))).at(-1)!.end >= end);
  });
});
