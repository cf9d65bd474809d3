/**
 * A point in time as users specify it: an LSN, a time, or an age. Storage nodes translate a time into an LSN
 * (storage/volume/history/moments.ts).
 */
import { DbError } from '../base/errors.js';
import { parseLsn, type Lsn } from './lsn.js';

/** `micros` is in microseconds since 1970 UTC, the resolution of PostgreSQL's commit times. */
export type Moment =
  | { readonly kind: 'lsn'; readonly lsn: Lsn }
  | { readonly kind: 'time'; readonly micros: bigint };

const DAY_MS = 86_400_000;
const UNITS: readonly (readonly [RegExp, number])[] = [
  [/^(ms|msecs?|milliseconds?)$/, 1],
  [/^(s|secs?|seconds?)$/, 1000],
  [/^(m|mins?|minutes?)$/, 60_000],
  [/^(h|hrs?|hours?)$/, 3_600_000],
  [/^(d|days?)$/, DAY_MS],
  [/^(w|weeks?)$/, 604_800_000],
];
const AGE = /^((?:\d+(?:\.\d+)?\s*[a-z]+\s*)+)ago$/i;
const AGE_PART = /(\d+(?:\.\d+)?)\s*([a-z]+)/gi;
const UNIX_TIME = /^(?:@(\d{1,11})|(\d{10}))(?:\.(\d{1,6})\d*)?$/;
const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];
const WEEKDAY = '(?:mon|tue|wed|thu|fri|sat|sun)';
const CLOCK = '(?<hour>\\d{1,2})(?<rest>:\\d{2}:\\d{2})(?: (?<half>[ap])m)?';
/** As `date`, `git log` and `date -R` print a time in English. */
const PRINTED_TIMES = [
  `${WEEKDAY} (?<month>[a-z]{3}) +(?<day>\\d{1,2}) ${CLOCK} (?<zone>\\S+) (?<year>\\d{4})`,
  `${WEEKDAY} (?<month>[a-z]{3}) +(?<day>\\d{1,2}) ${CLOCK} (?<year>\\d{4})(?: (?<zone>\\S+))?`,
  `${WEEKDAY},? +(?<day>\\d{1,2}) (?<month>[a-z]{3}) (?<year>\\d{4}) ${CLOCK} (?<zone>\\S+)`,
].map((form) => new RegExp(`^${form}$`, 'i'));
const TIME =
  /^(?:(\d{4})-(\d{1,2})-(\d{1,2}))?(?:(?:^|(?<=\d)(?:t|\s+))(\d{1,2}):(\d{2})(?::(\d{2})(?:[.,](\d{1,6})\d*)?)?\s*(z|utc|gmt|[+-]\d{1,2}(?::?\d{2}(?::?\d{2})?)?)?)?$/i;

/**
 * Parses an LSN (`0/1A2B3C40`); a time in ISO 8601 or as PostgreSQL, `date` or `git log` print it (local time if it has no zone,
 * today if it has no date); a Unix time; an age (`10 minutes ago`, `1h 30min ago`), in which a day has 24 hours; or `now`.
 * Throws USAGE_MOMENT.
 */
export function parseMoment(text: string, now: Date): Moment {
  const words = asIso(text.trim());
  if (/^[0-9a-f]+\/[0-9a-f]+$/i.test(words)) return { kind: 'lsn', lsn: parseLsn(words) };
  const micros = words.toLowerCase() === 'now' ? microsOf(now) : (ageOf(words, now) ?? timeOf(words, now));
  if (micros !== null) return { kind: 'time', micros };
  throw new DbError('USAGE_MOMENT', `"${text}" is neither a time nor an LSN${causeOf(words)}`, {
    hint: 'Write it like one of these: "2026-02-01 10:00", 2026-02-01T10:00:30.5+01, 10:00 (today), "10 minutes ago", 0/1A2B3C40.',
  });
}

/** Rewrites a Unix time, or one that has the name of its month, in ISO 8601. Any other text is not changed. */
function asIso(words: string): string {
  const [, marked, seconds = marked, fraction = '0'] = UNIX_TIME.exec(words) ?? [];
  if (seconds) return new Date(Number(seconds) * 1000).toISOString().replace('000Z', `${fraction}Z`);
  const printed = PRINTED_TIMES.map((form) => form.exec(words)?.groups).find(Boolean);
  if (!printed) return words;
  const { year, month, day, hour, rest, half, zone = '' } = printed;
  const hours = half ? (Number(hour) % 12) + (half.toLowerCase() === 'p' ? 12 : 0) : hour;
  return `${year}-${MONTHS.indexOf(month!.toLowerCase()) + 1}-${day} ${hours}${rest} ${zone}`.trimEnd();
}

/** Common ways to write a time that are refused. */
const CAUSES: readonly (readonly [RegExp, string])[] = [
  [/^(yesterday|today|tomorrow)\b/i, 'a day must be given as its date'],
  [/^\d{1,2}[./-]\d{1,2}[./-]\d{2,4}\b/, 'a date must be written as YEAR-MONTH-DAY'],
  [/\d\s*[ap]m\b/i, 'hours must be given from 0 to 23'],
  [/:[\d.]+\s+(?!(z|utc|gmt|ago)$)[a-z/_]+$/i, 'a time zone must be UTC or an offset, such as +01'],
];

