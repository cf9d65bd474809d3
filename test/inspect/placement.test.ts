/** What `aurora inspect placement` concludes from the nodes' statuses, and how it shows moves. */
import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import { spreadOf, type Spread } from '../../src/cluster/status/spread.js';
import { maskOf } from '../../src/engine/placement/group-mask.js';
import { firstPlacement, namedGroups, type Placement } from '../../src/engine/placement/placement.js';
import { balancerReport } from '../../src/inspect/placement/balancer.js';
import { placementText } from '../../src/inspect/placement/print.js';
import type { PlacedNode } from '../../src/inspect/placement/report.js';
import { whyUnsettled } from '../../src/inspect/placement/unsettled.js';
import type { NodeStatus } from '../../src/net/node-status.js';

const IDS = ['1', '2', '3', '4'];
const striping = { stripeBlocks: 16, groups: 8 };
const PLACEMENT = firstPlacement(
  IDS.map((id) => ({ id, zone: '' })),
  3,
  striping,
);

/** A node that holds what PLACEMENT names it for. Node 1 runs the balancer. */
function statusOf(id: string, more: Partial<NodeStatus> = {}, generation = 1): NodeStatus {
  return {
    id,
    state: 'running',
    appliedLsn: 100,
    ingestError: null,
    placementVersion: 1,
    membership: { configuration: { generation } },
    holdings: { striping, held: maskOf(namedGroups(PLACEMENT, id)), filling: '', dropping: '' },
    balancer: { isActive: id === '1', isSettled: id === '1', problems: [], recentGroups: '' },
    ...more,
  } as NodeStatus;
}

function spreadWith(statuses: readonly NodeStatus[], more: Partial<Placement> = {}): Spread {
  const members = IDS.map((id) => ({
    id,
    zone: '',
    voter: id !== '4',
    isHere: true,
    status: statuses.find((status) => status.id === id) ?? null,
  }));
  return spreadOf({ ...PLACEMENT, ...more }, members, '/srv/my cluster');
}

function unsettled(statuses: readonly NodeStatus[], more: Partial<Placement> = {}): string | null {
  const spread = spreadWith(statuses, more);
  return whyUnsettled(spread, balancerReport(statuses, spread.placement.version));
}

const ALL = IDS.map((id) => statusOf(id));

describe('a spread cluster', () => {
  it('has settled only when no copy, move, draining node or plan is left', () => {
    const others = ALL.slice(0, 3);
    assert.equal(unsettled(ALL), null);
    assert.equal(unsettled(others), '6 of 8 groups have fewer than 3 copies');
    assert.equal(unsettled([...others, statusOf('4', { holdings: undefined })]), '2 groups have yet to move');
    assert.equal(
      unsettled(ALL, { draining: ['2'], isPaused: true }),
      'storage node 2 has yet to be emptied, and the balancer is paused',
    );
    assert.equal(unsettled(ALL, { version: 2 }), 'storage node 1 has yet to learn the placement');
    // The balancer has not heard of the newest members.
    assert.match(unsettled([...others, statusOf('4', {}, 2)])!, /^the balancer has yet to decide/);
  });

  it('names the missing nodes, and the other way to get the copies back', () => {
    const hint = (live: number, more: Partial<Placement> = {}): string | null =>
      spreadWith(ALL.slice(0, live), more).summary.hint;
    assert.equal(hint(4), null);
    assert.match(
      hint(3)!,
      /^Bring back storage node 4, or .*: aurora inspect placement -D '\/srv\/my cluster'$/,
    );
    assert.match(hint(3, { isPaused: true })!, /: aurora storage configure --balancer resume -D /);
    assert.match(
      hint(2)!,
      /^Bring back storage nodes 3, 4: .* 2 of the 4 .*: aurora storage replace 3 .* replace 4 -D /,
    );
    assert.match(hint(1)!, /^Bring back storage nodes 2, 3, 4\. .* backup\.$/);
  });
});

describe('the hint for missing copies', () => {
  it('names full disks', () => {
    const statuses = [...ALL.slice(0, 3), statusOf('4', { state: 'disk-full' })];
    assert.match(
      spreadWith(statuses).summary.hint!,
      /^Free some disk space on storage node 4, .*storage add/,
    );
    assert.match(spreadWith(statuses, { isPaused: true }).summary.hint!, /^Free .*--balancer resume/);
  });

  it('asks for more nodes if there are fewer than copies, which --wait does not wait for', () => {
    const statuses = IDS.map((id) => statusOf(id, { holdings: undefined }));
    const everywhere = firstPlacement(
      IDS.map((id) => ({ id, zone: '' })),
      6,
      striping,
    );
    const { problem, hint, groupsLackingCopies } = spreadWith(statuses, everywhere).summary;
    assert.deepEqual([problem, groupsLackingCopies], ['8 of 8 groups have fewer than 6 copies', 8]);
    assert.match(hint!, /^Add 2 storage nodes: aurora storage add/);
    assert.equal(unsettled(statuses, everywhere), null);
  });
});

describe('the text of inspect placement', () => {
  it('shows the rate and remaining time of a move, and what the balancer cannot do', () => {
    const node: PlacedNode = {
      id: '4',
      zone: 'b',
      voter: false,
      state: 'running',
      draining: false,
      heldGroups: 2,
      heldBytes: 2 ** 30,
      namedGroups: 6,
      namedBytes: 3 * 2 ** 30,
      pagesBytes: 2 ** 29,
      freeBytes: 2 ** 36,
      move: {
        state: 'copying',
        bytesLeft: 2 ** 31,
        bytesPerSecond: 2 ** 23,
        secondsLeft: 256,
        waitingFor: null,
        lastError: null,
      },
      problem: null,
    };
    const report = {
      directory: '/srv/c',
      placement: { ...spreadWith(ALL).summary, stripeBlocks: 512, bytes: 2 ** 32 },
      balancer: { node: '1', settled: true, problems: ['no room on node 2'] },
      unsettled: '4 groups have yet to move',
      nodes: [node],
    };
    const text = stripVTControlCharacters(placementText(report, '/srv/c', 80));
    assert.match(text, /^balancer: runs on node 1, .* after 10 min\n {2}no room on node 2$/m);
    assert.match(text, /^4 +b +page node +running +2 -> 6 +1.0 GB +3.0 GB +512 MB +64 GB$/m);
    assert.match(text, /^node 4: copying at 8.0 MB\/s, 2.0 GB left, about 4 min$/m);
    assert.match(text, /\nevery group has its copies; 4 groups have yet to move$/);
  });

  it('says how to spread a cluster that is not spread', () => {
    const report = { directory: '/srv/c', placement: null, balancer: null, unsettled: null, nodes: [] };
    assert.match(
      placementText(report, '/srv/c', 80),
      /^Every storage node holds every page\.\n.*\n {2}aurora storage configure --copies 3 -D \/srv\/c$/,
    );
  });
});
