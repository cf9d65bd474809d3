#!/usr/bin/env node
/**
 * Writes docs/REFERENCE.md from the sources: settings of the daemons, environment variables, error codes.
 * It is checked in, because it is read where nothing is built; a test runs this with --check, which only
 * compares, and fails when the page is out of date.
 *
 *   node bin/make-reference.js [--check]      (needs no build)
 */
import { code, prose, table, writePage } from './reference/markdown.js';
import { declared, docOf, filesIn, propertiesOf, treeOf, typeText, valueOf } from './reference/sources.js';

/** Variables and their purposes. Each must be in the sources, and each AURORA_... of the sources must be here. */
const ENVIRONMENT = [
  [['AURORA_HOME'], 'Directory of the cluster, as with `-D`.'],
  [['AURORA_API_KEY'], 'The key for the [API server](API.md) that `--api` names.'],
  [
    ['AURORA_PG_BINDIR'],
    'Directory of the programs of the PostgreSQL to use for its major version, in place of the first that is found.',
  ],
  [['AURORA_LOG_LEVEL'], 'How much daemons that are started now log; see `logLevel` above.'],
  [['AURORA_STORAGE_SETTINGS'], 'Settings for storage nodes that are started now, as a JSON object.'],
  [['AURORA_COMPUTE_SETTINGS'], 'Settings for computes that are started now, as a JSON object.'],
  [
    [
      'AURORA_CACHE_DIR',
      'AURORA_PEERS',
      'AURORA_SECRET_FILE',
      'AURORA_LISTEN',
      'AURORA_ADVERTISE',
      'AURORA_NAME',
      'AURORA_PG_VERSION',
      'AURORA_PORT',
      'AURORA_GATEWAY',
      'AURORA_GATEWAY_PORT',
      'AURORA_READ_PORT',
      'AURORA_BRANCHES',
      'AURORA_PUBLIC_ADDRESS',
      'AURORA_API_PORT',
      'AURORA_SQL_PORT',
      'AURORA_PLAIN_HTTP',
      'AURORA_HTTP_PORT',
      'AURORA_PEER_PORT',
      'AURORA_COMPUTE_METRICS_PORT',
      'AURORA_STORAGE_METRICS_PORT',
      'AURORA_DRAIN',
    ],
    'For [`aurora serve`](SERVICE.md): as with the flags of those names.',
  ],
  [['AURORA_SECRET'], 'For `aurora serve`: the secret that its peers share.'],
  [
    ['AURORA_API_KEY_FILE'],
    'For `aurora serve`: a file with the key that its API accepts, in place of `AURORA_API_KEY`.',
  ],
  [['AURORA_GATEWAY_SERVED'], 'Set by `aurora serve` for its gateway.'],
  [
    ['AURORA_SSL', 'AURORA_SSL_HOSTS', 'AURORA_SSL_CERT', 'AURORA_SSL_KEY'],
    'For `aurora serve`: TLS for clients, as with the flags of those names.',
  ],
  [
    [
      'AURORA_BACKUP_TO',
      'AURORA_BACKUP_SCHEDULE',
      'AURORA_BACKUP_RETENTION',
      'AURORA_BACKUP_PASSPHRASE_FILE',
    ],
    'For `aurora serve`: backups, as with the flags of those names.',
  ],
  [['AURORA_BACKUP_PASSPHRASE'], 'Passphrase that encrypts and decrypts backups.'],
  [
    ['AURORA_CERTIFICATE_DAYS'],
    "Lifetime of the certificates that the cluster's CA issues from now on (default: 365). They are renewed in its last third.",
  ],
  [['AURORA_REDO_VERIFY'], '`on` or `off`: overrides `redoVerify` of storage nodes that are started now.'],
  [
    ['AURORA_NODE_OPTIONS'],
    'Options of Node.js for daemons that are started now, also those that `NODE_OPTIONS` does not take.',
  ],
  [
    ['AURORA_COMPILED_DAEMONS'],
    '`1`: commands that run from the TypeScript sources start the daemons as they were built. For tests.',
  ],
  [
    ['AURORA_PORT_CLAIMS'],
    'A directory in which automatically chosen ports are recorded, so that programs that create many clusters never get one port twice.',
  ],
  [
    ['AURORA_WARM_START'],
    '`off`: computes that are started now always start cold; `keepCache` defaults to false, and `prewarmBytes` to 0.',
  ],
  [
    ['AURORA_POOL_SIZE', 'AURORA_POOL_DIR'],
    'For storage nodes that are started now, in place of what `aurora storage pool` has set: the size of the [page pool](MEMORY.md), such as `2GB` or `auto` (`0`: none), and its directory.',
  ],
  [
    ['AURORA_FABRIC'],
    'Likewise `tcp`, `verbs` or `off`: how they serve their pool as [remote memory](MEMORY.md#remote-memory), without encryption.',
  ],
  [
    ['AURORA_POOL_CHECK'],
    'A file. Daemons that are started now compare every page from the pool with the page that storage builds, and append differences to it. For tests.',
  ],
  [['AURORA_RESTART'], '`off`: storage nodes and gateways that are started now stay down when they die.'],
  [
    ['AURORA_DEATHS', 'AURORA_GATEWAY_WORKER'],
    'Set by storage nodes and gateways for the processes that replace them.',
  ],
  [['AURORA_PID_FILE'], 'Set by the commands: where a daemon that they start writes its process id.'],
  [
    [
      'AURORA_DOOR_SOCKET',
      'AURORA_DOOR_CONTROL',
      'AURORA_DOOR_METRICS_HOST',
      'AURORA_DOOR_METRICS_PORT',
      'AURORA_WOKEN',
    ],
    'Set by a compute that sleeps, for its activator and for the daemons that the activator starts.',
  ],
  [['AURORA_LOG_FILE'], 'Set by the commands: the log that such a daemon opens again after a rotation.'],
  [['AURORA_SPARE'], 'Set by the commands: the compute of a new branch waits until its start is due.'],
  [
    [
      'AURORA_PAGEIN_DATA',
      'AURORA_PAGEIN_MAPS',
      'AURORA_PAGEIN_SOCKET',
      'AURORA_PAGEIN_TIMEOUT_MS',
      'AURORA_PAGEIN_WALGATE',
      'AURORA_PAGEIN_SWEEPS',
      'AURORA_PAGEIN_SWEEPER',
      'AURORA_PAGEIN_PREWARM',
      'AURORA_PAGEIN_PROBE',
      'AURORA_PAGEIN_DOOR',
      'AURORA_PAGEIN_SUPERUSER',
      'AURORA_PDEATHSIG',
      'AURORA_PARENT_PID',
    ],
    'Set by the compute daemon for the library in PostgreSQL: [page-in protocol](../src/compute/pagein/PROTOCOL.md).',
  ],
  [
    ['AURORA_LAB_DISK_PORT', 'AURORA_LAB_DISK_SECRET', 'AURORA_LAB_DISK_DATA', 'AURORA_LAB_DISK_MAPS'],
    'Set by the laboratory for a PostgreSQL whose disk is elsewhere.',
  ],
  [
    ['CC'],
    'C compiler for the page-in library, which is compiled on first use, and for the laboratory (default: `cc`).',
  ],
  [
    ['XDG_CACHE_HOME'],
    'Where the compiled library is kept, in a directory `openaurora` (default: `~/.cache`).',
  ],
  [
    ['PGHOST', 'PGPORT', 'PGUSER', 'PGDATABASE', 'PGPASSWORD'],
    "As in PostgreSQL's programs, for commands that connect to the server. `aurora psql --help=variables` lists those of psql.",
  ],
  [['NO_COLOR'], 'When set, output has no colours.'],
  [['DEBUG'], 'When set, failures print their stack trace too.'],
];