function causeOf(words: string): string {
  const cause = CAUSES.find(([form]) => form.test(words));
  return cause ? `: ${cause[1]}` : '';
}

/** A time as PostgreSQL prints it here: `2026-02-01 10:00:00.5+01`. */
export function formatMicros(micros: bigint): string {
  const fraction = ((micros % 1_000_000n) + 1_000_000n) % 1_000_000n;
  const date = new Date(Number((micros - fraction) / 1000n));
  const two = (value: number): string => String(Math.trunc(value)).padStart(2, '0');
  const offset = -date.getTimezoneOffset();
  const zone = `${offset < 0 ? '-' : '+'}${two(Math.abs(offset) / 60)}${offset % 60 === 0 ? '' : `:${two(Math.abs(offset) % 60)}`}`;
  const day = `${String(date.getFullYear()).padStart(4, '0')}-${two(date.getMonth() + 1)}-${two(date.getDate())}`;
  const parts = fraction === 0n ? '' : `.${String(fraction).padStart(6, '0').replace(/0+$/, '')}`;
  return `${day} ${two(date.getHours())}:${two(date.getMinutes())}:${two(date.getSeconds())}${parts}${zone}`;
}

export function microsOf(date: Date): bigint {
  return BigInt(date.getTime()) * 1000n;
}

/** ISO 8601 with microseconds. A commit's time needs them: if they are cut off, it names the state before that commit. */
export function isoOfMicros(micros: bigint): string {
  const iso = new Date(Number(micros / 1000n)).toISOString();
  return `${iso.slice(0, -1)}${String(micros % 1000n).padStart(3, '0')}Z`;
}

/** Reads the result of isoOfMicros(), or of Date.toISOString(). */
export function microsOfIso(iso: string): bigint {
  return microsOf(new Date(iso)) + BigInt(/\.\d{3}(\d{3})/.exec(iso)?.[1] ?? 0);
}

function ageOf(words: string, now: Date): bigint | null {
  const age = AGE.exec(words)?.[1];
  if (age === undefined) return null;
  let ms = 0;
  for (const [, count, word] of age.matchAll(AGE_PART)) {
    const unit = UNITS.find(([names]) => names.test(word!.toLowerCase()));
    if (!unit) return null;
    ms += Number(count) * unit[1];
  }
  return Number.isSafeInteger(Math.round(ms)) ? microsOf(now) - BigInt(Math.round(ms)) * 1000n : null;
}

function timeOf(words: string, now: Date): bigint | null {
  const match = words === '' ? null : TIME.exec(words);
  if (!match) return null;
  const [, year, month, day, hour = '0', minute = '0', second = '0', fraction = '', zone] = match;
  const clock = [Number(hour), Number(minute), Number(second)] as const;
  const date =
    year === undefined ? dateIn(zone, now) : ([Number(year), Number(month) - 1, Number(day)] as const);
  const utc = utcMs(...date, ...clock);
  const told = new Date(utc);
  // A date or time that does not exist, such as the 30th of February, would silently roll over.
  if (told.getUTCDate() !== date[2] || told.getUTCMonth() !== date[1] || told.getUTCHours() !== clock[0])
    return null;
  if (clock[1] > 59 || clock[2] > 59) return null;
  if (zone !== undefined && Number.isNaN(zoneMs(zone))) return null;
  const ms = zone === undefined ? localMs(utc) : utc - zoneMs(zone);
  return BigInt(ms) * 1000n + BigInt(fraction.padEnd(6, '0'));
}

type DateParts = readonly [year: number, month: number, day: number];

/** Today's date in the zone. */
function dateIn(zone: string | undefined, now: Date): DateParts {
  if (zone === undefined) return [now.getFullYear(), now.getMonth(), now.getDate()];
  const there = new Date(now.getTime() + zoneMs(zone));
  return [there.getUTCFullYear(), there.getUTCMonth(), there.getUTCDate()];
}

/** Date.UTC() and the constructor of Date interpret years below 100 as 19xx. */
function utcMs(year: number, month: number, day: number, ...clock: [number, number, number]): number {
  const date = new Date(0);
  date.setUTCFullYear(year, month, day);
  return date.setUTCHours(...clock, 0);
}

/**
 * Converts a local time, given as if it were UTC. If the time is ambiguous because of daylight saving, it
 * uses the later instant, as PostgreSQL does; Date would use the earlier.
 */
function localMs(clock: number): number {
  const offsetAt = (ms: number): number => Math.round(new Date(ms).getTimezoneOffset() * 60_000);
  const after = clock + offsetAt(clock + DAY_MS);
  return after - offsetAt(after) === clock ? after : clock + offsetAt(clock - DAY_MS);
}

/** The zone's offset from UTC; NaN if PostgreSQL would reject it. */
function zoneMs(zone: string): number {
  const match = /^([+-])(\d{1,2}):?(\d{2})?:?(\d{2})?$/.exec(zone);
  if (!match) return 0; // Z, UTC, GMT
  const [, sign, hours, minutes = '0', seconds = '0'] = match;
  if (Number(hours) > 15 || Number(minutes) > 59 || Number(seconds) > 59) return NaN;
  return (sign === '-' ? -1000 : 1000) * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds));
}

/** The hint for a moment before the history window. */
export const IN_BACKUPS =
  'If backups have that moment, "aurora psql --as-of", "aurora table restore" and "aurora restore URL" read it.';
