/** The flags and environment variables of `aurora serve`, and the settings that follow from them. */
import path from 'node:path';
import { Flags, type Interfaces } from '@oclif/core';
import { networkOf } from '../../cluster/network.js';
import { DbError } from '../../base/errors.js';
import { environmentSettings } from '../../base/daemon/settings.js';
import { isLoopback } from '../../net/security/tls.js';
import {
  DEFAULT_PEER_PORT,
  DEFAULT_PORT,
  isEverywhere,
  LOOPBACK,
  parsePeers,
  type PeerSettings,
  type ServeSettings,
} from '../../serve/settings.js';
import { endpointOf } from '../../storage/config.js';
import { directoryFlag } from '../command.js';
import { pgVersionFlag } from '../flags/flags.js';
import { apiKey, textIn } from '../flags/input-files.js';
import { parseServerWords } from '../flags/server-options.js';
import { creationOf, SCRIPT_DIRECTORY } from './creation-settings.js';
import { backupWish, restoreWish, sslSettings, upkeepFlags } from './serve-upkeep.js';
import { withoutEffect } from './without-effect.js';
import { variablesOf } from '../inputs/variables.js';

const SECRET_LENGTH_MIN = 16;
const API_PORT = 8080;
const SQL_PORT = 4444;

const text = (
  env: string,
  helpValue: string,
  description: string,
): Interfaces.OptionFlag<string | undefined> => Flags.string({ env, helpValue, description });
const port = (env: string, description: string, min = 1): Interfaces.OptionFlag<number | undefined> =>
  Flags.integer({ env, helpValue: 'PORT', description, min, max: 65_535 });
const defaultPort = (
  env: string,
  description: string,
  number: number,
  min = 1,
): Interfaces.OptionFlag<number> =>
  Flags.integer({ env, helpValue: 'PORT', description, min, max: 65_535, default: number });

export const serveFlags = {
  ...directoryFlag,
  'cache-dir': text(
    'AURORA_CACHE_DIR',
    'DIR',
    "directory for the compute's files, which may be lost (default: in the cluster's)",
  ),
  peers: text(
    'AURORA_PEERS',
    'HOST[:PORT],...',
    'all hosts of the cluster, this one too (default: this host alone)',
  ),
  'secret-file': text(
    'AURORA_SECRET_FILE',
    'FILE',
    `file with the secret that the peers share, at least ${SECRET_LENGTH_MIN} characters (default: AURORA_SECRET)`,
  ),
  listen: text(
    'AURORA_LISTEN',
    'ADDRESS',
    'address to listen on (default: all with --peers, else 127.0.0.1)',
  ),
  advertise: text(
    'AURORA_ADVERTISE',
    'HOST[:PORT]',
    "name by which other hosts reach this one, and its storage node's port (default: its name in --peers)",
  ),
  name: text('AURORA_NAME', 'NAME', "name of this host's compute (default: after the host's)"),
  username: Flags.string({
    char: 'U',
    env: 'POSTGRES_USER',
    helpValue: 'NAME',
    description: 'superuser of a new cluster (default: postgres)',
  }),
  'password-file': text(
    'POSTGRES_PASSWORD_FILE',
    'FILE',
    "file with that superuser's password (default: POSTGRES_PASSWORD)",
  ),
  database: text('POSTGRES_DB', 'NAME', "database that a new cluster gets (default: the superuser's name)"),
  'init-dir': text(
    'AURORA_INIT_DIR',
    'DIR',
    `directory with the initialization scripts of a new cluster (default: ${SCRIPT_DIRECTORY}, if it exists)`,
  ),
  'pg-version': {
    ...pgVersionFlag('major version of PostgreSQL for a new cluster'),
    env: 'AURORA_PG_VERSION',
  },
  port: Flags.integer({
    char: 'p',
    env: 'AURORA_PORT',
    helpValue: 'PORT',
    min: 1,
    max: 65_535,
    description: `port of this host's PostgreSQL (default: as before, or ${DEFAULT_PORT})`,
  }),
  gateway: Flags.boolean({ allowNo: true, description: 'run a gateway (default: AURORA_GATEWAY, or on)' }),
  'gateway-port': defaultPort('AURORA_GATEWAY_PORT', "the gateway's port for clients that write", 6432),
  'read-port': defaultPort('AURORA_READ_PORT', "the gateway's port for clients that only read", 6433),
  branches: Flags.boolean({
    allowNo: true,
    description:
      'the gateway also serves branches, to clients that name one (default: AURORA_BRANCHES, or on without --peers)',
  }),
  'public-address': text(
    'AURORA_PUBLIC_ADDRESS',
    'HOST:PORT',
    "the gateway's address in the URLs of branches (default: --advertise or localhost, and --gateway-port)",
  ),
  'api-port': port(
    'AURORA_API_PORT',
    `port of the HTTP API, whose key is AURORA_API_KEY or else the password, until that is changed; 0: none (default: ${API_PORT} with a password and without --peers)`,
    0,
  ),
  'sql-port': port(
    'AURORA_SQL_PORT',
    `port for Neon's serverless driver; 0: none (default: ${SQL_PORT} with a password and without --peers)`,
    0,
  ),
  'plain-http': Flags.boolean({
    allowNo: true,
    description:
      'serve those two ports without TLS on any address, not only on loopback (default: AURORA_PLAIN_HTTP, or off)',
  }),
  'http-port': defaultPort(
    'AURORA_HTTP_PORT',
    'port for /live, /ready, /health and /metrics; 0: none',
    6480,
    0,
  ),
  'peer-port': defaultPort('AURORA_PEER_PORT', 'port for the other hosts of --peers', DEFAULT_PEER_PORT),
  'compute-metrics-port': port(
    'AURORA_COMPUTE_METRICS_PORT',
    "port for the compute's metrics (default: none)",
  ),
  'storage-metrics-port': port(
    'AURORA_STORAGE_METRICS_PORT',
    "port for the storage node's metrics (default: none)",
  ),
  ...upkeepFlags,
  drain: Flags.integer({
    env: 'AURORA_DRAIN',
    helpValue: 'SECONDS',
    description: "time that the gateway's sessions may continue at a stop",
    default: 10,
    min: 0,
    max: 86_400,
  }),
};