const BYTES = { GiB: 1024 ** 3, MiB: 1024 ** 2, KiB: 1024 };
const MILLISECONDS = { d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000 };

/** " (64 MiB)" for 67108864 bytes, " (10 min)" for 600000 ms; '' where the number says it as well. */
function readable(name, value) {
  const units = /bytes/i.test(name) ? BYTES : /Ms$/.test(name) ? MILLISECONDS : {};
  const fitting = Object.entries(units).find(([, size]) => value >= size && value % size === 0);
  return fitting ? ` (${value / fitting[1]} ${fitting[0]})` : '';
}

function defaultText(property, value) {
  if (value === undefined) return property.questionToken ? '' : '**required**';
  return code(JSON.stringify(value)) + readable(property.name.text, value);
}

/** Rows for the properties of a type; those of a group of settings have its name before theirs. */
function settingRows(type, defaults, group = '') {
  return propertiesOf(type).flatMap((property) => {
    const name = group + property.name.text;
    const value = defaults[property.name.text];
    const isGroup = value !== null && typeof value === 'object' && propertiesOf(property.type).length > 0;
    if (isGroup) return settingRows(property.type, value, `${name}.`);
    const text = typeText(property.type);
    if (text.includes('=>')) return []; // for programs, not for a file
    if (docOf(property) === '')
      throw new Error(`${property.getSourceFile().fileName}: ${name} has no doc comment`);
    return [[code(name), code(text), defaultText(property, value), prose(docOf(property))]];
  });
}

