import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { withoutFormerLimits } from '../../src/migrations/slot-limits.js';
import { standbysAtStart, standbysFile, type Standbys } from '../../src/compute/slots/standbys.js';
import { lostSlot, physicalSlot, SlotLoss, type SlotState } from '../../src/engine/control/slots.js';
import { earlierWalFile } from '../../src/engine/copies/earlier-wal.js';
import { lsn } from '../../src/engine/lsn.js';

const MIB = 1024 * 1024;
const MINUTE = 60_000;
const ON = standbysFile('v', { wantsImages: true, standbysFrom: 0 });
const slot = (name: string): SlotState => physicalSlot(name, lsn(MIB));

describe('full-page images for standbys', () => {
  const started = (files = [ON], slots: SlotState[] = [], volumeId = 'v', ofBranch = false): Standbys =>
    standbysAtStart({ volumeId, ofBranch }, files, slots, { segmentSize: MIB, startLsn: 10 * MIB });

  /** Whether images continue after a second checkpoint, for which no client has been served. */
  function goOn({ redo = 20, keep = 0, minutes = 15, slots = [] as SlotState[] }): boolean {
    const standbys = started();
    const report = {
      redo: redo * MIB,
      keepBytes: keep * MIB,
      timeoutMs: 15 * MINUTE,
      served: 0,
      hasImages: true,
    };
    standbys.checkpoint(report, slots, 0);
    const file = standbys.checkpoint(report, slots, minutes * MINUTE);
    const { state } = standbys;
    if (!state.wantsImages) {
      assert.equal(state.standbysFrom, (redo - keep) * MIB);
      assert.deepEqual(started([file!]).state, state);
    }
    return state.wantsImages;
  }

  it('end only when no standby could continue in PostgreSQL either', () => {
    assert.equal(goOn({}), false);
    assert.equal(goOn({ minutes: 14 }), true);
    assert.equal(goOn({ redo: 11 }), true);
    assert.equal(goOn({ keep: 9 }), true);
    assert.equal(goOn({ keep: 8 }), false);
    assert.equal(goOn({ slots: [slot('standby')] }), true);
    assert.equal(goOn({ slots: [lostSlot(slot('standby'), SlotLoss.logRemoved)] }), false);
    assert.equal(goOn({ slots: [slot('aurora_follower_1')] }), false);
  });

  it('begin with a slot of an earlier release, and after a restore', () => {
    assert.equal(started([]).state.wantsImages, false);
    assert.equal(started([], [slot('standby')]).state.wantsImages, true);
    assert.equal(started([], [slot('aurora_follower_1'), slot('former_source')]).state.wantsImages, false);
    assert.equal(started([ON], [], 'restored').state.wantsImages, true);
    assert.equal(started([ON], [], 'branch', true).state.wantsImages, false);
    const earlier = earlierWalFile('branch', [{ volumeId: 'v', end: lsn(MIB) }]);
    assert.equal(started([ON, earlier], [], 'branch', true).state.wantsImages, true);
  });
});

describe('the limits on slots that earlier releases have set', () => {
  const limits = (text: string): string[] =>
    withoutFormerLimits(text).match(/^(max_slot|idle_repl).*/gm) ?? [];

  for (const release of [3, 4])
    it(`are removed from template ${release}, unlike a user's`, () => {
      const text = readFileSync(
        new URL(`../export/templates/${release}-postgresql.conf`, import.meta.url),
        'utf8',
      );
      const own = 'max_slot_wal_keep_size = 10GB';
      assert.deepEqual(limits(text), []);
      assert.deepEqual(limits(text.replace('= 10GB', '= 20GB')), ['max_slot_wal_keep_size = 20GB']);
      assert.deepEqual(limits(`${text}${own}\n`), [own]);
      assert.match(withoutFormerLimits(text), /^max_wal_size = 4GB$/m);
    });
});
