/** Schedules in cron's format, `minute hour day month weekday`, in this machine's time zone. */
import { DbError } from '../base/errors.js';

const FIELDS: readonly (readonly [name: string, first: number, last: number])[] = [
  ['minute', 0, 59],
  ['hour', 0, 23],
  ['day', 1, 31],
  ['month', 1, 12],
  ['weekday', 0, 7],
];
const NAMED: Readonly<Record<string, string>> = {
  '@hourly': '0 * * * *',
  '@daily': '0 0 * * *',
  '@midnight': '0 0 * * *',
  '@weekly': '0 0 * * 0',
  '@monthly': '0 0 1 * *',
};
/** The last February 29 is at most this many days ago. */
const DAYS_BACK = 366 * 8 + 2;

/** Returns the schedule's latest time at or before `now`. Throws USAGE_SCHEDULE. */
export function lastDue(schedule: string, now: Date): Date {
  const words = (NAMED[schedule.trim()] ?? schedule).trim().split(/\s+/);
  if (words.length !== FIELDS.length) throw wrong(schedule, 'it needs five fields');
  const [minutes, hours, days, months, weekdays] = words.map((word, i) => valuesOf(word, i, schedule)) as [
    Set<number>,
    Set<number>,
    Set<number>,
    Set<number>,
    Set<number>,
  ];
  if (weekdays.has(7)) weekdays.add(0);
  const either = words[2] !== '*' && words[4] !== '*';
  const isDay = (date: Date): boolean => {
    const [day, weekday] = [days.has(date.getDate()), weekdays.has(date.getDay())];
    return months.has(date.getMonth() + 1) && (either ? day || weekday : day && weekday);
  };
  const descending = (values: Set<number>): number[] => [...values].sort((a, b) => b - a);
  for (let back = 0; back < DAYS_BACK; back++) {
    const day = new Date(now.getFullYear(), now.getMonth(), now.getDate() - back);
    if (!isDay(day)) continue;
    for (const hour of descending(hours))
      for (const minute of descending(minutes)) {
        const at = new Date(day.getFullYear(), day.getMonth(), day.getDate(), hour, minute);
        if (at <= now) return at;
      }
  }
  throw wrong(schedule, 'there is no such day');
}

/** Parses one field: `*`, `5`, `1-5`, `*\/15`, or a comma-separated list of these. */
function valuesOf(word: string, field: number, schedule: string): Set<number> {
  const [name, first, last] = FIELDS[field]!;
  const values = new Set<number>();
  for (const part of word.split(',')) {
    const [, all, from, to, step = '1'] = /^(?:(\*)|(\d+)(?:-(\d+))?)(?:\/(\d+))?$/.exec(part) ?? [];
    const begin = all ? first : Number(from);
    const end = all || (to === undefined && part.includes('/')) ? last : Number(to ?? from);
    if (!(begin >= first && end <= last && begin <= end && Number(step) > 0))
      throw wrong(schedule, `"${part}" is not a valid ${name}`);
    for (let value = begin; value <= end; value += Number(step)) values.add(value);
  }
  return values;
}

function wrong(schedule: string, why: string): DbError {
  return new DbError('USAGE_SCHEDULE', `invalid schedule "${schedule}": ${why}`, {
    hint: 'Write it as cron does: "0 3 * * *" is 3 o\'clock each night, "0 */6 * * *" every six hours.',
  });
}