export type ServeFlags = Interfaces.InferredFlags<typeof serveFlags>;

/** Kubernetes gives every pod AURORA_PORT=tcp://... for a service "aurora", and so on. Call it before parsing. */
export function dropServiceLinks(): void {
  for (const [name, value] of Object.entries(process.env))
    if (/^AURORA_\w*PORT$/.test(name) && value?.startsWith('tcp://')) delete process.env[name];
}

/** `serverWords`: the arguments for PostgreSQL. Throws USAGE_*. */
export function serveSettings(
  root: string,
  flags: ServeFlags,
  serverWords: readonly string[],
  warn: (line: string) => void,
): ServeSettings {
  const peers = peersOf(flags);
  const isAlone = !peers;
  const wanted = flags.listen ?? (isAlone ? LOOPBACK : '0.0.0.0');
  const { listen, advertise } = networkOf(wanted, flags.advertise ?? 'localhost')!;
  const creation = creationOf(root, flags, warn);
  const isPlainHttp = isOn(flags['plain-http'], 'AURORA_PLAIN_HTTP') ?? false;
  const hasGateway = isOn(flags.gateway, 'AURORA_GATEWAY') ?? true;
  const hasBranches = isOn(flags.branches, 'AURORA_BRANCHES') ?? (isAlone || Boolean(flags['sql-port']));
  const publicAddress = addressOf(flags['public-address']);
  const ownName = flags.advertise === undefined && !isEverywhere(listen) ? listen : advertise;
  const ssl = sslSettings({ ...flags, ssl: isOn(flags.ssl, 'AURORA_SSL') }, !isAlone, [
    ...(peers ? peers.hosts.map(({ host }) => host) : [ownName]),
    ...(publicAddress ? [publicAddress.host] : []),
  ]);
  const mayServeHttp = ssl !== null || isPlainHttp || isLoopback(listen);
  const webPort = (flag: 'api-port' | 'sql-port', usual: number, isPossible = true): number | null => {
    const number = flags[flag] ?? (isAlone && isPossible && creation.password !== null ? usual : 0);
    if (number === 0) return null;
    if (!isPossible) throw new DbError('USAGE_CONFIG', `--${flag} needs a gateway with --branches`);
    if (mayServeHttp) return number;
    const problem = `--${flag} needs --ssl, --ssl-cert or --plain-http, because ${listen} is not a loopback address`;
    if (flags[flag] !== undefined) throw new DbError('USAGE_TLS_REQUIRED', problem);
    warn(`note: port ${number} stays closed: ${problem}`);
    return null;
  };
  const apiPort = webPort('api-port', API_PORT);
  const sqlPort = webPort('sql-port', SQL_PORT, hasGateway && hasBranches);
  const publicHost = flags.advertise !== undefined || isEverywhere(listen) ? advertise : listen;
  if (flags.name !== undefined && !/^\w[\w-]{0,31}$/.test(flags.name))
    throw new DbError('USAGE_COMPUTE_NAME', `invalid compute name "${flags.name}"`, {
      hint: 'Use 1 to 32 letters, digits, "-" or "_"; no "-" first.',
    });
  const settings: ServeSettings = {
    root: path.resolve(root),
    cacheDir: flags['cache-dir'] === undefined ? null : path.resolve(flags['cache-dir']),
    name: flags.name,
    listen,
    isListenGiven: flags.listen !== undefined,
    advertise: flags.advertise,
    port: flags.port,
    peers,
    creation,
    serverSettings: serverSettingsOf(serverWords, listen),
    httpPort: flags['http-port'] || null,
    gateway: hasGateway
      ? {
          port: flags['gateway-port'],
          readPort: flags['read-port'],
          hasBranches,
          sqlPort,
          publicAddress:
            publicAddress ?? (isAlone ? { host: publicHost, port: flags['gateway-port'] } : null),
          drainMs: flags.drain * 1000,
        }
      : null,
    api: apiPort === null ? null : { port: apiPort, key: givenKey(isAlone ? creation.password : null) },
    isPlainHttp,
    ssl,
    backups: backupWish(flags),
    restore: restoreWish(flags),
  };
  for (const line of withoutEffect(flags, settings, process.env)) warn(`warning: ${line}`);
  return settings;
}

