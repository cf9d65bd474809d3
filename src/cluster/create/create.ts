/**
 * Creates a cluster. A data directory, either new from PostgreSQL's initdb or an existing one, is imported
 * into every storage node. The manifest is written last.
 */
import { randomUUID } from 'node:crypto';
import { promises as fs, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { namedFiles } from '../../compute/files/named-files.js';
import { bundlesOf } from '../../compute/files/volume-bundles.js';
import { assertPageinAvailable, usablePagein } from '../../compute/pagein/build.js';
import { refuseCustomRmgrs } from '../../compute/postgres/custom-rmgr.js';
import { createFirstDatabase, runInitdb } from '../../postgres/initdb.js';
import {
  assertSupportedPlatform,
  defaultMajor,
  findPostgres,
  giveTo,
  type PgInstall,
} from '../../postgres/install.js';
import { refuseNewInFile } from '../../compute/postgres/refused-settings.js';
import { FIXED_VALUES } from '../../compute/postgres/settings.js';
import { withoutEffect } from '../../compute/settings/without-effect.js';
import { DbError } from '../../base/errors.js';
import { labVolumeId } from '../../engine/lab/switches.js';
import { requestedMajor, type Major } from '../../engine/majors.js';
import type { Striping } from '../../engine/placement/striping.js';
import { syncPath } from '../../base/sync-path.js';
import { addressText } from '../../net/routes.js';
import type { Endpoint } from '../../net/storage-client.js';
import { loadFileSecret, newSecret } from '../../net/security/secret.js';
import { TlsCredentials, type TlsFiles, type TlsIdentity } from '../../net/security/tls.js';
import { majorOfDirectory } from '../../storage/import/import-source.js';
import { createNodes, openSourceCluster } from '../../storage/import/import.js';
import { walDirectoryOf } from '../../storage/wal-directory.js';
import type { Say } from '../operation/operation.js';
import { withBindir } from '../records/cluster-record.js';
import { makeComputeDirectories, outsideNotice } from '../files/compute-directories.js';
import { clusterLayout, storageDir, type ClusterLayout } from '../directory/layout.js';
import { Manifest, type ClusterTls, type StorageNodeInfo, type VolumeInfo } from '../records/manifest.js';
import { checkWalDirectory, moveWal } from '../files/move-wal.js';
import { assertEmpty, NewClusterDirectory } from '../files/new-directory.js';
import { nodeAddress, type Network } from '../network.js';
import { checkGivenTls } from '../tls/access.js';
import { CertificateAuthority, hostNames } from '../tls/certificates.js';
import { fillNodes, type FillOptions, type NodeSource } from './fill-nodes.js';
import { firstMembers, placementWarnings, type FirstMembers } from './first-members.js';
import { checkAdoptedSettings, superuserOf } from './import-checks.js';
import { importNotice } from './import-notice.js';
import { assertImportable } from './import-survey.js';
import { initdbWarnings } from './initdb-warnings.js';
import { templateFor } from './templates.js';

/** The history window of a new cluster. Few mistakes are noticed within minutes. */
const HISTORY_MS = 86_400_000;

/** Options of every new cluster, wherever its data comes from. */
export interface ClusterOptions extends FillOptions {
  root: string;
  port: number;
  /** Null: the cluster listens only on the loopback interface. */
  network?: Network | null;
  storageNodes: number;
  /** Each page is kept on this many nodes, and as many nodes have a vote. Default: all nodes hold every page. */
  copies?: number | undefined;
  /** For tests, which have little data. */
  striping?: Striping | undefined;
  writeQuorum?: number | undefined;
  readQuorum?: number | undefined;
  /** The failure domains to which nodes are assigned in turn. Default: no zones. */
  zones?: readonly string[] | undefined;
  /** Each storage node keeps its WAL in a subdirectory of this one. Default: in its own directory. */
  walDir?: string | undefined;
  /** Name of the first compute. Default: compute1. */
  computeName?: string | undefined;
  superuser?: string | undefined;
  /** The disk space that database files may use on each compute; 0: no limit. */
  cacheBytes?: number | undefined;
  pgBindir?: string | undefined;
  runAs?: string | undefined;
  /** TLS between the daemons: with the cluster's own CA, or with given files. */
  tls?: 'own' | TlsFiles | null;
  /** Receives warnings, as about settings that will have no effect. */
  warn?: (line: string) => void;
  /** The place for files that are needed only during the creation. Default: the system's. */
  scratchIn?: string | undefined;
  /** The cluster is for `aurora lab`, so its daemons accept the switches for experiments. */
  laboratory?: boolean;
  /**
   * The addresses of all storage nodes, on other hosts. They are filled here, and the caller moves their directories
   * there.
   */
  movedTo?: readonly Endpoint[] | undefined;
  /** Entries that the directory may have already. */
  beside?: readonly string[] | undefined;
}

interface BuildOptions extends ClusterOptions {
  major: Major;
  /** The addresses of the last of the `storageNodes`, which are on other hosts and are not filled here. */
  otherHosts?: readonly Endpoint[] | undefined;
}

export interface CreateOptions extends ClusterOptions {
  authLocal: string;
  authHost: string;
  /** Superuser's password, or null for none. */
  password: string | null;
  /** Default: see defaultMajor(). */
  postgresMajor?: number | undefined;
  /** Passed on to PostgreSQL's initdb: encoding, locale, ... */
  initdbArgs: string[];
  /** A database to create besides initdb's. */
  database?: string | undefined;
  /** Clients on any network may log in with a password. Default: those on this host's networks. */
  isOpenToAll?: boolean | undefined;
  /** The authentication method of clients on other hosts. Default: scram-sha-256. */
  authNetwork?: string | undefined;
  /** Changes the data directory before it is imported, and leaves it cleanly stopped. */
  initialize?: (directory: NewDataDirectory) => Promise<void>;
}

export interface NewDataDirectory {
  readonly install: PgInstall;
  readonly pgdata: string;
  /** A private directory of PostgreSQL's account, which contains `pgdata` and is removed after the import. */
  readonly scratch: string;
  readonly superuser: string;
}

export interface AdoptOptions extends ClusterOptions {
  /** Data directory of a cleanly stopped PostgreSQL. It is only read. */
  pgdata: string;
}

export interface CreatedCluster {
  root: string;
  superuser: string;
  port: number;
  pgVersion: string;
  pages: number;
  /** Replication slots that did not become part of the volume. */
  slots: readonly string[];
}

/** The source of a new cluster's data. */
export interface Prepared {
  readonly superuser: string;
  /** The secret that signs the files in the volume's WAL; null: the new cluster's own. */
  readonly fileSecret: string | null;
  open(secret: Buffer, say: (line: string) => void): Promise<DataSource>;
  /** The last step, once the manifest is written. */
  finish?(): Promise<void>;
}

/** With --listen, clients on other hosts may connect, using their roles' passwords. */
const neighbours = (method: string): string => `
# Clients on this host's networks, because the cluster listens there.
host    all             all             samenet                 ${method}
`;

const everybody = (method: string): string => `
# Clients on any network, because those of a container or a load balancer come from outside.
host    all             all             all                     ${method}
`;

/** The name of the first compute. It is not named after its role, because roles change. */
const COMPUTE_NAME = 'compute1';

/**
 * Creates a cluster: runs PostgreSQL's initdb in a scratch directory, imports the result into the storage
 * nodes, and writes the manifest. A failure leaves the directory as it was. Throws CLUSTER_NOT_EMPTY,
 * USAGE_*, CLUSTER_*.
 */
export async function createCluster(options: CreateOptions): Promise<CreatedCluster> {
  const major =
    options.postgresMajor === undefined
      ? await defaultMajor({ bindir: options.pgBindir, user: options.runAs })
      : requestedMajor(options.postgresMajor);
  return buildCluster({ ...options, major }, async (install, scratch) => {
    const superuser = options.superuser ?? install.runAs?.name ?? os.userInfo().username;
    options.progress?.(`creating a PostgreSQL ${install.version} database cluster`);
    const pgdata = path.join(scratch, 'pgdata');
    await initdbInto(install, pgdata, scratch, superuser, { ...options, major });
    refuseNewInFile(await fs.readFile(path.join(pgdata, 'postgresql.conf'), 'utf8'), '');
    await refuseCustomRmgrs({ install, dataDir: pgdata, settings: {} }, 'Leave that library out.');
    for (const text of await initdbWarnings(pgdata)) options.warn?.(`warning: ${text}`);
    if (options.initialize) {
      await options.initialize({ install, pgdata, scratch, superuser });
      await checkInitialized({ install, pgdata, scratch, superuser }, options);
    }
    await warnOfFixedSettings(pgdata, options);
    return adopting(pgdata, superuser);
  });
}

/** Scripts can do all that the users of an imported server can. Throws IMPORT_*. */
async function checkInitialized(
  { install, pgdata, scratch, superuser }: NewDataDirectory,
  { warn }: ClusterOptions,
): Promise<void> {
  const source = await openSourceCluster(pgdata);
  await checkAdoptedSettings(install, pgdata, scratch);
  for (const text of await assertImportable(install, source, superuser)) warn?.(`warning: ${text}`);
  if (source.slots.length > 0)
    warn?.(`warning: these replication slots must be created again: ${source.slots.join(', ')}`);
  for (const line of await importNotice(pgdata)) warn?.(line);
}

/**
 * Creates a cluster from an existing data directory, with its databases, roles and settings files. Throws
 * CLUSTER_NOT_EMPTY, IMPORT_*, CONTROL_UNSUPPORTED, USAGE_*, CLUSTER_*.
 */
export async function adoptCluster(options: AdoptOptions): Promise<CreatedCluster> {
  const pgdata = path.resolve(options.pgdata);
  assertEmpty(clusterLayout(options.root).root);
  const major = await majorOfDirectory(pgdata);
  return buildCluster({ ...options, major }, async (install, scratch) => {
    options.progress?.(`checking ${pgdata}`);
    const source = await openSourceCluster(pgdata); // reports problems in the source before anything is created
    await checkAdoptedSettings(install, pgdata, scratch);
    await warnOfFixedSettings(pgdata, options);
    const superuser = options.superuser ?? (await superuserOf(pgdata));
    for (const text of await assertImportable(install, source, superuser)) options.warn?.(`warning: ${text}`);
    return adopting(pgdata, superuser);
  });
}

async function warnOfFixedSettings(pgdata: string, { port, warn }: ClusterOptions): Promise<void> {
  const said = withoutEffect((await namedFiles(pgdata, {})).values, { ...FIXED_VALUES, port: String(port) });
  if (said !== null) warn?.(`warning: ${said}`);
}

function adopting(pgdata: string, superuser: string): Prepared {
  return { superuser, fileSecret: null, open: (secret, say) => dataDirectory(pgdata, secret, say) };
}

/** Creates a cluster from the source that `prepare` returns. A failure leaves the directory as it was. */
export async function buildCluster(
  options: BuildOptions,
  prepare: (install: PgInstall, scratch: string) => Promise<Prepared>,
): Promise<CreatedCluster> {
  const layout = clusterLayout(options.root);
  assertEmpty(layout.root, options.beside);
  const first = firstMembers(options);
  for (const line of placementWarnings(first, Boolean(options.network))) options.warn?.(line);
  if (options.walDir !== undefined)
    for (const { id: nodeId } of localOf(first.members, options))
      checkWalDirectory({ dir: storageDir(layout, nodeId), nodeId }, options.walDir);
  assertSupportedPlatform();
  await assertPageinAvailable(options.pgBindir);
  const install = await findPostgres({
    postgresMajor: options.major.postgresMajor,
    bindir: options.pgBindir,
    user: options.runAs,
    progress: options.progress,
  });
  await usablePagein(install);
  const directory = NewClusterDirectory.claim(layout.root, options.beside);
  try {
    const created = await fillCluster(options, { layout, first, install, directory }, prepare);
    options.signal?.throwIfAborted();
    directory.complete();
    return created;
  } catch (err) {
    directory.undo();
    throw err;
  }
}

async function fillCluster(
  options: BuildOptions,
  {
    layout,
    first: { members, quorum, placement },
    install,
    directory,
  }: { layout: ClusterLayout; first: FirstMembers; install: PgInstall; directory: NewClusterDirectory },
  prepare: (install: PgInstall, scratch: string) => Promise<Prepared>,
): Promise<CreatedCluster> {
  const say = (line: string): void => {
    options.signal?.throwIfAborted();
    options.progress?.(line);
  };
  await using scratch = await fs.mkdtempDisposable(
    path.join(options.scratchIn ?? os.tmpdir(), 'aurora-initdb-'),
  );
  await giveTo(install, scratch.path);
  const { superuser, fileSecret, open, finish } = await prepare(install, scratch.path);
  const volumeId = options.laboratory ? labVolumeId(randomUUID()) : randomUUID();
  const computeName = options.computeName ?? firstComputeName(options.tls ?? null);
  const network = options.network ?? undefined;
  const tls = await prepareTls(
    layout,
    volumeId,
    localOf(members, options).map(({ id }) => id),
    computeName,
    options.tls ?? null,
  );
  const secrets = fileSecret === null ? [newSecret()] : [newSecret(), fileSecret];
  writeFileSync(layout.secret, `${secrets.join('\n')}\n`, { mode: 0o600, flag: 'wx' });
  await syncPath(layout.secret);
  const source = await open(loadFileSecret(layout.secret), say);
  const nodes: StorageNodeInfo[] = [];
  for (const { id } of localOf(members, options)) {
    const taken = [options.port, ...nodes.map(({ port }) => port)];
    const address = options.movedTo?.[nodes.length] ?? (await nodeAddress(network, taken));
    nodes.push({ id, ...address, dir: storageDir(layout, id) });
  }
  const others = (options.otherHosts ?? []).map((address, i): StorageNodeInfo => ({
    id: members[nodes.length + i]!.id,
    ...address,
    dir: '',
  }));
  assertDistinct([...nodes, ...others]);
  const local = nodes.map(({ id: nodeId, dir }) => ({ nodeId, dir }));
  const pages = await fillNodes(source, { volumeId, nodes: local, placement }, options);
  if (options.walDir !== undefined)
    for (const { id, dir } of nodes) {
      say(`moving the WAL of storage node ${id}`);
      await moveWal({ dir, nodeId: id, volumeId }, options.walDir);
      directory.add(walDirectoryOf(dir)!);
    }
  const directories = await makeComputeDirectories(layout, install);
  const notice = outsideNotice(directories);
  if (notice !== null) say(notice);
  if (directories.outside !== null) directory.add(directories.outside);
  const computeDir = path.join(directories.computes, computeName);
  await fs.mkdir(computeDir, { mode: 0o711 });
  const volume: VolumeInfo = {
    volumeId,
    systemId: source.systemIdentifier,
    superuser,
    copies: quorum.voters.length,
    writeQuorum: quorum.writeQuorum,
    readQuorum: quorum.readQuorum,
    postgresMajor: options.major.postgresMajor,
    ...withBindir({}, options.major, options.pgBindir ? path.resolve(options.pgBindir) : null),
    runAs: options.runAs ?? null,
    socketDir: directories.sockets,
    createdAt: new Date().toISOString(),
    historyMs: HISTORY_MS,
    membership: { generation: 1, members, settled: 1, retired: [] },
    ...(placement ? { isSpread: true } : {}),
    ...(tls ? { tls } : {}),
    ...(network ? { network } : {}),
    ...(options.cacheBytes === undefined ? {} : { cacheBytes: options.cacheBytes }),
  };
  const filled = options.movedTo ? nodes.map((node) => ({ ...node, dir: '' })) : nodes;
  Manifest.create(layout, volume, [...filled, ...others], {
    name: computeName,
    role: 'primary',
    port: options.port,
    dir: computeDir,
  });
  await finish?.();
  const { slots } = source;
  return { root: layout.root, superuser, port: options.port, pgVersion: install.version, pages, slots };
}

function localOf<T>(members: readonly T[], { otherHosts = [] }: BuildOptions): T[] {
  return members.slice(0, members.length - otherHosts.length);
}

/** Throws USAGE_ADDRESS. */
function assertDistinct(nodes: readonly Endpoint[]): void {
  const twice = nodes.map(addressText).find((address, i, all) => all.indexOf(address) !== i);
  if (twice !== undefined)
    throw new DbError('USAGE_ADDRESS', `two storage nodes would have the address ${twice}`, {
      hint: 'Give each of the other hosts once, and leave this one out.',
    });
}

/** If the user supplied a certificate, the compute must have the name that is in it. */
function firstComputeName(tls: 'own' | TlsFiles | null): string {
  if (tls === null || tls === 'own') return COMPUTE_NAME;
  const named = TlsCredentials.load(tls)
    .identities.filter((identity) => identity.startsWith('compute:'))
    .map((identity) => identity.slice('compute:'.length));
  return named.includes(COMPUTE_NAME) ? COMPUTE_NAME : (named[0] ?? COMPUTE_NAME);
}

/** Creates the CA and all members' certificates, or checks the given files. Throws USAGE_TLS. */
async function prepareTls(
  layout: ClusterLayout,
  volumeId: string,
  nodeIds: readonly string[],
  computeName: string,
  wanted: 'own' | TlsFiles | null,
): Promise<ClusterTls | null> {
  if (wanted === null) return null;
  const others: TlsIdentity[] = [`compute:${computeName}`, 'tool'];
  if (wanted !== 'own') {
    checkGivenTls(wanted, [...nodeIds.map((id): TlsIdentity => `node:${id}`), ...others]);
    return { kind: 'given', ...wanted };
  }
  const authority = await CertificateAuthority.create(layout.tls, volumeId);
  for (const id of nodeIds) await authority.issue(`node:${id}`, hostNames('127.0.0.1'));
  for (const identity of others) await authority.issue(identity, []);
  return { kind: 'own' };
}

async function initdbInto(
  install: PgInstall,
  pgdata: string,
  scratch: string,
  superuser: string,
  options: CreateOptions & { major: Major },
): Promise<void> {
  const args = [
    '-U',
    superuser,
    `--auth-local=${options.authLocal}`,
    `--auth-host=${options.authHost}`,
    ...options.major.withoutChecksums,
    '--no-sync',
    '--no-instructions',
    ...options.initdbArgs,
  ];
  if (options.password !== null) {
    const file = path.join(scratch, 'pwfile');
    await fs.writeFile(file, `${options.password}\n`, { mode: 0o600 });
    await giveTo(install, file);
    args.push(`--pwfile=${file}`);
  }
  await runInitdb(install, pgdata, args);
  if (options.database !== undefined) await createFirstDatabase(install, pgdata, options.database);
  for (const name of ['postgresql.conf', 'pg_hba.conf'])
    await fs.appendFile(path.join(pgdata, name), `\n${await templateFor(options.major, name)}`);
  const { authNetwork = 'scram-sha-256' } = options;
  if (options.network) await fs.appendFile(path.join(pgdata, 'pg_hba.conf'), neighbours(authNetwork));
  if (options.isOpenToAll) await fs.appendFile(path.join(pgdata, 'pg_hba.conf'), everybody(authNetwork));
}

export interface DataSource extends NodeSource {
  readonly systemIdentifier: string;
  /** Replication slots that are left behind. */
  readonly slots: readonly string[];
}

/**
 * Opens a cleanly stopped data directory as a source. `secret` is the cluster's, and signs the files that are
 * imported with it. Throws IMPORT_*.
 */
async function dataDirectory(pgdata: string, secret: Buffer, say: Say): Promise<DataSource> {
  const files = await bundlesOf(secret, pgdata, (file) =>
    say(`warning: ${file} is too large to be taken along`),
  );
  const source = { ...(await openSourceCluster(pgdata)), files };
  return {
    systemIdentifier: source.control.systemIdentifier,
    slots: source.slots,
    what: 'importing it',
    fill: (nodes, onProgress) => createNodes(nodes, source, onProgress),
  };
}
