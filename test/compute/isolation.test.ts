/** An isolated primary ends its sessions, or waits where no other compute can have taken over. */
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import type { Beacon } from '../../src/compute/failover/beacon.js';
import { ALONE, IsolationWatch } from '../../src/compute/failover/isolation.js';
import type { RunContext } from '../../src/compute/run/context.js';
import { Pace } from '../../src/base/time/pace.js';
import { knownCompute } from '../helpers/known-compute.js';

const TIMEOUT_MS = 8000;

describe('a primary without storage nodes', () => {
  let watch: IsolationWatch | null = null;
  afterEach(() => watch?.close());

  /** Whether sessions ended within twice the timeout; `silent` and `down` are nodes of three. */
  function gaveUp(
    now: { silent: string[]; down?: string[] },
    { timeoutMs = TIMEOUT_MS, failover = true, stepMs = 500, backAfterMs = Infinity } = {},
  ): boolean {
    let clockMs = 0;
    let reason: string | null = null;
    const isSilent = (id: string): boolean => now.silent.includes(id) && clockMs < backAfterMs;
    const beacon = Object.assign(new EventEmitter(), {
      computes: () => [knownCompute('r1', { failover })],
      reports: () => ['1', '2', '3'].map((nodeId) => ({ nodeId, sinceMs: isSilent(nodeId) ? 1e6 : 100 })),
    });
    const context = {
      config: {
        failover: { aloneMs: timeoutMs },
        quorum: { write: 2, read: 2 },
        storage: [{ id: '1' }, { id: '2' }, { id: '3' }],
      },
      links: {
        pace: new Pace(),
        configuration: null,
        isDown: (id: string) => now.down?.includes(id) ?? false,
      },
    };
    watch = new IsolationWatch(
      context as unknown as RunContext,
      beacon as unknown as Beacon,
      ({ code }) => (reason = code),
      () => clockMs,
    );
    beacon.emit('update');
    while (clockMs < 2 * TIMEOUT_MS && reason === null) {
      clockMs += stepMs;
      watch.check();
    }
    watch.close();
    assert.ok(reason === null || reason === ALONE);
    return reason !== null;
  }

  it('ends its sessions when it reaches no read quorum for long enough', () => {
    assert.equal(gaveUp({ silent: ['1', '2', '3'] }), true);
    assert.equal(gaveUp({ silent: ['2', '3'] }), true);
    assert.equal(gaveUp({ silent: ['3'] }), false);
    assert.equal(gaveUp({ silent: ['1', '2', '3'] }, { backAfterMs: TIMEOUT_MS / 2 }), false);
  });

  it('waits for storage nodes that do not run, since they elect no other writer', () => {
    assert.equal(gaveUp({ silent: ['1', '2', '3'], down: ['1', '2', '3'] }), false);
    assert.equal(gaveUp({ silent: ['1', '2', '3'], down: ['1'] }), true);
  });

  it('waits when no replica may take its place, or the timeout is off', () => {
    assert.equal(gaveUp({ silent: ['1', '2', '3'] }, { failover: false }), false);
    assert.equal(gaveUp({ silent: ['1', '2', '3'] }, { timeoutMs: 0 }), false);
  });

  it('does not mistake its own sleep for a lost network', () => {
    assert.equal(gaveUp({ silent: ['1', '2', '3'] }, { stepMs: 2 * TIMEOUT_MS }), false);
  });
});
