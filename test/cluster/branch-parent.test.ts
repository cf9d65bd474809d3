// A branch's parent is the one that the user named at its creation, whatever volumes both have had since.
import assert from 'node:assert/strict';
import { formerStates } from '../../src/cluster/branches/create/former.js';
import { ownEntries } from '../../src/cluster/branches/registry/hosts.js';
import { labelOf, type BranchRegistry } from '../../src/cluster/branches/registry/registry.js';
import { shownBranch } from '../../src/cluster/branches/registry/shown.js';
import { parseMoment } from '../../src/engine/moment.js';
import { day, earlier, registryOf } from '../helpers/registry.js';

const named = (registry: BranchRegistry, name: string) =>
  name === 'main' ? registry.main : registry.get(name);
const parents = (registry: BranchRegistry, ...names: string[]): (string | undefined)[] =>
  names.map((name) => registry.withId(named(registry, name).parentBranchId)?.name);

describe("a branch's former states", () => {
  const registry = registryOf(
    earlier('first', '', 1, { lsn: '0/0', keptAt: day(3) }),
    earlier('second', 'first', 3, { lsn: '0/50', keptAt: day(5) }),
    earlier('main', 'first', 5, { lsn: '0/70' }),
    earlier('dev_old', 'main', 6, { lsn: '0/80', lineId: 'dev_old' }),
    earlier('dev', 'dev_old', 8, { lsn: '0/90', lineId: 'dev_old' }),
  );
  const at = (name: string, moment: string): string[] =>
    formerStates(registry, named(registry, name), parseMoment(moment, new Date())).map((one) => one.name);

  it('for a time are the branches that were put aside after it', () => {
    assert.deepEqual(at('main', '2026-01-02'), ['first', 'second']);
    assert.deepEqual(at('main', '2026-01-04'), ['second']);
    assert.deepEqual(at('main', '2026-01-06'), []);
    assert.deepEqual([at('dev', '2026-01-07'), at('dev', '2026-01-09')], [['dev_old'], []]);
  });

  it('for an LSN are the branches whose WAL it continues', () => {
    assert.deepEqual([at('main', '0/60'), at('main', '0/78')], [['first'], []]);
    assert.deepEqual([at('dev', '0/88'), at('dev', '0/78')], [['dev_old'], []]);
  });
});

