/** Checks our environment variables before any command reads them. */
import { existsSync } from 'node:fs';
import { jsonOrNull } from '../../base/absent-files.js';
import { BYTE_ORDER_MARK } from '../../base/user-file.js';
import { editDistance } from '../hints/proposal.js';
import { variablesOf } from './variables.js';

const OURS = /^(AURORA|POSTGRES)_/;
/** Names that are worth comparing with ours. */
const SIMILAR = /^\W*(AU|AR|PO)\w+_/i;
/** Kubernetes sets these for services with names such as "aurora" and "postgres". */
const SERVICE_LINK = /_SERVICE_(HOST|PORT)(_|$)|_PORT_\d+_(TCP|UDP|SCTP)/;
/** One changed letter often turns a name as short as this into another word. */
const SHORT_NAME = 12;

/**
 * Removes empty variables and line endings from `env`, and returns warnings. Nothing is refused, because an
 * application's own variables often have the same prefixes. For the same reason only a server, whose environment is
 * made for it, names all that it does not know.
 */
export function checkEnvironment(env: NodeJS.ProcessEnv, isServer: boolean): string[] {
  const given = variablesOf('setting', 'secret');
  const internal = variablesOf('internal');
  return Object.entries(env).flatMap(([name, value = '']) => {
    if (given.includes(name)) return checkValue(env, name, value, isServer);
    if (!SIMILAR.test(name) || internal.includes(name)) return [];
    if (SERVICE_LINK.test(name) || value.startsWith('tcp://')) return [];
    const candidates = isServer ? given : given.filter((one) => !one.startsWith('POSTGRES'));
    return checkName(name, candidates, isServer);
  });
}

function checkName(name: string, known: readonly string[], isServer: boolean): string[] {
  if (name.startsWith(BYTE_ORDER_MARK) && known.includes(name.slice(1)))
    return [
      `${name.slice(1)} has no effect, because a byte order mark precedes it; save its file without one`,
    ];
  const distance = (one: string): number => editDistance(name.trim().toUpperCase(), one);
  const [meant] = known
    .filter((one) => distance(one) <= (one.length > SHORT_NAME ? 2 : 1))
    .sort((a, b) => distance(a) - distance(b));
  const unknown = `unknown environment variable "${name}" has no effect`;
  if (meant !== undefined) return [`${unknown}; perhaps you meant ${meant}`];
  return isServer && OURS.test(name) ? [unknown] : [];
}

function checkValue(env: NodeJS.ProcessEnv, name: string, value: string, isServer: boolean): string[] {
  const warnings: string[] = [];
  const line = value.replace(/[\r\n]+$/, '');
  // An earlier release may have made a directory of that name, and the data is there.
  if (line !== value && existsSync(value)) return [`${name} names a path that ends with a line ending`];
  if (line === '') {
    delete env[name];
    const matters = isServer || name === 'AURORA_BACKUP_PASSPHRASE';
    return matters ? [`${name} is empty, and counts as not set`] : [];
  }
  env[name] = line;
  if (isServer && value.includes('\r', line.length))
    warnings.push(`${name} ends with a carriage return, which is left out`);
  // "docker run --env-file" keeps quotes. They are not removed, because a password or a path may be in use with them.
  if (/^(["'])(?:(?!\1).)*\1$/s.test(line) && (name !== 'POSTGRES_INITDB_ARGS' || /\s-/.test(line)))
    warnings.push(`${name} is in quotes, which count as part of its value`);
  return warnings;
}

const DAEMON_SETTINGS = {
  AURORA_COMPUTE_SETTINGS: async () => (await import('../../compute/config.js')).unknownComputeSettings,
  AURORA_STORAGE_SETTINGS: async () => (await import('../../storage/config.js')).unknownStorageSettings,
};

export const hasDaemonSettings = (env: NodeJS.ProcessEnv): boolean =>
  Object.keys(DAEMON_SETTINGS).some((variable) => variable in env);

/** Returns warnings of what the daemons would name only in their logs. They refuse text that is not JSON themselves. */
export async function checkDaemonSettings(env: NodeJS.ProcessEnv): Promise<string[]> {
  const warnings: string[] = [];
  for (const [variable, load] of Object.entries(DAEMON_SETTINGS)) {
    const given = jsonOrNull<unknown>(env[variable] ?? null);
    if (given === null) continue;
    if (typeof given !== 'object')
      warnings.push(`${variable} has no effect, because it is not a JSON object`);
    else
      for (const name of (await load())(given))
        warnings.push(`unknown setting "${name}" in ${variable} has no effect`);
  }
  return warnings;
}
