// The real Acceptor and WriterCore under a seeded simulation of drops, delays, duplicates, reorderings,
// partitions, crashes that lose unsynced writes, wiped and damaged disks, zones that burn down, competing
// writers, clocks that run apart, and members that are added, promoted and removed by a tool that crashes;
// some volumes are idle, as branches are, and have a writer only while a change of members needs one. Proves,
// per seed: no acknowledged byte is lost while fewer than Vw disks are; two epochs never commit different
// bytes at one LSN; a fenced writer gets no acknowledgement; after healing a change of membership comes to
// its end, all members converge and commits continue, over three zones also without any one of them.
// Some volumes are demoted and promoted: only that changes their mode, and no writer of the other kind commits.
// SIM_SEEDS=n sets how many seeds, SEED=n replays one; npm run sim runs any number.
import assert from 'node:assert/strict';
import { Acceptor } from '../../src/engine/quorum/acceptor.js';
import type { EpochHistory } from '../../src/engine/quorum/types.js';
import { optionsOf, simulate } from './run.js';
import { run } from './seeds.js';
import { THOROUGH } from '../helpers/thorough.js';

describe('quorum simulation', () => {
  const only = process.env['SEED'];
  const count = only ? 1 : Number(process.env['SIM_SEEDS'] ?? (THOROUGH ? 1000 : 100));

  it(`holds its invariants over ${count} seeds`, function () {
    this.timeout(Math.max(60_000, count * 1000));
    const { committed, threadAppends, epochs, changes, modeChanges, refusals } = run(
      Number(only ?? 1),
      count,
    );
    if (only) return;
    // A simulation in which nothing happens proves nothing.
    assert.ok(committed >= count * 30 && epochs >= count * 2, `${committed} bytes in ${epochs} epochs`);
    assert.ok(threadAppends >= count * 5, `${threadAppends} appends by log threads`);
    assert.ok(count < 100 || changes >= count / 2, `${changes} changes of membership`);
    assert.ok(
      count < 100 || Math.min(modeChanges, refusals) >= count / 5,
      `${modeChanges} changes of mode, ${refusals} refusals`,
    );
  });

  describe('finds a planted bug:', function () {
    this.timeout(120_000);
    const { startEpoch, promise } = Object.getOwnPropertyDescriptors(Acceptor.prototype);
    const withoutModes = (history: EpochHistory): EpochHistory =>
      history.map(({ epoch, startLsn }) => ({ epoch, startLsn }));
    const search = (): void => {
      for (let seed = 1; seed <= 100; seed++) simulate({ ...optionsOf(seed), modes: true });
    };
    afterEach(() => Object.defineProperties(Acceptor.prototype, { startEpoch, promise }));

    it('a node admits any kind of writer', () => {
      Acceptor.prototype.startEpoch = function (message) {
        const isChange = message.history.at(-1)!.begins !== undefined;
        return startEpoch.value!.call(this, isChange ? message : { ...message, kind: 'stand-in' });
      };
      assert.throws(search, /although nobody has changed it/);
    });

    it('a peer relays a history without its modes', () => {
      Acceptor.prototype.startEpoch = function (message) {
        const history = message.handshake === 0 ? withoutModes(message.history) : message.history;
        return startEpoch.value!.call(this, { ...message, history });
      };
      assert.throws(search, /wrong mode|although nobody has changed it/);
    });

    it('a promise reports a history without its modes', () => {
      Acceptor.prototype.promise = function (request) {
        const step = promise.value!.call(this, request);
        return { ...step, answer: { ...step.answer, history: withoutModes(step.answer.history) } };
      };
      assert.throws(search, /wrong mode|although nobody has changed it/);
    });
  });
});
