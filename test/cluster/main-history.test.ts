/** Main's history from the entries of the registry, also where an earlier release has recorded none. */
import assert from 'node:assert/strict';
import { beforeUpgrade } from '../../src/cluster/upgrade/before-upgrade.js';
import type { MainPeriod } from '../../src/engine/main-periods.js';
import { day, earlier as entry, registryOf, type EarlierRecord } from '../helpers/registry.js';

const wasMain = (since: number, until?: number): Partial<EarlierRecord> => ({
  updatedAt: day(since),
  keptAt: until === undefined ? undefined : day(until),
});
/** Main's entry is the last. */
const withMain = (...records: EarlierRecord[]) =>
  registryOf(...records.with(-1, { ...records.at(-1)!, name: 'main' }));
const told = (...records: EarlierRecord[]): string[] =>
  withMain(...records).history.map(({ volumeId, since, reason }) => `${since[9]} ${volumeId} ${reason}`);

describe("main's history", () => {
  const first = entry('a', '', 1, { keptAt: day(2) });
  const init = entry('init', 'b', 3, { isGivenUp: true, isInitVolume: true, postgresMajor: 18 });
  const upgraded = entry('c', 'init', 3, { ...wasMain(4), postgresMajor: 18 });

  it('of a cluster that never changed has one period', () => {
    assert.deepEqual(registryOf().history, [
      { volumeId: 'first', since: day(1), reason: 'creation', postgresMajor: 17 },
    ]);
  });

  it('is reconstructed from kept and given-up states, so an undo does not take an older one', () => {
    const givenUp = entry('b', 'a', 2, { updatedAt: day(2), existsSince: day(4), isGivenUp: true });
    assert.deepEqual(told(first, givenUp, init, upgraded), ['1 a creation', '2 b null', '4 c upgrade']);
    assert.deepEqual(beforeUpgrade(withMain(first, givenUp, init, upgraded)), {
      volumeId: 'b',
      until: day(4),
    });
  });

  it('has no period for a deleted state of another branch', () => {
    const state = entry('x', 'b', 3, { existsSince: day(4), identity: 'y', isGivenUp: true });
    assert.deepEqual(told(first, state, entry('b', 'a', 2, wasMain(2))), ['1 a creation', '2 b null']);
  });

  it('has a gap where an undo has overwritten the times, or a state was deleted', () => {
    assert.deepEqual(told(entry('b', 'a', 2, wasMain(2, 3)), entry('a', '', 1, wasMain(3))), [
      '1 null null',
      '2 b null',
      '3 a null',
    ]);
    assert.deepEqual(told(first, entry('c', 'a', 4, wasMain(4))), [
      '1 a creation',
      '2 null null',
      '4 c null',
    ]);
  });

  it('names no state from before an upgrade across a gap, unless the upgrade began with it', () => {
    // The deleted volume b may have been main in the gap, with commits that a lacks.
    const volumes = [first, init, upgraded];
    assert.deepEqual(told(...volumes), ['1 a creation', '2 null null', '4 c null']);
    assert.equal(beforeUpgrade(withMain(...volumes)), null);
    assert.equal(beforeUpgrade(withMain(first, { ...init, parentId: 'a' }, upgraded))?.volumeId, 'a');
  });

  it('continues a record with the changes that an earlier release has made since', () => {
    const history: MainPeriod[] = [
      { volumeId: 'a', since: day(1), reason: 'creation', postgresMajor: 17 },
      { volumeId: 'b', since: day(2), reason: 'rewind', postgresMajor: 17 },
    ];
    const recorded = ['1 a creation', '2 b rewind'];
    assert.deepEqual(told(first, entry('b', 'a', 2, { ...wasMain(2), history })), recorded);
    const replaced = entry('b', 'a', 2, { ...wasMain(2, 4), history });
    assert.deepEqual(told(first, replaced, init, upgraded), [...recorded, '4 c upgrade']);
    assert.deepEqual(
      told(first, entry('c', 'b', 3, wasMain(3, 5)), entry('b', 'a', 2, { ...wasMain(5), history })),
      [...recorded, '3 c null', '5 b null'],
    );
  });
});
