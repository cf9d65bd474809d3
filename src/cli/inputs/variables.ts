/**
 * The table of environment variables. The check of the environment and docs/reference/REFERENCE.md are made from it, and a test
 * fails if the sources read an AURORA_ or POSTGRES_ variable that is not here.
 */

/** `internal`: one of our processes sets it for another. `foreign`: other programs read it too, and it is left as it is. */
export type VariableKind = 'setting' | 'secret' | 'internal' | 'foreign';

interface Variables {
  readonly names: readonly string[];
  readonly kind: VariableKind;
  readonly about: string;
}

const VARIABLES: readonly Variables[] = [
  { names: ['AURORA_HOME'], kind: 'setting', about: 'Directory of the cluster, as with `-D`.' },
  {
    names: ['AURORA_API_KEY'],
    kind: 'secret',
    about:
      'The key for the [API server](../use/API.md) that `--api` names. For `aurora serve`: a key that its API accepts.',
  },
  {
    names: ['AURORA_PG_BINDIR'],
    kind: 'setting',
    about:
      'Directory of the programs of the PostgreSQL to use for its major version, in place of the first that is found.',
  },
  {
    names: ['AURORA_LOG_LEVEL'],
    kind: 'setting',
    about: 'How much daemons that are started now log; see `logLevel` above.',
  },
  {
    names: ['AURORA_STORAGE_SETTINGS'],
    kind: 'setting',
    about: 'Settings for storage nodes that are started now, as a JSON object.',
  },
  {
    names: ['AURORA_COMPUTE_SETTINGS'],
    kind: 'setting',
    about: 'Settings for computes that are started now, as a JSON object.',
  },
  {
    names: [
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
    kind: 'setting',
    about: 'For [`aurora serve`](../operate/SERVICE.md): as with the flags of those names.',
  },
  { names: ['AURORA_SECRET'], kind: 'secret', about: 'For `aurora serve`: the secret that its peers share.' },
  {
    names: ['POSTGRES_PASSWORD'],
    kind: 'secret',
    about: "For `aurora serve`: the password of a new cluster's superuser.",
  },
  {
    names: [
      'POSTGRES_PASSWORD_FILE',
      'POSTGRES_USER',
      'POSTGRES_DB',
      'POSTGRES_INITDB_ARGS',
      'POSTGRES_HOST_AUTH_METHOD',
      'POSTGRES_USER_FILE',
      'POSTGRES_DB_FILE',
      'POSTGRES_INITDB_ARGS_FILE',
      'AURORA_INIT_DIR',
    ],
    kind: 'setting',
    about: "For `aurora serve`: a new cluster, [as in PostgreSQL's image](../operate/SERVICE.md#settings).",
  },
  {
    names: ['POSTGRES_INITDB_WALDIR'],
    kind: 'setting',
    about: 'It has no effect, and `aurora serve` says so.',
  },
  { names: ['PGDATA'], kind: 'foreign', about: 'Likewise: the data is in `AURORA_HOME`.' },
  {
    names: ['LANG', 'TZ'],
    kind: 'foreign',
    about: "The locale and the time zone of a new cluster, as for PostgreSQL's initdb.",
  },
  {
    names: ['AURORA_API_KEY_FILE'],
    kind: 'setting',
    about: 'A file with the key, in place of `AURORA_API_KEY`.',
  },
  { names: ['AURORA_GATEWAY_SERVED'], kind: 'internal', about: 'Set by `aurora serve` for its gateway.' },
  {
    names: ['AURORA_SSL', 'AURORA_SSL_HOSTS', 'AURORA_SSL_CERT', 'AURORA_SSL_KEY'],
    kind: 'setting',
    about: 'For `aurora serve`: TLS for clients, as with the flags of those names.',
  },
  {
    names: [
      'AURORA_BACKUP_TO',
      'AURORA_BACKUP_SCHEDULE',
      'AURORA_BACKUP_BASE_EVERY',
      'AURORA_BACKUP_RETENTION',
    ],
    kind: 'setting',
    about: 'For `aurora serve`: backups, as with the flags of those names.',
  },
  {
    names: ['AURORA_RESTORE_FROM', 'AURORA_RESTORE_TARGET'],
    kind: 'setting',
    about:
      'For `aurora serve`: the backups that a new cluster is made from, as with the flags of those names.',
  },
  {
    names: ['AURORA_BACKUP_PASSPHRASE'],
    kind: 'secret',
    about: 'Passphrase that encrypts and decrypts backups.',
  },
  { names: ['AURORA_BACKUP_PASSPHRASE_FILE'], kind: 'setting', about: 'A file with that passphrase.' },
  {
    names: ['AURORA_CERTIFICATE_DAYS'],
    kind: 'setting',
    about:
      "Lifetime of the certificates that the cluster's CA issues from now on (default: 365). They are renewed in its last third.",
  },
  {
    names: ['AURORA_REDO_VERIFY'],
    kind: 'setting',
    about: '`on` or `off`: overrides `redoVerify` of storage nodes that are started now.',
  },
  {
    names: ['AURORA_NODE_OPTIONS'],
    kind: 'setting',
    about:
      'Options of Node.js for daemons that are started now, also those that `NODE_OPTIONS` does not take.',
  },
  {
    names: ['AURORA_COMPILED_DAEMONS'],
    kind: 'setting',
    about:
      '`1`: commands that run from the TypeScript sources start the daemons as they were built. For tests.',
  },
  {
    names: ['AURORA_PORT_CLAIMS'],
    kind: 'setting',
    about:
      'A directory in which automatically chosen ports are recorded, so that programs that create many clusters never get one port twice.',
  },
  {
    names: ['AURORA_WARM_START'],
    kind: 'setting',
    about:
      '`off`: computes that are started now always start cold; `keepCache` defaults to false, and `prewarmBytes` to 0.',
  },
  {
    names: ['AURORA_POOL_SIZE', 'AURORA_POOL_DIR'],
    kind: 'setting',
    about:
      'For storage nodes that are started now, in place of what `aurora storage pool` has set: the size of the [page pool](../operate/MEMORY.md), such as `2GB` or `auto` (`0`: none), and its directory.',
  },
  {
    names: ['AURORA_FABRIC'],
    kind: 'setting',
    about:
      'Likewise `tcp`, `verbs` or `off`: how they serve their pool as [remote memory](../operate/MEMORY.md#remote-memory), without encryption.',
  },
  {
    names: ['AURORA_POOL_CHECK'],
    kind: 'setting',
    about:
      'A file. Daemons that are started now compare every page from the pool, every write that they drop, and every block that a warm start adopts, with the page that storage builds. They append differences to it, and their counts to `FILE.counts`. For tests.',
  },
  {
    names: ['AURORA_RESTART'],
    kind: 'setting',
    about: '`off`: storage nodes and gateways that are started now stay down when they die.',
  },
  {
    names: ['AURORA_DEATHS', 'AURORA_GATEWAY_WORKER'],
    kind: 'internal',
    about: 'Set by storage nodes and gateways for the processes that replace them.',
  },
  {
    names: ['AURORA_PID_FILE'],
    kind: 'internal',
    about: 'Set by the commands: where a daemon that they start writes its process id.',
  },
  {
    names: [
      'AURORA_ACTIVATOR_SOCKET',
      'AURORA_ACTIVATOR_CONTROL',
      'AURORA_ACTIVATOR_METRICS_HOST',
      'AURORA_ACTIVATOR_METRICS_PORT',
      'AURORA_WOKEN',
    ],
    kind: 'internal',
    about: 'Set by a compute that sleeps, for its activator and for the daemons that the activator starts.',
  },
  {
    names: ['AURORA_LOG_FILE'],
    kind: 'internal',
    about: 'Set by the commands: the log that such a daemon opens again after a rotation.',
  },
  {
    names: ['AURORA_DAEMON_DIRECTORY', 'AURORA_INSTALLATION'],
    kind: 'internal',
    about:
      'Set by the commands: the directory that such a daemon belongs to, and that of the links to the last installation that was used.',
  },
  {
    names: ['AURORA_DEV'],
    kind: 'internal',
    about: "Set by `aurora dev`: its command's database, which the `aurora` commands under it then mean.",
  },
  {
    names: ['AURORA_SPARE'],
    kind: 'internal',
    about: 'Set by the commands: a daemon that was spawned early waits until its start is due.',
  },
  {
    names: [
      'AURORA_PAGEIN_DATA',
      'AURORA_PAGEIN_MAPS',
      'AURORA_PAGEIN_SOCKET',
      'AURORA_PAGEIN_TIMEOUT_MS',
      'AURORA_PAGEIN_WALGATE',
      'AURORA_PAGEIN_SWEEPS',
      'AURORA_PAGEIN_SWEEPER',
      'AURORA_PAGEIN_PREWARM',
      'AURORA_PAGEIN_PROBE',
      'AURORA_PAGEIN_ACTIVATOR',
      'AURORA_PAGEIN_KEEP',
      'AURORA_PAGEIN_DROPS_HINTS',
      'AURORA_PAGEIN_SUPERUSER',
      'AURORA_PAGEIN_MAIN_SOCKETS',
      'AURORA_PAGEIN_HBA',
      'AURORA_PAGEIN_IDENT',
      'AURORA_PAGEIN_FALLBACK',
      'AURORA_PAGEIN_GATEWAY_KEY',
      'AURORA_PAGEIN_ALLOWED',
      'AURORA_PAGEIN_CONFINED',
      'AURORA_PAGEIN_MASKED',
      'AURORA_PAGEIN_KEEPS_PASSWORD',
      'AURORA_PAGEIN_OWN_HOSTS',
      'AURORA_PAGEIN_OWN_SOCKETS',
      'AURORA_PAGEIN_CERTIFICATE',
      'AURORA_PDEATHSIG',
      'AURORA_PARENT_PID',
    ],
    kind: 'internal',
    about:
      'Set by the compute daemon for the library in PostgreSQL: [page-in protocol](../../src/compute/pagein/PROTOCOL.md).',
  },
  {
    names: [
      'AURORA_LAB_DISK_HOST',
      'AURORA_LAB_DISK_PORT',
      'AURORA_LAB_DISK_SECRET',
      'AURORA_LAB_DISK_DATA',
      'AURORA_LAB_DISK_MAPS',
      'AURORA_LAB_DISK_CACHE',
    ],
    kind: 'internal',
    about: 'Set by the laboratory for a PostgreSQL whose disk is elsewhere.',
  },
  {
    names: ['CC'],
    kind: 'foreign',
    about:
      'C compiler for the page-in library, which is compiled on first use, and for the laboratory (default: `cc`).',
  },
  {
    names: ['XDG_CACHE_HOME'],
    kind: 'foreign',
    about: 'Where the compiled library is kept, in a directory `openaurora` (default: `~/.cache`).',
  },
  {
    names: ['XDG_DATA_HOME'],
    kind: 'foreign',
    about:
      'Where a fetched PostgreSQL is kept, and the sockets of a cluster whose path is too long for them, in a directory `openaurora` (default: `~/.local/share`).',
  },
  {
    names: ['PGHOST', 'PGPORT', 'PGUSER', 'PGDATABASE', 'PGPASSWORD'],
    kind: 'foreign',
    about:
      "As in PostgreSQL's programs, for commands that connect to the server. `aurora psql --help=variables` lists those of psql.",
  },
  { names: ['NO_COLOR'], kind: 'foreign', about: 'When set, output has no colours.' },
  { names: ['DEBUG'], kind: 'foreign', about: 'When set, failures print their stack trace too.' },
];

export function variablesOf(...kinds: VariableKind[]): string[] {
  return VARIABLES.flatMap(({ names, kind }) => (kinds.includes(kind) ? names : []));
}
