/** The daemons' environment: settings from variables, and the variables that must not reach PostgreSQL. */
import { DbError, errorMessage } from '../errors.js';

/**
 * A daemon's settings that an environment variable holds as a JSON object; {} without it. Throws
 * USAGE_CONFIG.
 */
export function environmentSettings(variable: string): Record<string, unknown> {
  const text = process.env[variable];
  if (text === undefined || text === '') return {};
  try {
    return JSON.parse(text) as Record<string, unknown>;
  } catch (cause) {
    throw new DbError(
      'USAGE_CONFIG',
      `environment variable ${variable} is not JSON: ${errorMessage(cause)}`,
      { cause },
    );
  }
}

type Settings = Readonly<Record<string, unknown>>;

const isGroup = (value: unknown): value is Settings =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Lays `over` on `base`. In each of `groups`, the settings that `over` does not name stay. */
export function overlaid(base: object, over: Settings, groups: readonly string[]): Settings {
  const merged = groups.flatMap((name) => {
    const [before, given] = [(base as Settings)[name], over[name]];
    return isGroup(before) && isGroup(given) ? [[name, { ...before, ...given }] as const] : [];
  });
  return { ...base, ...over, ...Object.fromEntries(merged) };
}

/** Lists the names in `given` that `known` lacks, at the top and in `groups`, as in "retention.timeMS". */
export function unknownSettings(given: object, known: Settings, groups: readonly string[]): string[] {
  return Object.entries(given).flatMap(([name, value]) => {
    if (!Object.hasOwn(known, name)) return name;
    if (!groups.includes(name) || !isGroup(value)) return [];
    return unknownSettings(value, known[name] as Settings, []).map((inner) => `${name}.${inner}`);
  });
}

// A daemon and its PostgreSQL inherit the environment of the starting process, except the variables meant for
// PostgreSQL's clients. libpq, which is in every walreceiver, and node-postgres follow those (PGSSLMODE,
// PGSERVICE, PGTARGETSESSIONATTRS, ...), so a shell's setting would decide whether a replica finds its WAL.
// PGDATESTYLE, PGCLIENTENCODING and PGPORT, which a postmaster itself would read, are removed too: a database
// must be the same whichever machine or shell starts it.

/**
 * libpq's variables have no underscore, with one exception. PG_OOM_ADJUST_FILE and PGBACKREST_* are not for
 * clients.
 */
const FOR_CLIENTS = /^PG(?:[A-Z]+|CONNECT_TIMEOUT)$/;

export function serverEnvironment(env: NodeJS.ProcessEnv = process.env): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(env).filter(([name]) => !FOR_CLIENTS.test(name)));
}

/** Removes the same variables from this process, for a daemon that was started by systemd or the like. */
export function cleanOwnEnvironment(): void {
  for (const name of Object.keys(process.env)) if (FOR_CLIENTS.test(name)) delete process.env[name];
}
