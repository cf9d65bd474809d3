import assert from 'node:assert/strict';
import { isDbError } from '../../src/base/errors.js';
import { formatMicros, parseMoment } from '../../src/engine/moment.js';

describe('a point in time', () => {
  const now = new Date('2026-02-01T12:00:00.250Z');
  const before = process.env['TZ'];

  /** As ISO 8601 in UTC, or an LSN as a number. */
  const said = (text: string): string | number => {
    const moment = parseMoment(text, now);
    if (moment.kind === 'lsn') return moment.lsn;
    const rest = String(moment.micros % 1000n).padStart(3, '0');
    return `${new Date(Number(moment.micros / 1000n)).toISOString().slice(0, -1)}${rest}`;
  };

  beforeEach(() => (process.env['TZ'] = 'Europe/Berlin'));
  afterEach(() => {
    if (before === undefined) delete process.env['TZ'];
    else process.env['TZ'] = before;
  });

  it('is named by a position in the WAL, a time or an age', () => {
    const cases: Record<string, string | number> = {
      '0/1A2B3C40': 0x1a2b3c40,
      ' 1/0 ': 2 ** 32,
      '2026-02-01 10:00': '2026-02-01T09:00:00.000000',
      '2026-07-01 10:00': '2026-07-01T08:00:00.000000',
      '2026-02-01T10:00:30': '2026-02-01T09:00:30.000000',
      '2026-02-01': '2026-01-31T23:00:00.000000',
      '2026-02-01 10:00:30.123456+01': '2026-02-01T09:00:30.123456',
      '2026-02-01 10:00:30.5-03:30': '2026-02-01T13:30:30.500000',
      '2026-02-01t10:00z': '2026-02-01T10:00:00.000000',
      '2026-2-1 10:00 UTC': '2026-02-01T10:00:00.000000',
      '10:00': '2026-02-01T09:00:00.000000',
      '9:05:07.25': '2026-02-01T08:05:07.250000',
      '23:00+14': '2026-02-02T09:00:00.000000',
      // Clocks are changed in these nights; the values are PostgreSQL's.
      '2026-10-25 01:59': '2026-10-24T23:59:00.000000',
      '2026-10-25 02:00': '2026-10-25T01:00:00.000000',
      '2026-10-25 02:30': '2026-10-25T01:30:00.000000',
      '2026-10-25 02:30+02': '2026-10-25T00:30:00.000000',
      '2026-03-29 02:30': '2026-03-29T01:30:00.000000',
      '2026-03-29 03:00': '2026-03-29T01:00:00.000000',
      'Sun Feb  1 10:00:30 UTC 2026': '2026-02-01T10:00:30.000000',
      'Sun Feb  1 12:00:30 AM UTC 2026': '2026-02-01T00:00:30.000000',
      'Sun 01 Feb 2026 01:00:30 PM -03': '2026-02-01T16:00:30.000000',
      'Sun Feb 1 10:00:30 2026 +0530': '2026-02-01T04:30:30.000000',
      'Sun Feb 1 10:00:30 2026': '2026-02-01T09:00:30.000000',
      'Sun, 01 Feb 2026 10:00:30 +0100': '2026-02-01T09:00:30.000000',
      '1769940030': '2026-02-01T10:00:30.000000',
      '@1769940030.123456789': '2026-02-01T10:00:30.123456',
      now: '2026-02-01T12:00:00.250000',
      '10 minutes ago': '2026-02-01T11:50:00.250000',
      '5 min ago': '2026-02-01T11:55:00.250000',
      '2h ago': '2026-02-01T10:00:00.250000',
      '1 day ago': '2026-01-31T12:00:00.250000',
      '1h 30min ago': '2026-02-01T10:30:00.250000',
      '0.5 Hours ago': '2026-02-01T11:30:00.250000',
    };
    assert.deepEqual(Object.fromEntries(Object.keys(cases).map((text) => [text, said(text)])), cases);
  });

  it('is refused when it is invalid, with examples', () => {
    const wrong = [
      '',
      'x',
      '10',
      '25:00',
      '10:60',
      '2026-02-30',
      '2026-13-01',
      '2026-02-01 24:00',
      'yesterday',
    ];
    for (const text of [
      ...wrong,
      '10 minutes',
      '3 fortnights ago',
      '-5 min ago',
      '2026-02-01+01',
      '10:00 CEST',
      'Sun Fbe  1 10:00:30 UTC 2026',
      '20260201',
      '10:00+16',
      '10:00+01:60',
    ])
      assert.throws(
        () => parseMoment(text, now),
        (err) => isDbError(err, 'USAGE_MOMENT') && err.hint!.includes('10 minutes ago'),
        text,
      );
  });

  it('is refused with the cause, if that is a common one', () => {
    assert.throws(() => parseMoment('yesterday 14:00', now), /as its date/);
    assert.throws(() => parseMoment('31.12.2026 09:00', now), /YEAR-MONTH-DAY/);
    assert.throws(() => parseMoment('2:00 PM', now), /0 to 23/);
    assert.throws(() => parseMoment('2026-02-01 10:00 CET', now), /UTC or an offset/);
    assert.throws(() => parseMoment('Sun Feb  1 10:00:30 CET 2026', now), /UTC or an offset/);
    assert.throws(() => parseMoment('2026-02-30 10:00 UTC', now), /nor an LSN$/);
  });

  it('is printed as PostgreSQL does, and parses back', () => {
    const texts = ['2026-02-01 10:00:30.123456+01', '2026-07-01 00:00:00+02', '1969-12-31 23:59:59.5+01'];
    for (const text of texts) {
      const moment = parseMoment(text, new Date());
      assert.equal(moment.kind === 'time' && formatMicros(moment.micros), text);
    }
    process.env['TZ'] = 'America/St_Johns';
    assert.equal(formatMicros(0n), '1969-12-31 20:30:00-03:30');
  });
});
