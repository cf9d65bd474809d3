/**
 * A schema declares each setting of a daemon once: its rule gives the type and the check, setting() the default, and its
 * comment the entry in docs/reference/REFERENCE.md. TypeBox could do this too, but loading it would delay every start.
 */
import { DbError, errorMessage } from '../errors.js';
import { isObject, type Rule } from '../rules.js';
import { timerMs } from '../timers.js';
import { readUserText } from '../user-file.js';

interface Setting<T = unknown> extends Rule<T> {
  readonly byDefault?: T;
}

/** A setting without a default is required, and a schema within a schema is a group. */
export interface Schema {
  readonly [name: string]: Setting | Schema;
}

export type Values<S> = { -readonly [K in keyof S]: S[K] extends Rule<infer T> ? T : Values<S[K]> };
export type Given<S> = { -readonly [K in keyof S]?: S[K] extends Rule<infer T> ? T : Given<S[K]> };
type Fields = Readonly<Record<string, unknown>>;

export function setting<T>(rule: Rule<T>, byDefault: NoInfer<T>): Setting<T> {
  return { ...rule, byDefault };
}

/** Caps a duration that is passed to a single timer. */
export function forTimer(rule: Rule<number>): Rule<number> {
  return { ...rule, read: timerMs };
}

const isRule = (entry: Setting | Schema): entry is Setting => 'accepts' in entry;

export function groupsOf(schema: Schema): string[] {
  return Object.keys(schema).filter((name) => !isRule(schema[name]!));
}

/** A required setting is undefined in the result. */
export function defaultsOf<S extends Schema>(schema: S): Values<S> {
  const values: Record<string, unknown> = {};
  for (const [name, entry] of Object.entries(schema))
    values[name] = isRule(entry) ? entry.byDefault : defaultsOf(entry);
  return values as Values<S>;
}

/** `source` begins the message, if it is not empty. */
export function wrongSetting(source: string, name: string, wanted: string): DbError {
  return new DbError('USAGE_CONFIG', `${source && `${source}: `}"${name}" must be ${wanted}`);
}

/** Fills in the defaults, and checks the rest. Names that the schema lacks stay as they are. Throws USAGE_CONFIG. */
export function checked<S extends Schema>(schema: S, given: unknown, source: string, group = ''): Values<S> {
  const values: Record<string, unknown> = { ...(given as Fields) };
  for (const [name, entry] of Object.entries(schema))
    if (isRule(entry)) {
      const value = values[name] === undefined ? entry.byDefault : values[name];
      if (!entry.accepts(value)) throw wrongSetting(source, group + name, entry.wanted);
      values[name] = entry.read ? entry.read(value) : value;
    } else values[name] = checked(entry, values[name], source, `${group}${name}.`);
  return values as Values<S>;
}

/** Like checked(), for a group that only users write, in which an unknown name can only be a mistake. */
export function checkedStrictly<S extends Schema>(schema: S, group: string, given: unknown = {}): Values<S> {
  const names = Object.keys(schema).join(', ');
  if (!isObject(given)) throw wrongSetting('', group, `an object: { ${names} }`);
  const [unknown] = unknownSettings(given, schema, []);
  if (unknown !== undefined)
    throw new DbError('USAGE_CONFIG', `there is no "${group}.${unknown}"; there are ${names}`);
  return checked(schema, given, '', `${group}.`);
}

/** Lists the names in `given` that `known` lacks, at the top and in `groups`, as in "retention.timeMS". */
export function unknownSettings(given: object, known: Fields, groups: readonly string[]): string[] {
  return Object.entries(given).flatMap(([name, value]) => {
    if (!Object.hasOwn(known, name)) return name;
    if (!groups.includes(name) || !isObject(value)) return [];
    return unknownSettings(value, known[name] as Fields, []).map((inner) => `${name}.${inner}`);
  });
}

/** Lays `over` on `base`. In each of `groups`, the settings that `over` does not name stay. */
export function overlaid(base: Fields, over: Fields, groups: readonly string[]): Fields {
  const merged = groups.flatMap((name) => {
    const [before, given] = [base[name], over[name]];
    return isObject(before) && isObject(given) ? [[name, { ...before, ...given }] as const] : [];
  });
  return { ...base, ...over, ...Object.fromEntries(merged) };
}

/** Throws USAGE_CONFIG. */
export function fileSettings(file: string): Fields {
  try {
    const settings: unknown = JSON.parse(readUserText(file));
    if (!isObject(settings)) throw new Error('it must hold an object');
    return settings;
  } catch (cause) {
    throw new DbError('USAGE_CONFIG', `cannot read the configuration ${file}: ${errorMessage(cause)}`, {
      cause,
    });
  }
}

/** The settings that an environment variable holds as a JSON object; {} without it. Throws USAGE_CONFIG. */
export function environmentSettings(variable: string): Fields {
  try {
    return JSON.parse(process.env[variable] || '{}') as Fields;
  } catch (cause) {
    const message = `environment variable ${variable} is not JSON: ${errorMessage(cause)}`;
    throw new DbError('USAGE_CONFIG', message, { cause });
  }
}

/** Reads a variable that has one of a few words; undefined if it is empty. Throws USAGE_CONFIG. */
export function environmentWord<const T extends string>(
  variable: string,
  words: readonly T[],
): T | undefined {
  const said = (process.env[variable] || undefined) as T | undefined;
  if (said === undefined || words.includes(said)) return said;
  const wanted = `${words.slice(0, -1).join(', ')} or ${words.at(-1)}`;
  throw new DbError('USAGE_CONFIG', `environment variable ${variable} must be ${wanted}, not "${said}"`);
}
