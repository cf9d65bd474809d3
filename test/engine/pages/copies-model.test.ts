/**
 * Deferred copies of databases compared with copies that are written at once, on random histories. Templates and copies
 * are changed, copied and dropped in any order, between passes of garbage collection, points and restarts.
 */
import assert from 'node:assert/strict';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { KeySpace } from '../../../src/engine/pages/rows/keys.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import { releasePoint, retainPoint } from '../../../src/engine/pages/upkeep/share.js';
import { random } from '../../chaos/random.js';
import { IS_LONG, optionsOf, seedsOf } from './oracle.js';
import { QUESTIONS, RandomHistory, RELATIONS } from './random-history.js';
import { StoreDirectory } from './recorded-log.js';
import { difference, pagesOf } from './volume-state.js';
import { importNothing, rel, WrittenLog } from './written-log.js';

const ROUNDS = IS_LONG ? 150 : 70;
/** Few, so that a new database often has the OID of a dropped one. */
const OIDS = [rel.dbOid, 71, 72, 73, 74, 75];
const ASKED = {
  slru: [],
  forks: OIDS.flatMap((dbOid) => QUESTIONS.forks.map((fork) => ({ ...fork, dbOid }))),
};
const placeOf = (dbOid: number): { spcOid: number; dbOid: number } => ({ spcOid: rel.spcOid, dbOid });
const keysIn = ({ parts }: PageStore, space: number): number =>
  parts.db.keys(Buffer.from([space]), Buffer.from([space + 1]), 1e9).length;

