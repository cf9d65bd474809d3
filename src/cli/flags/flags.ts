/** Flags and arguments that several commands share, and parsers for their sizes and durations. */
import { Args, Flags, type Interfaces } from '@oclif/core';
import { CACHE_BYTES_MIN, isCacheSize } from '../../compute/cache-size.js';
import type { StopMode } from '../../postgres/process.js';
import { requestedMajor } from '../../engine/majors.js';
import { TIMEOUT_SECONDS_MAX } from '../../base/timers.js';

/** The compute that a command is about. */
export const computeNameArg = {
  name: Args.string({ description: 'name of the compute', required: true }),
};

const SIZE_UNITS: Readonly<Record<string, number>> = {
  B: 1,
  kB: 1024,
  MB: 1024 ** 2,
  GB: 1024 ** 3,
  TB: 1024 ** 4,
};

/** Parses a size in the format of PostgreSQL's settings, or without the B. Returns bytes, or NaN if the text is invalid. */
export function bytesOf(text: string): number {
  const [, digits, prefix] = /^(\d+) ?([kMGT]?)B?$/.exec(text.trim()) ?? [];
  return Number(digits) * SIZE_UNITS[`${prefix}B`]!;
}

export const DAY_MS = 86_400_000;
const TIME_UNITS: Readonly<Record<string, number>> = {
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: DAY_MS,
  w: 7 * DAY_MS,
};

/** Parses a duration with a unit, such as 30m or 1.5h. Returns milliseconds, or NaN if the text is invalid. */
export function durationOf(text: string): number {
  const [, count, unit = ''] = /^(\d+(?:\.\d+)?) ?(s|m|min|h|d|w)$/.exec(text.trim()) ?? [];
  return Math.round(Number(count) * TIME_UNITS[unit]!);
}

/** A size in bytes; 0: no limit. */
export const cacheSizeFlag = Flags.custom<number>({
  description:
    'most disk that the files of databases may take, e.g. 20GB; 0: no limit (default: half of what is free at a start)',
  helpValue: 'SIZE',
  parse: async (input) => {
    const bytes = bytesOf(input);
    if (!isCacheSize(bytes))
      throw new Error(`invalid cache size "${input}": use ${CACHE_BYTES_MIN / 1024 ** 2}MB or more, or 0`);
    return bytes;
  },
});

export const portFlag = (description: string) =>
  Flags.integer({ char: 'p', description, helpValue: 'PORT', min: 1, max: 65535 });

/** Flags of a new replica. */
export const replicaFlags = {
  'cache-size': cacheSizeFlag(),
  port: portFlag('port to listen on (default: any that is free)'),
  'failover-priority': Flags.integer({
    description: 'rank in a failover: the replica with the highest becomes the primary (default: 50)',
    min: 0,
    max: 100,
    helpValue: 'N',
  }),
  failover: Flags.boolean({
    description: 'whether it may become the primary by itself (the default)',
    allowNo: true,
  }),
};

/** -t, in seconds. */
export const timeoutFlag = (description = 'seconds to wait', seconds = 60) => ({
  timeout: Flags.integer({
    char: 't',
    description,
    default: seconds,
    helpValue: 'SECONDS',
    min: 1,
    max: TIMEOUT_SECONDS_MAX,
  }),
});

/** -w and -W, as pg_ctl takes them. */
export const waitFlags = {
  wait: Flags.boolean({
    char: 'w',
    description: 'wait until it is done (the default)',
    allowNo: true,
    default: true,
  }),
  'dont-wait': Flags.boolean({ char: 'W', description: 'do not wait' }),
};

export const silentFlag = {
  silent: Flags.boolean({ char: 's', description: 'only print errors, no informational messages' }),
};

/** smart, fast, immediate, or their first letters, as pg_ctl takes them. */
export const stopModeFlag = Flags.custom<StopMode>({
  char: 'm',
  description:
    'smart (wait for sessions to end), fast (end sessions, write out statistics), immediate (just stop)',
  helpValue: 'MODE',
  parse: async (input) => {
    const modes: readonly StopMode[] = ['smart', 'fast', 'immediate'];
    const mode = modes.find((name) => input === name || input === name[0]);
    if (!mode) throw new Error(`unrecognized shutdown mode "${input}": use smart, fast or immediate`);
    return mode;
  },
});

/** -p, for commands that start a server. */
export const newBindirFlag = {
  'pg-bindir': Flags.string({
    description: "from now on, the directory of PostgreSQL's programs",
    helpValue: 'DIR',
  }),
};

export const newPortFlag = {
  port: portFlag('port to listen on from now on'),
};

/** -l, as pg_ctl takes it. */
export const logFlag = {
  log: Flags.string({
    char: 'l',
    description: "write (or append) PostgreSQL's log to FILE",
    helpValue: 'FILE',
  }),
};

/** pg_ctl's -o: see parseServerOptions(). */
export const serverOptionsFlag = (
  description = 'options for PostgreSQL, e.g. "-p 5433 -c work_mem=64MB"',
) => ({ options: Flags.string({ char: 'o', description, helpValue: 'OPTIONS' }) });

export const asOfFlag = (description: string) =>
  Flags.string({
    description: `${description}: "10 minutes ago", "2026-02-01 10:00", or an LSN`,
    helpValue: 'MOMENT',
  });

/** An idle time, as it was given and in milliseconds; null: never. */
export const suspendAfterFlag = Flags.custom<{ text: string; ms: number | null }>({
  description:
    'let it sleep when it has been idle for this time, e.g. 30s, 5m or 2h, or never (as without this)',
  helpValue: 'TIME',
  parse: async (input) => {
    const text = input.trim();
    if (text === 'never') return { text, ms: null };
    const ms = durationOf(input);
    if (!(ms >= 1000 && ms <= 366 * DAY_MS))
      throw new Error(`invalid idle time "${input}": use 1s to 366d, such as 30s, 5m or 2h, or never`);
    return { text, ms };
  },
});

/** A duration, in milliseconds. */
export const expiresFlag = Flags.custom<number>({
  description:
    'with --as-of: stop it after this time, because it keeps history from being removed (default: 8h)',
  helpValue: 'TIME',
  parse: async (input) => {
    const ms = durationOf(input);
    if (!(ms >= 1000 && ms <= 366 * DAY_MS))
      throw new Error(`invalid lifetime "${input}": use 30min, 8h or 2d`);
    return ms;
  },
});

/** A major version of PostgreSQL that this release serves. */
export function pgVersionFlag(
  description: string,
  exclusive: string[] = [],
): Interfaces.OptionFlag<number | undefined> {
  const parse = async (text: string): Promise<number> => requestedMajor(text).postgresMajor;
  return Flags.custom<number>({ description, helpValue: 'MAJOR', exclusive, parse })();
}