describe('a branch that gets another volume', () => {
  let registry: BranchRegistry;
  const create = (name: string, parent: string): void => {
    const origin = { parentId: named(registry, parent).volumeId, lsn: '0/1', committedAt: null };
    registry.add({ ...origin, volumeId: name, createdAt: day(2), state: 'ready' }, { name });
  };
  /** The next volume is a copy of `source`, and the previous state is kept as `aside`. */
  const restore = (name: string, source: string, aside: string): void => {
    create(`after-${aside}`, source);
    const isOwnHistory = name === source && name !== 'main';
    registry.replace(named(registry, name).id, `after-${aside}`, { aside, reason: 'restore', isOwnHistory });
  };
  beforeEach(() => {
    registry = registryOf();
    create('staging', 'main');
    create('child', 'staging');
  });

  it('keeps its label, its children and its time of creation', () => {
    for (const name of ['main', 'staging']) {
      const before = shownBranch(registry, named(registry, name));
      restore(name, 'main', `${name}-1`);
      restore(name, name, `${name}-2`);
      const { label, existsSince, volumeId } = shownBranch(registry, named(registry, name));
      assert.deepEqual([label, existsSince, volumeId], [before.label, before.createdAt, `after-${name}-2`]);
      assert.equal(registry.get(`${name}-1`).volumeId, before.volumeId);
      assert.notEqual(labelOf(registry.get(`${name}-1`)), label);
    }
    assert.deepEqual(parents(registry, 'staging', 'child', 'staging-2'), ['main', 'staging', 'main']);
  });

  it('remains the parent when its previous state is deleted, whose volume lives as long as a child needs it', () => {
    restore('staging', 'main', 'before');
    registry.release('staging');
    assert.deepEqual(parents(registry, 'child'), ['staging']);
    assert.equal(registry.isNeedless(registry.entry('staging')!), false);
    registry.remove('child');
    assert.equal(registry.isNeedless(registry.entry('staging')!), true);
  });

  it('takes over the children of the branch whose volume that was', () => {
    registry.replace('main', 'staging', { aside: 'before', reason: 'restore' });
    assert.deepEqual([registry.find('staging'), ...parents(registry, 'child')], [undefined, 'main']);
  });

  it('returns the children of a masked branch to its state, when main gets another volume again', () => {
    create('plain', 'main');
    registry.changeVolume('staging', { hasMask: true });
    registry.replace('main', 'staging', { aside: 'unmasked', reason: 'restore' });
    assert.deepEqual(parents(registry, 'child', 'plain'), ['main', 'main']);
    registry.replace('main', 'first', { aside: 'masked', reason: 'undo-restore' });
    assert.deepEqual(parents(registry, 'child', 'plain'), ['masked', 'main']);
  });

  it('has a history that does not grow with resets', () => {
    for (const aside of ['1', '2', '3', '4']) {
      restore('child', 'staging', aside);
      registry.remove(registry.get(aside).volumeId);
    }
    assert.deepEqual(
      registry.get('child').history.map(({ volumeId }) => volumeId),
      ['child', 'after-3', 'after-4'],
    );
  });

  it('is another branch, if a host has replaced it while it could not tell the others', () => {
    const announced = registry.stored;
    restore('staging', 'main', 'before');
    const [{ branch }, ...others] = ownEntries(registry.stored, announced) as [(typeof announced)[0]];
    assert.deepEqual([branch!.name, others], ['staging_after-be', []]);
    assert.notEqual(branch!.id, registry.get('staging').id);
  });
});

describe("a branch's parent in the records of earlier releases", () => {
  it('is main, also when a restore has given that another volume', () => {
    const registry = registryOf(
      earlier('main', 'before', 4),
      earlier('before', '', 1, { keptAt: day(4) }),
      earlier('dev', 'before', 3),
      earlier('look', 'before', 5),
    );
    assert.deepEqual(parents(registry, 'dev', 'look', 'main'), ['main', 'before', 'before']);
    assert.deepEqual(parents(registryOf(earlier('new', 'first', 5)), 'new'), ['main']);
  });

  it('stays the same when the branch is rewound repeatedly', () => {
    const line = { lineId: 'one' };
    const registry = registryOf(
      earlier('staging', 'first', 1),
      earlier('one', 'staging', 2, line),
      earlier('two', 'one', 3, line),
      earlier('dev', 'two', 4, line),
      earlier('of-two', 'two', 4),
    );
    assert.deepEqual(parents(registry, 'dev', 'of-two'), ['staging', 'two']);
  });

  it('is the branch that it was made from, also after resets of that and of its kept state', () => {
    const formerly = [
      { identity: 'a', until: day(3) },
      { identity: 'b', until: day(5) },
    ];
    const kept = earlier('older', 'first', 1, { identity: 'c', formerly });
    const children = [2, 4, 6].map((made) => earlier(`child${made}`, 'older', made));
    const now = [
      earlier('masked', 'first', 3, { identity: 'a' }),
      earlier('former', 'first', 5, { identity: 'b' }),
    ];
    const registry = registryOf(kept, ...now, ...children);
    assert.deepEqual(parents(registry, 'child2', 'child4', 'child6'), ['masked', 'former', 'older']);
    assert.deepEqual(parents(registryOf(kept, ...children), 'child2'), [undefined]);
  });

  it('is none when it was deleted', () => {
    const others = [earlier('main', 'before', 3), earlier('dev', 'before', 2)];
    assert.deepEqual(parents(registryOf(earlier('before', '', 1, { isGivenUp: true }), ...others), 'dev'), [
      undefined,
    ]);
    assert.deepEqual(parents(registryOf(...others), 'dev'), [undefined]);
  });
});
