/** The result of a run with AURORA_POOL_CHECK. */
import assert from 'node:assert/strict';
import { assertPoolChecked, PoolCheck } from '../../../src/engine/pages/pool/check.js';
import { useDirectory } from '../../helpers/fixture.js';

describe('the checked mode of the pool', () => {
  const temp = useDirectory('for each test');

  it('passes only with hits and without differences', () => {
    const file = temp.path('check');
    const [one, other] = [new PoolCheck(file), new PoolCheck(file)];
    one.count('droppedWrites', 1);
    assert.throws(() => assertPoolChecked(file), /no compute had a hit/);
    one.count('hits', 3);
    other.count('hits', 4);
    assert.deepEqual(assertPoolChecked(file), {
      hits: 7,
      droppedWrites: 1,
      adoptedBlocks: 0,
      borrowedBlocks: 0,
    });
    other.differs('a wrong block');
    assert.throws(() => assertPoolChecked(file), /a wrong block/);
  });
});