function settings(file, type, defaults) {
  const constant = (name) => valueOf(declared(name, treeOf(file)).initializer);
  const rows = settingRows(declared(type, treeOf(file)), defaults(constant));
  return table(['Name', 'Type', 'Default', 'What it is'], rows);
}

/** Throws when the list above is not that of the sources. */
function environment() {
  const text = filesIn(['commands', 'lab', 'src'], /\.(?:tsx?|js|c|h)$/)
    .map(([, content]) => content)
    .join('\n');
  const read = new Set([...text.matchAll(/(?:['"]|\benv\.)([A-Z][A-Z0-9_]+)\b/g)].map((match) => match[1]));
  const listed = ENVIRONMENT.flatMap(([names]) => names);
  const missing = [...read].filter((name) => name.startsWith('AURORA_') && !listed.includes(name));
  const gone = listed.filter((name) => !read.has(name));
  if (missing.length > 0)
    throw new Error(`add to ENVIRONMENT in bin/make-reference.js: ${missing.join(', ')}`);
  if (gone.length > 0)
    throw new Error(`nothing reads these of ENVIRONMENT in bin/make-reference.js: ${gone.join(', ')}`);
  return table(
    ['Name', 'What it is for'],
    ENVIRONMENT.map(([names, about]) => [names.map(code).join(', '), about]),
  );
}

function gatewayMetrics() {
  const metrics = valueOf(declared('GATEWAY_METRICS', treeOf('src/gateway/metrics.ts')).initializer);
  const rows = Object.entries(metrics).map(([name, { help, labelNames = [] }]) => [
    code(`aurora_gateway_${name}`),
    labelNames.map(code).join(', '),
    prose(help),
  ]);
  return table(['Name', 'Labels', 'What it is'], rows);
}

function errors() {
  const { initializer } = declared('ERROR_CODES', treeOf('src/engine/error-codes.ts'));
  const kinds = initializer.properties.map((kind) => {
    const rows = Object.entries(valueOf(kind.initializer)).map(([name, text]) => [code(name), prose(text)]);
    return `### Kind ${code(kind.name.text)}\n\n${prose(docOf(kind))}\n\n${table(['Code', 'Meaning'], rows)}`;
  });
  return kinds.join('\n\n');
}

function page() {
  return `# Reference

This page is generated from the sources by \`node bin/make-reference.js\`; edit those. What the commands print with \`--json\` is on a page of its own: [JSON](JSON.md).
Commands and their flags are in \`aurora COMMAND --help\` and \`man aurora-COMMAND\`.

- [Settings of the storage daemon](#settings-of-the-storage-daemon)
- [Settings of the compute daemon](#settings-of-the-compute-daemon)
- [Environment variables](#environment-variables)
- [Metrics of the gateway](#metrics-of-the-gateway)
- [Error codes](#error-codes)

## Settings of the storage daemon

Each daemon is started with a JSON file of settings, which the commands write. To change some of them, name them in an environment variable when the daemons are started; a dot in a name below stands for an object in an object:

\`\`\`sh
AURORA_STORAGE_SETTINGS='{"retention": {"timeMs": 3600000}}' aurora start
\`\`\`

Names that end in \`Ms\` are milliseconds.

${settings('src/storage/config.ts', 'StorageConfig', (constant) => constant('STORAGE_DEFAULTS'))}

## Settings of the compute daemon

As above, with \`AURORA_COMPUTE_SETTINGS\`. PostgreSQL's own settings are changed with \`aurora config set\`.

${settings('src/compute/config.ts', 'ComputeConfig', (constant) => ({ ...constant('DEFAULTS'), failover: constant('DEFAULT_FAILOVER') }))}

## Environment variables

${environment()}

## Metrics of the gateway

They are at \`/metrics\` on its \`--http-port\`, with the [expiry times of its certificates](OPERATIONS.md#tls-and-the-secret). The label \`purpose\` is \`write\` or \`read\`.

${gatewayMetrics()}

## Error codes

Codes are stable: with \`--json\` a failure has its code in \`error.code\`, and the daemons' logs have it in \`code\`. The message names the object, and the hint says what to do.

${errors()}
`;
}

writePage('docs/REFERENCE.md', 'bin/make-reference.js', page());
