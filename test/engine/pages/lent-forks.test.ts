/**
 * Forks that a store reads from its parent: which of them it holds itself, and for how long.
 * share-model.test.ts shows with random histories that readers see no difference.
 */
import assert from 'node:assert/strict';
import path from 'node:path';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { KeySpace } from '../../../src/engine/pages/rows/keys.js';
import { packForks, unpackForks } from '../../../src/engine/pages/rows/packed-forks.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { RelationFork } from '../../../src/engine/pages/types.js';
import { baseRowsInSteps } from '../../../src/engine/pages/upkeep/base.js';
import { PageRebuild } from '../../../src/engine/pages/upkeep/rebuild.js';
import { PageScrub } from '../../../src/engine/pages/upkeep/scrub.js';
import { releasePoint } from '../../../src/engine/pages/upkeep/share.js';
import type { RelFileLocator } from '../../../src/engine/wal/types.js';
import {
  branchOf,
  emptyVolume,
  imagesFor,
  keysIn,
  logOn,
  retain,
  vacuumed,
  type Volume,
} from './branched-volume.js';
import { StoreDirectory } from './recorded-log.js';
import { difference, stateOf } from './volume-state.js';
import { rel } from './written-log.js';

const DATABASES = 40;
const RELATIONS = 60;

