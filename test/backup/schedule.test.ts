/** When base backups are due: by schedules in cron's syntax, and by the amount of WAL. */
import assert from 'node:assert/strict';
import { lastDue } from '../../src/archive/schedule.js';
import { hasWalGathered, parseBackupSettings, type BaseEvery } from '../../src/archive/settings.js';
import { decodeBackupSettings } from '../../src/migrations/backups.js';
import { isDbError } from '../../src/base/errors.js';

describe('backup schedules', () => {
  it('return the last time at which a base backup was due', () => {
    const now = new Date(2026, 1, 4, 10, 12, 30); // a Wednesday
    const cases: [string, Date][] = [
      ['* * * * *', new Date(2026, 1, 4, 10, 12)],
      ['0 3 * * *', new Date(2026, 1, 4, 3)],
      ['30 10 * * *', new Date(2026, 1, 3, 10, 30)],
      ['*/5 * * * *', new Date(2026, 1, 4, 10, 10)],
      ['0 */6 * * *', new Date(2026, 1, 4, 6)],
      ['0 0 * * 7', new Date(2026, 1, 1)],
      ['0 0 13 * 5', new Date(2026, 0, 30)],
      ['15 1-3,22 1 * *', new Date(2026, 1, 1, 22, 15)],
      ['0 0 29 2 *', new Date(2024, 1, 29)],
      ['@weekly', new Date(2026, 1, 1)],
    ];
    for (const [schedule, due] of cases) assert.deepEqual(lastDue(schedule, now), due, schedule);
  });

  it('are refused when they are invalid', () => {
    for (const schedule of [
      '',
      '* * * *',
      '60 * * * *',
      'a * * * *',
      '*/0 * * * *',
      '5-1 * * * *',
      '0 0 31 2 *',
    ])
      assert.throws(
        () => lastDue(schedule, new Date()),
        (err) => isDbError(err, 'USAGE_SCHEDULE'),
        schedule,
      );
  });
});

describe('the WAL between base backups', () => {
  const [GB, HOUR] = [1024 ** 3, 3_600_000];

  it('is the given amount, or by default grows with the database', () => {
    const cases: [
      every: BaseEvery,
      schedule: string | null,
      databaseGb: number,
      walGb: number,
      hours: number,
      isDue: boolean,
    ][] = [
      ['auto', '@daily', 0.1, 0, 20, false],
      ['auto', '@daily', 0.1, 0.9, 2, false],
      ['auto', '@daily', 0.1, 1, 2, true],
      ['auto', '@daily', 100, 49, 2, false],
      ['auto', '@daily', 100, 50, 2, true],
      ['auto', '@daily', 1, 50, 0.9, false],
      ['auto', null, 1, 50, 2, false],
      ['never', '@daily', 1, 50, 2, false],
      [2 * GB, null, 100, 1.9, 2, false],
      [2 * GB, null, 100, 2, 0, true],
    ];
    for (const one of cases) {
      const [every, schedule, databaseGb, walGb, hours, isDue] = one;
      const since = { walBytes: walGb * GB, pages: (databaseGb * GB) / 8192, ageMs: hours * HOUR };
      assert.equal(hasWalGathered({ baseEvery: every, schedule }, since), isDue, String(one));
    }
  });

  it('is checked in the settings that a node gets', () => {
    const rest = {
      version: 1,
      form: { timeline: 1, segmentSize: 16 * 1024 ** 2 },
      place: null,
      key: null,
      schedule: null,
      retentionMs: HOUR,
      maxLagBytes: null,
      baseAfterMs: 0,
    };
    const parsed = (every: unknown): BaseEvery =>
      parseBackupSettings({ ...rest, baseEvery: every }).baseEvery;
    assert.deepEqual(['auto', 'never', GB].map(parsed), ['auto', 'never', GB]);
    const stored = [
      rest,
      { ...rest, form: { ...rest.form, baseEvery: GB } },
      { ...rest, baseEvery: 'never' },
    ];
    assert.deepEqual(
      stored.map((one) => parseBackupSettings(decodeBackupSettings(one))),
      ['auto', GB, 'never'].map((baseEvery) => ({ ...rest, baseEvery })),
    );
    for (const wrong of [0, 1000, GB + 0.5, '4GB'])
      assert.throws(() => parsed(wrong), { code: 'USAGE_BACKUP_SETTINGS' });
  });
});