describe('deferred copies of databases, compared with copies that are written at once,', function () {
  const seeds = seedsOf('0-3', '0-24');
  this.timeout(60_000 * seeds.length);
  let directory: StoreDirectory;
  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  /** Returns the number of pages that garbage collection has written for copies. */
  async function run(seed: number): Promise<number> {
    const chance = random(seed);
    const pick = (n: number): number => Math.floor(chance() * n);
    const anyOf = <T>(all: readonly T[]): T | undefined => all[pick(all.length)];
    const whole = await directory.store(`whole-${seed}`);
    let store = await directory.store(`store-${seed}`, optionsOf(seed));
    for (const one of [whole, store]) importNothing(one);
    whole.parts.copies.depthMax = 0;
    if (seed % 2 === 1) store.parts.copies.depthMax = 2;
    const log = new WrittenLog(new Ingester(whole, { secret: null }));
    const databases = new Map([[rel.dbOid, new RandomHistory(log, chance, RELATIONS, seed % 4 === 3)]]);
    let ingester = new Ingester(store, { secret: null });
    let collector = new GarbageCollector(store, 1 + pick(30));
    let [ingested, written] = [0, 0];

    const ingest = (): void => {
      if (ingested === log.records.length) return;
      log.flush();
      ingester.ingestBatch(log.records.slice(ingested));
      ingested = log.records.length;
    };
    const drop = (dbOid: number): void => {
      log.dropDatabase(placeOf(dbOid));
      databases.delete(dbOid);
    };
    const copy = (source: number): void => {
      const dbOid = anyOf(OIDS.filter((oid) => !databases.has(oid)));
      if (dbOid === undefined) return drop(source);
      log.copyDatabase(placeOf(source), placeOf(dbOid));
      const relations = RELATIONS.map((relation) => ({ ...relation, dbOid }));
      databases.set(dbOid, databases.get(source)!.branch(log, relations));
    };
    /** Takes some steps of a pass, so that ingest and reads come between them. */
    const collect = (horizon: Lsn | null, steps: number): void => {
      const before = collector.counters.pagesCopied;
      if (horizon !== null) collector.begin(horizon);
      for (let i = 0; i < steps && !collector.slice(() => true); i++);
      assert.equal(collector.counters.failures, 0);
      written += collector.counters.pagesCopied - before;
    };
    const compare = (at: Lsn, when: string): void =>
      assert.equal(
        difference(pagesOf(whole, at, ASKED), pagesOf(store, at, ASKED)),
        null,
        `SEED=${seed}, ${when}, at ${formatLsn(at)}, horizon ${formatLsn(store.horizon)}`,
      );

    databases.get(rel.dbOid)!.grow(60);
    ingest();
    for (let round = 0; round < ROUNDS; round++) {
      const dbOid = anyOf([...databases.keys()])!;
      const points = store.parts.points.all;
      const dice = pick(100);
      if (dice < 30) databases.get(dbOid)!.grow(1 + pick(40));
      else if (dice < 50) copy(dbOid);
      else if (dice < 60 && databases.size > 1) drop(dbOid);
      else if (dice < 68) {
        const at = anyOf(log.batchEnds.filter((end) => !store.isPast(end)))!;
        retainPoint(store, `point-${round}`, at, whole.controlSnapshot(at)!.state, false);
      } else if (dice < 73 && points.length > 0) releasePoint(store, anyOf(points)!.name, false);
      else if (dice < 88) {
        const from = Math.max(store.horizon, log.batchEnds[0]!);
        const horizon = lsn(from + Math.floor((store.appliedLsn - from) * Math.min(1, 1.5 * chance())));
        collect(horizon, chance() < 0.5 ? pick(30) : Infinity);
      } else if (dice < 97) collect(null, pick(30));
      else {
        await directory.close(store);
        store = await directory.store(`store-${seed}`, optionsOf(seed));
        ingester = new Ingester(store, { secret: null });
        collector = new GarbageCollector(store, 1 + pick(30));
      }
      ingest();
      const kept = log.records.map(({ endLsn }) => endLsn).filter((at) => !store.isPast(at));
      const point = anyOf(store.parts.points.all)?.lsn;
      compare(anyOf([anyOf(kept), point, store.appliedLsn]) ?? store.appliedLsn, `round ${round}`);
    }

    const settle = (): void => {
      for (let passes = 0; passes === 0 || collector.isDue; passes++) {
        assert.ok(passes < 20, `SEED=${seed}: garbage collection does not come to rest`);
        collect(store.appliedLsn, Infinity);
      }
    };
    settle();
    for (const { name, lsn: at } of store.parts.points.all) {
      compare(at, 'with all history gone');
      releasePoint(store, name, false);
    }
    settle();
    compare(store.appliedLsn, 'without points');
    assert.deepEqual(store.parts.copies.between(INVALID_LSN, store.appliedLsn), [], `SEED=${seed}`);
    for (const dbOid of databases.keys().toArray()) drop(dbOid);
    ingest();
    settle();
    const left = [KeySpace.page, KeySpace.held, KeySpace.copies].map((space) => keysIn(store, space));
    assert.deepEqual(left, [0, 0, 0], `SEED=${seed}: rows of pages, held objects and copies`);
    for (const one of [whole, store]) await directory.close(one);
    return written;
  }

  it('cut a long chain at the template, so that its further copies cost no page', async () => {
    const store = await directory.store('chain');
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    log.create(rel);
    log.insert(rel, 0, 1, 'of the first template');
    for (let dbOid = rel.dbOid; dbOid < rel.dbOid + 4; dbOid++)
      log.copyDatabase(placeOf(dbOid), placeOf(dbOid + 1));
    for (const dbOid of [71, 72, 73]) log.copyDatabase(placeOf(rel.dbOid + 4), placeOf(dbOid));
    log.flush();
    assert.equal(keysIn(store, KeySpace.page), 2);
    assert.ok(
      store.getPage({ ...rel, dbOid: 73, fork: 0, blkno: 0 }, store.appliedLsn).includes('first template'),
    );
  });

  it(`return the same pages, and leave nothing behind (${seeds.length} histories)`, async () => {
    let written = 0;
    for (const seed of seeds) written += await run(seed);
    assert.ok(written > 0, 'no copy outlived the history');
  });
});
