/** The file of `aurora lab run --hosts`: which machine has which role, and how each is reached. */
import path from 'node:path';
import { DbError, errorMessage } from '../../src/base/errors.js';
import { isObject, whole } from '../../src/base/rules.js';
import { readUserText } from '../../src/base/user-file.js';
import type { HostRole } from '../results/machine.js';

const HOSTS_MAX = 64;
const TIMEOUT = whole(5, 3600);
const NAME = /^\w[\w.@:-]{0,252}$/;
const TEXTS = ['ssh', 'address', 'scratch', 'node', 'postgres'] as const;
const OF_ONE_HOST = ['ssh', 'address'];

/** The names of the hosts, by role. */
export interface Roles {
  /** The first has the primary. */
  readonly compute: readonly string[];
  readonly storage: readonly string[];
  readonly clients: string;
}

type HostOptions = { readonly [name in (typeof TEXTS)[number]]?: string } & {
  readonly environment?: Readonly<Record<string, string>>;
};

export interface HostEntry extends HostOptions {
  readonly name: string;
  readonly roles: readonly HostRole[];
}

export interface HostsFile {
  readonly roles: Roles;
  readonly hosts: readonly HostEntry[];
  /** A configuration file for ssh, in place of the user's. */
  readonly sshConfig: string | undefined;
  /** How long a connection may be silent before both ends give it up. */
  readonly timeoutSeconds: number;
}

/** Throws LAB_HOSTS_FILE. */
export function readHostsFile(file: string): HostsFile {
  try {
    return parseHosts(JSON.parse(readUserText(file)), path.dirname(file));
  } catch (cause) {
    throw new DbError('LAB_HOSTS_FILE', `cannot use the hosts in "${file}": ${errorMessage(cause)}`, {
      reaction: 'usage',
      hint: 'docs/research/LAB-HOSTS.md describes the file.',
      cause,
    });
  }
}

function parseHosts(value: unknown, directory: string): HostsFile {
  const known = ['compute', 'storage', 'clients', 'hosts', 'defaults', 'sshConfig', 'timeoutSeconds'];
  const given = fields('the file', value, known);
  const [compute, storage] = [names('compute', given['compute']), names('storage', given['storage'])];
  const [clients, ...more] = names('clients', given['clients'] ?? compute[0]);
  if (more.length > 0) throw new Error('"clients" must be one host');
  const byRole = { compute, storage, clients: [clients!] };
  const all = [...new Set(Object.values(byRole).flat())];
  if (all.length > HOSTS_MAX) throw new Error(`it has more than ${HOSTS_MAX} hosts`);
  const own = fields('"hosts"', given['hosts'] ?? {}, all);
  const defaults = options('"defaults"', given['defaults'] ?? {}, OF_ONE_HOST);
  const hosts = all.map((name): HostEntry => {
    const its = options(`host "${name}"`, Object.hasOwn(own, name) ? own[name] : {});
    const roles = (['compute', 'storage', 'clients'] as const).filter((role) => byRole[role].includes(name));
    return { name, roles, ...defaults, ...its, environment: { ...defaults.environment, ...its.environment } };
  });
  const { sshConfig, timeoutSeconds = 60 } = given;
  if (sshConfig !== undefined && !isText(sshConfig))
    throw new Error('"sshConfig" must be the path of a file');
  if (!TIMEOUT.accepts(timeoutSeconds)) throw new Error(`"timeoutSeconds" must be ${TIMEOUT.wanted}`);
  return {
    roles: { compute, storage, clients: clients! },
    hosts,
    sshConfig: sshConfig && path.resolve(directory, sshConfig),
    timeoutSeconds: Number(timeoutSeconds),
  };
}

const isText = (value: unknown): value is string => typeof value === 'string' && /^[^\0\n]+$/.test(value);

function fields(of: string, value: unknown, known: readonly string[]): Readonly<Record<string, unknown>> {
  if (!isObject(value)) throw new Error(`${of} must be an object`);
  const unknown = Object.keys(value).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new Error(`${of} has "${unknown}", which is none of: ${known.join(', ')}`);
  return value;
}

function names(role: string, value: unknown): string[] {
  const list: unknown[] = Array.isArray(value) ? value : [value];
  if (list.length === 0 || !list.every((name) => isText(name) && NAME.test(name)))
    throw new Error(`"${role}" must be the name of a host, or a list of such names`);
  const twice = list.find((name, i) => list.indexOf(name) !== i);
  if (twice !== undefined) throw new Error(`"${role}" has "${twice as string}" twice`);
  return list as string[];
}

function options(of: string, value: unknown, without: readonly string[] = []): HostOptions {
  const given = fields(
    of,
    value,
    [...TEXTS, 'environment'].filter((name) => !without.includes(name)),
  );
  for (const name of TEXTS)
    if (given[name] !== undefined && !isText(given[name])) throw new Error(`"${name}" of ${of} must be text`);
  const { ssh, address, postgres, environment = {} } = given as HostOptions;
  if (ssh !== undefined && !/^\w\S*$/.test(ssh))
    throw new Error(`"ssh" of ${of} must be a destination such as alice@node1, without options`);
  if (address !== undefined && (!/^[\w:][\w.:-]*$/.test(address) || /^[0.:]+$/.test(address)))
    throw new Error(`"address" of ${of} must be one IP address or host name`);
  if (postgres !== undefined && !path.isAbsolute(postgres))
    throw new Error(`"postgres" of ${of} must be an absolute path`);
  const isVariable = ([name, text]: [string, unknown]): boolean =>
    /^[A-Za-z_]\w*$/.test(name) && typeof text === 'string' && !text.includes('\0');
  if (!isObject(environment) || !Object.entries(environment).every(isVariable))
    throw new Error(`"environment" of ${of} must be an object of variables, with text as their values`);
  if ('TMPDIR' in environment) throw new Error(`${of} sets TMPDIR: use "scratch" instead`);
  return given;
}
