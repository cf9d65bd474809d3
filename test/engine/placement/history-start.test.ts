/** Where the history of a volume begins when its nodes have copied groups at different times. */
import assert from 'node:assert/strict';
import { maskOf } from '../../../src/engine/placement/group-mask.js';
import {
  copiedAfter,
  historyStart,
  type HistoryHolder,
} from '../../../src/engine/placement/history-start.js';

const striping = { stripeBlocks: 16, groups: 3 };

/** `since`: for each group, the LSN as of which the node copied it; null if it does not hold it. */
function node(id: string, gcLsn: number, since: readonly (number | null)[]): HistoryHolder {
  const held = since.flatMap((at, group) => (at === null ? [] : group));
  const holdings = { striping, held: maskOf(held), filling: '', dropping: '' };
  return {
    id,
    appliedLsn: 1000,
    gcLsn,
    holdings,
    copiedGroups: copiedAfter(gcLsn, held, (group) => since[group]!),
  };
}

describe('the history of a volume', () => {
  const nodes = [node('1', 10, [0, 0, null]), node('2', 10, [0, null, 0]), node('3', 200, [null, 200, 300])];

  it('begins where every group has a holder that has it', () => {
    assert.equal(historyStart(nodes), 10);
    assert.equal(historyStart(nodes, ['3']), 10);
    assert.equal(historyStart(nodes, ['1']), 200);
    assert.equal(historyStart(nodes, ['2']), 300);
    assert.equal(historyStart(nodes, ['1', '2']), Infinity);
  });

  it('does not depend on groups that no node holds, or on copies before the horizon', () => {
    assert.equal(historyStart(nodes.slice(0, 1)), 10);
    assert.equal(historyStart([node('3', 400, [200, 200, 300])]), 400);
  });

  it('is that of the oldest node if all hold every page', () => {
    const whole = [0, 70, 50].map((gcLsn, i) => ({ id: String(i + 1), appliedLsn: 1000, gcLsn }));
    assert.equal(historyStart(whole), 0);
    assert.equal(historyStart(whole, ['1']), 50);
  });
});