/** Makes this process's environment the one that its daemons are to inherit. Throws USAGE_CONFIG. */
export function prepareEnvironment(flags: ServeFlags, { listen }: ServeSettings): void {
  // No daemon needs them, and PostgreSQL's superusers could read them.
  for (const name of variablesOf('secret')) delete process.env[name];
  for (const [variable, metricsPort] of [
    ['AURORA_COMPUTE_SETTINGS', flags['compute-metrics-port']],
    ['AURORA_STORAGE_SETTINGS', flags['storage-metrics-port']],
  ] as const) {
    const settings = environmentSettings(variable);
    if (metricsPort !== undefined)
      process.env[variable] = JSON.stringify({ ...settings, metricsPort, metricsHost: listen });
  }
}

/** Throws USAGE_BAD_OPTION. */
function serverSettingsOf(words: readonly string[], listen: string): Record<string, string> {
  // Containers are often given this option, and listen on all addresses anyway.
  const isMet = (at: number): boolean =>
    isEverywhere(listen) &&
    words[at] === '-c' &&
    /^listen_addresses=(\*|0\.0\.0\.0)$/.test(words[at + 1] ?? '');
  const { settings, port: given } = parseServerWords(words.filter((_, at) => !isMet(at) && !isMet(at - 1)));
  if (given === undefined) return settings;
  throw new DbError('USAGE_BAD_OPTION', 'the port cannot be given among the options for PostgreSQL', {
    hint: 'Clients connect to the gateway: set AURORA_GATEWAY_PORT. The port of PostgreSQL itself is AURORA_PORT.',
  });
}

function peersOf(flags: ServeFlags): PeerSettings | null {
  if (flags.peers === undefined) return null;
  const hosts = parsePeers(flags.peers, flags['peer-port']);
  const file = flags['secret-file'];
  const variable = process.env['AURORA_SECRET'] ?? '';
  const secret = (): string => {
    const value = (file === undefined ? variable : textIn(file, 'USAGE_SECRET')).trim();
    if (value.length >= SECRET_LENGTH_MIN) return value;
    throw new DbError('USAGE_SECRET', `--peers needs a secret of at least ${SECRET_LENGTH_MIN} characters`, {
      hint: 'Give all hosts the same one, in AURORA_SECRET or --secret-file. To make one: openssl rand -hex 32',
    });
  };
  secret();
  return { hosts, port: flags['peer-port'], secret };
}

function addressOf(address: string | undefined): { host: string; port: number } | null {
  const endpoint = address === undefined ? null : endpointOf(address);
  if (address === undefined || endpoint) return endpoint;
  throw new DbError('USAGE_ADDRESS', `invalid address "${address}"`, { hint: 'Use HOST:PORT.' });
}

function isOn(flag: boolean | undefined, variable: string): boolean | undefined {
  const said = process.env[variable];
  if (flag !== undefined || !said) return flag;
  if (/^(on|true|yes|1)$/i.test(said)) return true;
  if (/^(off|false|no|0)$/i.test(said)) return false;
  throw new DbError('USAGE_CONFIG', `environment variable ${variable} must be on or off, not "${said}"`);
}

function givenKey(password: string | null): NonNullable<ServeSettings['api']>['key'] {
  const own = apiKey();
  if (own !== undefined) return { text: own, isPassword: false };
  return password === null ? undefined : { text: password, isPassword: true };
}
