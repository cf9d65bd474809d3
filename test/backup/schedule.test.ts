/** Schedules in cron's syntax. */
import assert from 'node:assert/strict';
import { lastDue } from '../../src/archive/schedule.js';
import { isDbError } from '../../src/engine/errors.js';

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
