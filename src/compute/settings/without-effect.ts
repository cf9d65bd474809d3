/** Settings that have no effect, because the compute passes its own value on PostgreSQL's command line. */
import { DbError } from '../../base/errors.js';
import { confEntries, type NamedFiles, type PlacedValue } from '../files/named-files.js';
import { FIXED_SETTINGS, refusedSetting } from '../postgres/refused-settings.js';
import { STANDBY_VALUES } from '../postgres/settings.js';

type Settings = Readonly<Record<string, string>>;

const RULE_FILES = { hba_file: 'pg_hba.conf', ident_file: 'pg_ident.conf' };
const CACHE = "the compute's disk is only a cache";
const REASONS: Readonly<Record<string, string>> = {
  fsync: CACHE,
  full_page_writes: `${CACHE}; it is turned on automatically for ordinary standbys`,
  wal_log_hints: CACHE,
  synchronous_standby_names: 'commits wait for the write quorum',
  listen_addresses: 'change it with "aurora start --listen"',
  port: 'change it with "aurora start -p"',
  logging_collector: 'see "aurora logs" and "aurora start -l"',
};
/** Other spellings of the values that the compute gives. */
const SPELLINGS: Readonly<Record<string, RegExp>> = {
  off: /^(off?|f(a(l(se?)?)?)?|no?|0)$/i,
  on: /^(on|t(r(ue?)?)?|y(es?)?|1)$/i,
  '127.0.0.1': /^localhost$/i,
};

/** Names each of `asked` that has no effect beside `inUse`, the command line; null when there is none. */
export function withoutEffect(
  asked: Iterable<readonly [string, PlacedValue]>,
  inUse: Settings,
): string | null {
  const said = [...asked].flatMap(([name, { value, where }]) => {
    const why = whyInVain(name, value, inUse);
    return why === null ? [] : [`${where}: ${name} = '${value}' has no effect: ${why}`];
  });
  return said.length === 0 ? null : said.join('; ');
}

/**
 * Throws COMPUTE_BAD_SETTINGS when ALTER SYSTEM gives a fixed setting a value without effect: an error is the
 * only message that reaches its session. Values that are in `before` already pass.
 */
export function refuseWithoutEffect(altered: string, before: string, inUse: Settings): void {
  const known = confEntries(before);
  for (const { name, value } of confEntries(altered)) {
    if (!FIXED_SETTINGS.has(name) || known.some((old) => old.name === name && old.value === value)) continue;
    const why = whyInVain(name, value, inUse);
    if (why !== null)
      throw new DbError('COMPUTE_BAD_SETTINGS', `"${name}" cannot be "${value}" here: ${why}`, {
        reaction: 'usage',
      });
  }
}

/**
 * Throws COMPUTE_BAD_SETTINGS when the settings newly name another file of access rules. It would have no effect, and a
 * warning would leave those clients admitted that it rejects.
 */
export function refuseOtherRules(values: NamedFiles['values'], before: NamedFiles['values']): void {
  for (const [name, file] of Object.entries(RULE_FILES)) {
    const { value = file, where = '' } = values.get(name) ?? {};
    if (value === file || value === before.get(name)?.value) continue;
    throw new DbError(
      'COMPUTE_BAD_SETTINGS',
      `${where}: "${name}" cannot be set; remove that line, and put the line include "${value}" into ${file}`,
      { reaction: 'usage' },
    );
  }
}

function whyInVain(name: string, value: string, inUse: Settings): string | null {
  const refused = refusedSetting({ name, value });
  if (refused) return refused.why;
  const used = inUse[name];
  const isFixedOnReplica = Object.hasOwn(STANDBY_VALUES, name) && used !== undefined;
  if (!FIXED_SETTINGS.has(name) && name !== 'port' && !isFixedOnReplica) return null;
  if (used !== undefined && (value === used || SPELLINGS[used]?.test(value))) return null;
  const fixed = `${isFixedOnReplica ? 'a replica' : 'the compute'} fixes it${used === undefined ? '' : ` at '${used}'`}`;
  return name in REASONS ? `${fixed} (${REASONS[name]})` : fixed;
}
