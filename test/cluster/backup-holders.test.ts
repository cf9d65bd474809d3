/** The volumes whose backups have an earlier moment of a branch. */
import assert from 'node:assert/strict';
import { holdersOf } from '../../src/cluster/point-in-time/backup-source.js';
import { formatLsn } from '../../src/engine/lsn.js';
import { parseMoment } from '../../src/engine/moment.js';
import { earlier, registryOf } from '../helpers/registry.js';

const at = (time: string): string => `2026-02-01T${time}:00.000Z`;

const volume = (name: string, parentId: string, lsn: string, committed: string, created: string) =>
  earlier(name, parentId, 1, { lsn, committedAt: at(committed), createdAt: at(created) });

const VOLUMES = [
  volume('main', '', '0/0', '08:00', '08:00'),
  volume('dev', 'main', '0/200', '10:00', '11:00'),
  volume('child', 'dev', '0/300', '12:00', '13:00'),
  { ...volume('reset', 'main', '0/400', '14:00', '15:00'), existsSince: at('12:00') },
  { ...volume('init', 'main', '0/200', '10:00', '11:00'), isInitVolume: true, isGivenUp: true },
  volume('masked', 'init', '0/280', '11:01', '11:02'),
];

const holders = (name: string, moment: string): string[] =>
  holdersOf(registryOf(...VOLUMES), name, parseMoment(moment, new Date())).map(
    ({ volumeId, moment: there }) =>
      there.kind === 'lsn' ? `${volumeId}@${formatLsn(there.lsn)}` : volumeId,
  );

describe('the holders of a moment', () => {
  it('are the volume that wrote an LSN, and both sides of a branch point', () => {
    assert.deepEqual(holders('child', '0/301'), ['child@0/301']);
    assert.deepEqual(holders('child', '0/300'), ['child@0/300', 'dev@0/300']);
    assert.deepEqual(holders('child', '0/100'), ['main@0/100']);
  });

  it('are the ancestors for a time before the branch point', () => {
    assert.deepEqual(holders('child', at('13:30')), ['child']);
    assert.deepEqual(holders('child', at('11:30')), ['dev']);
    assert.deepEqual(holders('child', at('09:00')), ['main']);
  });

  it("never have a parent's commits after the branch point", () => {
    assert.deepEqual(holders('dev', at('10:30')), ['dev@0/200', 'main@0/200']);
  });

  it('change at the microsecond of the last commit before the branch point', () => {
    const volumes = [VOLUMES[0]!, { ...VOLUMES[1]!, committedAt: '2026-02-01T10:00:00.000042Z' }];
    const first = (time: string): string =>
      holdersOf(registryOf(...volumes), 'dev', parseMoment(time, new Date()))[0]!.volumeId;
    assert.deepEqual(
      [first('2026-02-01T10:00:00.000041Z'), first('2026-02-01T10:00:00.000042Z')],
      ['main', 'dev'],
    );
  });

  it("are none from before a branch's init SQL", () => {
    for (const moment of [at('09:00'), '0/100', '0/240']) assert.deepEqual(holders('masked', moment), []);
  });

  it('are none for a state that a reset has discarded', () => {
    assert.deepEqual(holders('reset', at('13:00')), []);
    assert.deepEqual(holders('reset', at('11:00')), ['main']);
  });
});
