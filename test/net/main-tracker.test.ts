/** The rule by which computes, gateways and commands follow main. */
import assert from 'node:assert/strict';
import { MainTracker, type MainEvidence } from '../../src/net/main-tracker.js';

describe('a tracker of main', () => {
  const following = (evidence: MainEvidence, isAgreed: boolean, ...named: string[]): MainTracker => {
    const tracker = new MainTracker('old', evidence);
    named.forEach((volumeId, i) => tracker.report(`${i}`, { volumeId, isAgreed, configuration: null }));
    return tracker;
  };

  it('chooses the volume that a quorum names, unless another one has a quorum too', () => {
    assert.equal(following('agreed', true, 'new', 'old', 'new').successor(2)?.volumeId, 'new');
    assert.equal(following('agreed', true, 'stale', 'new', 'new').successor(2)?.volumeId, 'new');
    assert.equal(following('agreed', true, 'new', 'old', 'old').successor(2), null);
    assert.equal(following('agreed', true, 'new', 'newer').successor(1), null);
  });

  it('counts only the voters, if it is given them', () => {
    const tracker = following('agreed', true, 'new', 'old', 'old', 'new', 'new');
    assert.equal(tracker.successor(2, ['0', '1', '2']), null);
    assert.equal(tracker.successor(2, ['0', '1', '3'])?.volumeId, 'new');
  });

  it("counts a node's own configuration only when asked to", () => {
    assert.equal(following('agreed', false, 'new', 'new').successor(2), null);
    assert.equal(following('any', false, 'new', 'new').successor(2)?.volumeId, 'new');
  });

  it('goes by the latest report of each node', () => {
    const tracker = following('any', true, 'new', 'new');
    tracker.report('0', { volumeId: 'old', isAgreed: true, configuration: null });
    assert.equal(tracker.successor(2), null);
  });
});
