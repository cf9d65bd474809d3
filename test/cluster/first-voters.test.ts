/** The nodes that vote first in a branch at a moment that some of them have no history of. */
import assert from 'node:assert/strict';
import { firstVoters } from '../../src/cluster/branches/create/first-voters.js';
import { lsn } from '../../src/engine/lsn.js';
import { votersOf } from '../../src/engine/quorum/index.js';

/** A letter for each node, in capitals if it votes: it has the history (h), has only its pages (p), is new (n), is being rebuilt (r), or is down (d). */
function choice(letters: string): string | null {
  const nodes = letters.split('').map((letter, i) => ({ id: String(i + 1), letter }));
  const members = nodes.map(({ id, letter }) => ({
    id,
    host: 'h',
    port: 1,
    zone: '',
    voter: /[A-Z]/.test(letter),
  }));
  const statuses = nodes
    .filter(({ letter }) => !/d/i.test(letter))
    .map(({ id, letter }) => ({
      id,
      appliedLsn: lsn(/r/i.test(letter) ? 0 : 300),
      gcLsn: lsn(/n/i.test(letter) ? 200 : 0),
      vacuum: { history: { lsn: lsn(/[np]/i.test(letter) ? 200 : 0), since: 0, bytes: 0 } },
    }));
  const first = firstVoters({ generation: 1, members, writeQuorum: 2, readQuorum: 2 }, statuses, lsn(100));
  if (!first) return null;
  const { configuration, copying } = first;
  return `${configuration.writeQuorum} of ${votersOf(configuration).join('')}, then ${copying.join('')}`;
}

describe('the first voters of a branch', () => {
  it("are the cluster's if a write quorum of them has the history", () => {
    for (const nodes of ['HHH', 'HHNh', 'HHD']) assert.equal(choice(nodes), null, nodes);
  });

  it('are otherwise nodes that have it, voters first', () => {
    assert.equal(choice('hhhHNN'), '2 of 124, then 56');
    assert.equal(choice('hhhNNDn'), '2 of 123, then 457');
    assert.equal(choice('HNN'), '1 of 1, then 23');
    assert.equal(choice('PPH'), '1 of 3, then 12');
    assert.equal(choice('hNNR'), '1 of 1, then 23');
  });

  it('never stand in for a quorum that is away', () => {
    for (const nodes of ['hhHDD', 'hhNRD', 'NNN']) assert.equal(choice(nodes), null, nodes);
  });
});