describe('forks that a store reads from its parent', function () {
  this.timeout(60_000);
  let directory: StoreDirectory;
  let count = 0;
  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  const inDatabase = (i: number, n = 0): RelFileLocator => ({ ...rel, dbOid: 100 + i, relNumber: 3000 + n });

  async function volume(databases: number, relations: number): Promise<Volume> {
    const made = await emptyVolume(directory, `volume-${count++}`);
    for (let i = 0; i < databases; i++) for (let n = 0; n < relations; n++) made.log.create(inDatabase(i, n));
    made.log.flush();
    return made;
  }

  const branch = (parent: Volume): Promise<Volume> => branchOf(parent, directory, `volume-${count++}`);

  const forksIn = (store: PageStore): number => keysIn(store, KeySpace.fork);

  const sizes = (store: PageStore, ...rels: RelFileLocator[]): (number | null)[] =>
    rels.map((each) => store.relationSize(each, 0, store.appliedLsn));

  /** The relations of one database, and in how many steps they came. */
  function listed(store: PageStore, i: number): { relations: RelationFork[]; steps: number } {
    const { spcOid, dbOid } = inDatabase(i);
    const listing = store.relationsInSteps(store.appliedLsn, spcOid, dbOid);
    for (let steps = 1; ; steps++) {
      const step = listing.next();
      if (step.done) return { relations: unpackForks(step.value), steps };
    }
  }

  it('are not copied, and are listed for the requested database', async () => {
    const parent = await volume(DATABASES, RELATIONS);
    const child = await branch(parent);
    let { store } = child;
    const { log } = child;
    const all = parent.store.manifest(parent.store.appliedLsn).relations;
    assert.equal(all.length, DATABASES * RELATIONS);
    const expected = all.filter(({ dbOid }) => dbOid === inDatabase(7).dbOid);
    // The parent's later changes do not affect the branch.
    parent.log.drop(inDatabase(7, 1), inDatabase(8, 1));
    parent.log.create(inDatabase(7, RELATIONS));
    parent.log.flush();
    assert.equal(forksIn(store), 0);
    const first = listed(store, 7);
    assert.deepEqual(first.relations, expected);
    assert.ok(first.steps < 12, `${first.steps} steps`);
    assert.equal(keysIn(store, KeySpace.relations), 0, 'its parent has a list');
    parent.store.parts.relations.isWhole = false;
    assert.deepEqual(listed(store, 7).relations, expected);
    assert.equal(keysIn(store, KeySpace.relations), 1, 'of that database');
    assert.deepEqual(listed(store, DATABASES).relations, []);
    assert.equal(keysIn(store, KeySpace.listed), 1, 'nothing is kept of one that does not exist');

    // The list is kept up from then on, also of databases that are copied and dropped.
    log.drop(inDatabase(7, 3), inDatabase(9, 3));
    log.insert(inDatabase(7, 5), 2, 1, 'a row');
    log.create(inDatabase(7, RELATIONS + 9));
    log.copyDatabase(inDatabase(7), inDatabase(DATABASES));
    log.dropDatabase(inDatabase(10));
    log.flush();
    const forks = { 7: RELATIONS, 9: RELATIONS - 1, 10: 0, 11: RELATIONS, [DATABASES]: RELATIONS };
    const same = (): void => {
      for (const [i, number] of Object.entries(forks)) {
        const { relations } = listed(store, Number(i));
        const { spcOid, dbOid } = inDatabase(Number(i));
        assert.equal(relations.length, number, `database ${i}`);
        assert.deepEqual(relations, finish(store.parts.forks.listInSteps(store.appliedLsn, spcOid, dbOid)));
      }
    };
    same();
    await directory.close(store);
    store = await directory.store(path.basename(store.dir), {}, parent.store);
    assert.ok(!store.parts.relations.isWhole);
    same();
    // A request for all gets all, and they are kept as in any other store.
    const { relations } = store.manifest(store.appliedLsn);
    assert.deepEqual(
      packForks(relations),
      packForks(finish(store.parts.forks.listInSteps(store.appliedLsn))),
    );
    assert.equal(relations.length, DATABASES * RELATIONS - 1);
    assert.equal(keysIn(store, KeySpace.listed), 0);
    assert.ok(store.parts.relations.isWhole);
    same();
    await directory.close(store);
    await directory.close(parent.store);
  });

  it('do not come back when the branch has dropped them, and its own dropped forks leave nothing', async () => {
    const parent = await volume(1, 4);
    const [lent, own] = [inDatabase(0), inDatabase(0, 3)];
    // The parent still has the row that marks the drop, and has it at the point, too.
    parent.log.drop(own);
    parent.log.flush();
    const { store, log } = await branch(parent);
    log.create(own);
    log.drop(lent, own);
    log.flush();
    const kept = retain(store, 'a branch of the branch');
    vacuumed(store);
    assert.deepEqual([forksIn(store), ...sizes(store, lent, own)], [1, null, null]);
    log.insert(lent, 0, 1, 'another one');
    log.flush();
    vacuumed(store);
    assert.deepEqual([forksIn(store), ...sizes(store, lent)], [2, 1]);
    assert.equal(store.relationSize(lent, 0, kept), null);
    releasePoint(store, 'a branch of the branch');
    vacuumed(store);
    assert.deepEqual([forksIn(store), keysIn(store, KeySpace.held)], [1, 0]);
    log.dropDatabase(lent);
    log.flush();
    vacuumed(store);
    vacuumed(store);
    assert.deepEqual([forksIn(store), keysIn(store, KeySpace.page)], [3, 0]);
    assert.deepEqual(store.manifest(store.appliedLsn).relations, []);
    await directory.close(store);
    await directory.close(parent.store);
  });

  it('are the same for a scrub and for a node that copies them', async () => {
    const parent = await volume(3, 20);
    const { store, log } = await branch(parent);
    log.drop(inDatabase(0, 1), inDatabase(2, 2));
    log.insert(inDatabase(1, 3), 0, 1, 'a row');
    log.flush();
    const at = store.appliedLsn;
    const copy = await directory.store(`volume-${count++}`);
    const rebuild = PageRebuild.begin(
      copy,
      at,
      finish(baseRowsInSteps(store, at)),
      store.controlSnapshot(at)!.state,
    );
    for (const step of rebuild.steps(100)) rebuild.put(step, imagesFor(step, store, at));
    rebuild.finish();
    assert.deepEqual([forksIn(store), forksIn(copy)], [3, 58]);
    vacuumed(store);
    const digest = finish(new PageScrub(copy).rowsInSteps(at));
    assert.ok(digest.rows >= 58);
    assert.deepEqual(finish(new PageScrub(store).rowsInSteps(at)), digest);
    // A drop from now on counts on both, until the horizon has passed it.
    log.drop(inDatabase(0, 5));
    log.flush();
    new Ingester(copy, { secret: null }).ingestBatch(log.records);
    const later = store.appliedLsn;
    for (const see of [() => undefined, () => vacuumed(store), () => vacuumed(copy)]) see();
    assert.deepEqual(
      finish(new PageScrub(store).rowsInSteps(later)),
      finish(new PageScrub(copy).rowsInSteps(later)),
    );
    assert.equal(difference(stateOf(copy, later), stateOf(store, later)), null);
    for (const each of [copy, store, parent.store]) await directory.close(each);
  });

  it('are those of the parent of the parent, too', async () => {
    const first = await volume(2, 5);
    const second = await branch(first);
    second.log.drop(inDatabase(0, 1));
    second.log.insert(inDatabase(0, 2), 4, 1, 'a row');
    second.log.flush();
    const third = await branch(second);
    second.log.drop(inDatabase(0, 2));
    first.log.drop(inDatabase(0, 2), inDatabase(0, 3));
    for (const { log, store } of [first, second]) {
      log.flush();
      vacuumed(store);
    }
    const asked = [1, 2, 3].map((n) => inDatabase(0, n));
    assert.deepEqual(sizes(third.store, ...asked), [null, 5, 0]);
    assert.equal(listed(third.store, 0).relations.length, 4);
    assert.equal(forksIn(third.store), 0);
    const log = logOn(third.store);
    log.create(asked[0]!);
    log.drop(asked[2]!);
    log.flush();
    vacuumed(third.store);
    assert.deepEqual(sizes(third.store, ...asked), [0, 5, null]);
    for (const { store } of [third, second, first]) await directory.close(store);
  });
});
