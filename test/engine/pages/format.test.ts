/**
 * Stores of other releases: one that knew no delta runs, and a branch of one that copied all forks (frozen
 * fixtures of their rows) answer as those written now; one of a later format is refused.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { FORMAT_KEY, KeySpace, Kind, versionKind } from '../../../src/engine/pages/rows/keys.js';
import { Rocks } from '../../../src/engine/pages/rows/rocks.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { PageStoreOptions } from '../../../src/engine/pages/types.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import { branchOf, emptyVolume, keysIn, logOn, retain, vacuumed } from './branched-volume.js';
import {
  changed,
  kept,
  writeBranchHistory,
  writeFormatHistory,
  writeParentHistory,
} from './format-history.js';
import { StoreDirectory } from './recorded-log.js';
import { difference, stateOf, type Questions } from './volume-state.js';
import { controlAt, importNothing, rel, START, WrittenLog } from './written-log.js';

const QUESTIONS: Questions = {
  forks: [rel, { ...rel, relNumber: rel.relNumber + 1 }].flatMap((r) => [
    { ...r, fork: 0, blocks: 3 },
    { ...r, fork: 2, blocks: 1 },
  ]),
  slru: [{ slru: 'xact', pageno: 62 }],
};

describe('the page store, with other formats,', () => {
  let directory: StoreDirectory;
  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  type Frozen = readonly [string, string][];

  function frozen(file: string): unknown {
    return JSON.parse(readFileSync(path.join(import.meta.dirname, 'fixtures', file), 'utf8'));
  }

  const thawed = (rows: Frozen): [Buffer, Buffer][] =>
    rows.map(([key, value]) => [Buffer.from(key, 'hex'), Buffer.from(value, 'base64')]);

  async function write(name: string, rows: [Buffer, Buffer][]): Promise<void> {
    const sizes = { blockCacheBytes: 1 << 20, memtableBytes: 4 << 20 };
    const db = await Rocks.open(path.join(directory.root, name), sizes);
    const batch = db.batch();
    for (const [key, value] of rows) batch.put(key, value);
    batch.write(true);
    await db.close();
  }

  function kindsIn(store: PageStore): Set<number> {
    const keys = store.parts.db.keys(Buffer.from([KeySpace.page]), Buffer.from([KeySpace.fork]), 1e9);
    return new Set(keys.map(versionKind));
  }

  it('reads format 1, which had no delta runs, and continues in the present one', async () => {
    const rows = thawed(frozen('pages-format-1.json') as Frozen);
    const format = rows.find(([key]) => key.equals(FORMAT_KEY));
    assert.equal(format?.[1].toString(), 'aurora pages 1');
    await write('old', rows);
    const old = await directory.store('old', { coalesce: { kind: 'lazy' } });
    assert.equal(old.parts.db.get(FORMAT_KEY)?.toString(), 'aurora pages 7');
    assert.ok(!kindsIn(old).has(Kind.run));

    const now = await directory.store('now', { coalesce: { kind: 'lazy' } });
    importNothing(now);
    const log = new WrittenLog(new Ingester(now, { secret: null }));
    const ends = writeFormatHistory(log);
    assert.ok(kindsIn(now).has(Kind.run));
    assert.equal(old.appliedLsn, now.appliedLsn);
    // Control states are kept at the ends of batches only: not all
    // LSNs have one of their own, but these stores have the same.
    for (const at of ends)
      assert.equal(difference(stateOf(now, at, QUESTIONS), stateOf(old, at, QUESTIONS)), null);

    for (const offset of [11, 12]) log.insert(rel, 0, offset, `new ${offset}`);
    log.flush();
    new Ingester(old, { secret: null }).ingestBatch(log.records);
    assert.ok(kindsIn(old).has(Kind.run));
    const vacuum = new GarbageCollector(old);
    vacuum.begin(ends.at(-3)!);
    while (!vacuum.slice(() => true));
    for (const at of [ends.at(-3)!, ends.at(-1)!, now.appliedLsn])
      assert.equal(difference(stateOf(now, at, QUESTIONS), stateOf(old, at, QUESTIONS)), null);
    await directory.close(old);
    await directory.close(now);
  });

  it('continues a branch of format 3, which has a copy of all forks, as it is', async () => {
    const { parent, branch } = frozen('branch-format-3.json') as { parent: Frozen; branch: Frozen };
    await write('old-parent', thawed(parent));
    await write('old-branch', thawed(branch));
    const lazy: PageStoreOptions = { coalesce: { kind: 'lazy' } };
    const oldParent = await directory.store('old-parent', lazy);
    const old = await directory.store('old-branch', lazy, oldParent);
    assert.equal(old.parts.db.get(FORMAT_KEY)?.toString(), 'aurora pages 7');
    const whole = await emptyVolume(directory, 'now-parent', lazy);
    writeParentHistory(whole.log);
    const now = await branchOf(whole, directory, 'now-branch', lazy);
    writeBranchHistory(now.log);
    const same = (): void => {
      const at = now.store.appliedLsn;
      assert.equal(old.appliedLsn, at);
      const [expected, actual] = [now.store, old].map((store) => stateOf(store, at, QUESTIONS));
      assert.equal(difference(expected!, actual!), null);
    };
    same();
    for (const { log } of [whole, { log: logOn(oldParent) }]) {
      log.drop(kept, changed);
      log.flush();
    }
    for (const store of [oldParent, whole.store]) vacuumed(store);
    now.log.drop(changed);
    now.log.insert(kept, 1, 2, 'a row');
    now.log.flush();
    new Ingester(old, { secret: null }).ingestBatch(now.log.records);
    for (const store of [old, now.store]) vacuumed(store);
    same();
    // Nothing is left of the dropped forks: the parent's forks do not concern it.
    assert.equal(keysIn(old, KeySpace.fork), 3, 'a relation with its map, and another one');
    retain(old, 'a branch of the branch');
    assert.equal(old.parts.db.get(FORMAT_KEY)?.toString(), 'aurora pages 7');
    for (const store of [old, oldParent, now.store, whole.store]) await directory.close(store);
  });

  it('refuses a volume of another major version of PostgreSQL, and its branch', async () => {
    const store = await directory.store('major-20');
    const control = { ...controlAt(START), postgresMajor: 20 };
    store.beginImport(START).finish(control, control.lastRecordLsn);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    writeParentHistory(log);
    const branch = await branchOf({ store, log }, directory, 'major-20-branch', {});
    for (const each of [branch.store, store]) await directory.close(each);
    for (const name of ['major-20', 'major-20-branch'])
      await assert.rejects(directory.store(name), {
        code: 'VOLUME_OTHER_POSTGRES',
        message: new RegExp(`${name} belongs to PostgreSQL 20, but .* runs PostgreSQL 17, 18 or 19$`),
      });
  });

  it('refuses a later format, with its name and a hint', async () => {
    await write('later', [[FORMAT_KEY, Buffer.from('aurora pages 8')]]);
    await assert.rejects(directory.store('later'), (err: Error & { code?: string; hint?: string }) => {
      assert.equal(err.code, 'PAGE_FORMAT');
      assert.match(err.message, /aurora pages 8/);
      assert.match(err.hint ?? '', /aurora pages 7/);
      return true;
    });
  });
});
