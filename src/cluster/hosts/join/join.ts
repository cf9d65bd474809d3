/**
 * `aurora join`: makes this host a member of a cluster that runs elsewhere. The host gets its own cluster
 * directory, with the manifest, the secret and the certificate authority, so that all commands work here too.
 * It then gets a compute, a storage node, or both.
 */
import { mkdirSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { findPostgres } from '../../../postgres/install.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { majorOf } from '../../../engine/majors.js';
import { parseConfiguration, votersOf } from '../../../engine/quorum/index.js';
import { replaceFile } from '../../../base/replace-file.js';
import { addReplica } from '../../computes/computes.js';
import { startCluster } from '../../daemons/start.js';
import { computesDirectory, makeComputeDirectories } from '../../files/compute-directories.js';
import { operationOf, type Say } from '../../operation/operation.js';
import { clusterLayout, storageDir } from '../../directory/layout.js';
import { Cluster } from '../../records/cluster.js';
import { Manifest, type VolumeInfo } from '../../records/manifest.js';
import { assertEmpty, makeDirectories, NewClusterDirectory, removeEmpty } from '../../files/new-directory.js';
import { syncBranches } from '../../branches/registry/hosts.js';
import { addMember } from '../../change-members.js';
import { withBindir } from '../../records/cluster-record.js';
import { nameOfHost, networkOf, type Network } from '../../network.js';
import { withComputes, withComputesIn } from '../../status/all-computes.js';
import { CertificateAuthority } from '../../tls/certificates.js';
import { recordOwnHost } from '../record/host-list.js';
import { clockWarning, fetchInvitation } from './fetch-invitation.js';
import { ownShare, restoreShare, startShare, type OwnShare, type ShareOptions } from './restore-share.js';
import { parseToken, unseal, type Invitation } from './token.js';

export interface JoinOptions extends ShareOptions {
  readonly token: string;
  readonly listen?: string | undefined;
  readonly advertise?: string | undefined;
  /** The port of this host's PostgreSQL. */
  readonly port: number;
  readonly cacheBytes?: number | undefined;
  readonly pgBindir?: string | undefined;
  readonly runAs?: string | undefined;
}

interface DirectoryOptions extends Pick<JoinOptions, 'pgBindir' | 'runAs' | 'cacheBytes' | 'progress'> {
  /** Entries that the directory may have already. */
  readonly beside?: readonly string[];
}

export interface Joined {
  readonly root: string;
  /** Null: none was asked for. */
  readonly compute: { readonly name: string; readonly port: number } | null;
  readonly storageNode: string | null;
}

/**
 * Throws USAGE_TOKEN, NET_CONNECT, CLUSTER_CLOCK, CLUSTER_NOT_EMPTY, and what addReplica and addMember
 * throw.
 */
export async function joinCluster(options: JoinOptions): Promise<Joined> {
  const { progress, root } = options;
  const layout = clusterLayout(root);
  assertEmpty(layout.root);
  const token = parseToken(options.token);
  // A directory that cannot be made is reported before the token is used up.
  if (options.walDir !== undefined) removeEmpty(makeDirectories(options.walDir, 0o700));
  const { sealed, localAddress, ...clock } = await fetchInvitation(token);
  const invitation = unseal(token, sealed);
  const warning = clockWarning(clock);
  if (warning !== null) progress(`warning: ${warning}`);
  const network = networkOf(options.listen ?? localAddress, options.advertise)!;
  progress(`joining the cluster as ${network.advertise}`);
  let share = ownShare(invitation, network, options);
  await makeJoinedDirectory(root, invitation, { network, ownNode: share?.member.id }, options, async () => {
    const { volumeId } = invitation.volume;
    share &&= { ...share, restore: await restoreShare(layout, { volumeId, network }, share, options) };
  });
  if (share) await startShare(share, options);
  await syncBranches(layout.root);
  const { parts } = invitation;
  const compute = parts.includes('compute') ? await startReplica(options, invitation, network, share) : null;
  const storageNode = share?.member.id ?? (parts.includes('storage') ? await addOwnNode(options) : null);
  await recordOwnHost(root, { hasJoined: true }).catch((err: unknown) =>
    progress(`warning: this host is not in the cluster's list of hosts yet: ${errorMessage(err)}`),
  );
  return { root: layout.root, compute, storageNode };
}

/**
 * Makes the directory as `aurora initdb` would have made it, but with all storage nodes except `ownNode` on other
 * hosts. It is complete when `finish` has succeeded.
 */
export async function makeJoinedDirectory(
  root: string,
  { volume: shared, configuration: invited, settled, retired, secret, authority, mainMajor }: Invitation,
  { network, ownNode }: { network: Network; ownNode: string | undefined },
  { pgBindir, runAs, cacheBytes, progress, beside }: DirectoryOptions,
  finish?: () => Promise<void>,
): Promise<void> {
  const layout = clusterLayout(root);
  const configuration = parseConfiguration(invited);
  const { postgresMajor } = majorOf({ postgresMajor: mainMajor });
  const install = await findPostgres({ postgresMajor, bindir: pgBindir, user: runAs, progress });
  const directory = NewClusterDirectory.claim(layout.root, beside);
  try {
    await replaceFile(layout.secret, secret);
    await fs.mkdir(layout.tls, { mode: 0o700 });
    for (const [name, text] of Object.entries(authority))
      await replaceFile(path.join(layout.tls, path.basename(name)), text);
    await (await CertificateAuthority.open(layout.tls)).issue('tool', []);
    const directories = await makeComputeDirectories(layout, install);
    if (directories.outside !== null) directory.add(directories.outside);
    const { generation, members, writeQuorum, readQuorum } = configuration;
    const volume: VolumeInfo = {
      ...shared,
      copies: votersOf(configuration).length,
      writeQuorum,
      readQuorum,
      ...withBindir({}, { postgresMajor }, pgBindir === undefined ? null : path.resolve(pgBindir)),
      runAs: runAs ?? null,
      socketDir: directories.sockets,
      membership: {
        generation,
        members: members.map(({ id, zone, voter }) => ({ id, zone, voter })),
        settled,
        retired,
      },
      tls: { kind: 'own' },
      network,
      ...(cacheBytes === undefined ? {} : { cacheBytes }),
    };
    Manifest.create(
      layout,
      volume,
      members.map(({ id, host, port }) => ({
        id,
        host,
        port,
        dir: id === ownNode ? storageDir(layout, id) : '',
      })),
      null,
    );
    await finish?.();
    directory.complete();
  } catch (err) {
    directory.undo();
    throw err;
  }
}

/** Temporary errors, which occur while another host joins or changes members. */
export const IN_THE_WAY: ReadonlySet<string> = new Set([
  'CLUSTER_CHANGED',
  'DOCUMENT_BUSY',
  'MEMBER_CHANGING',
]);
const PAUSE_MS = 1000;

/** Adds this host's storage node. It waits for other hosts, because members change one at a time. */
async function addOwnNode(options: JoinOptions): Promise<string> {
  const { zone, walDir, timeoutMs, progress } = options;
  const deadline = Date.now() + timeoutMs;
  for (let isRetry = false; ; isRetry = true) {
    try {
      const remainingMs = Math.max(1000, deadline - Date.now());
      return (await addMember({ ...operationOf(options), zone, walDir, timeoutMs: remainingMs })).id;
    } catch (err) {
      if (!isDbError(err) || !IN_THE_WAY.has(err.code) || Date.now() > deadline) throw err;
      if (!isRetry) progress('another host is joining: waiting for it to finish');
      await sleep(PAUSE_MS);
    }
  }
}

async function startReplica(
  { root, port, timeoutMs, progress }: JoinOptions,
  { name: wanted }: Invitation,
  network: Network,
  share: OwnShare | null,
): Promise<{ name: string; port: number }> {
  const taken = await withComputesIn(root, async (_, all) => all.map(({ name }) => name));
  const name = wanted ?? nameOfHost(network);
  if (taken.includes(name))
    throw new DbError('CLUSTER_COMPUTE_EXISTS', `compute "${name}" already exists, on another host`, {
      hint: 'Give the compute a name with: aurora token create --name NAME',
    });
  const replica = { root, name, port, timeoutMs };
  if (share) {
    // There may be no primary for hours. The replica waits for it by itself.
    await addReplica({ ...replica, start: false });
    await startCluster({ root, timeoutMs, wait: false });
    return { name, port };
  }
  try {
    return { name, port: (await addReplica({ ...replica, progress })).port };
  } catch (err) {
    // The replica continues to start, and the storage node need not wait for it.
    if (!isDbError(err, 'CLUSTER_TIMEOUT')) throw err;
    progress(`warning: ${err.message}`);
    return { name, port };
  }
}

/** Makes a member that had this host's address a storage node of this host. */
export function takeOwnPlace(root: string, say: Say): void {
  Cluster.use(root, ({ manifest }) => {
    const { advertise, storagePort } = manifest.volume.network!;
    const { stored } = manifest;
    for (const { id, host, port, dir } of stored.storageNodes) {
      if (dir !== '' || host !== advertise || port !== (storagePort ?? port)) continue;
      say(`storage node ${id} was at this address: it is rebuilt here`);
      mkdirSync(stored.nodeDir(id), { recursive: true, mode: 0o700 });
      manifest.setNodeHere(id);
    }
  });
}

/** Gives this host a compute, unless it has one, and does not start it. Throws CLUSTER_COMPUTE_EXISTS, CLUSTER_PORT_IN_USE. */
export function addCompute(root: string, name: string, port: number, timeoutMs: number): Promise<void> {
  return Cluster.use(root, async (cluster) => {
    const { volume, computes } = cluster.manifest;
    if (computes.length > 0) return;
    const known = await withComputes(cluster, async (_, all) => all.find((one) => one.name === name));
    if (known?.isRunning && known.host !== volume.network!.advertise)
      throw new DbError('CLUSTER_COMPUTE_EXISTS', `compute "${name}" already exists, on ${known.host}`, {
        hint: 'Empty the directory, and give this host another --name.',
      });
    // An interruption may have left it, and a cache may have outlived the directory.
    await fs.rm(path.join(computesDirectory(volume, computes), name), { recursive: true, force: true });
    await addReplica({ root, name, port, start: false, timeoutMs });
    // Nobody takes over from a primary that was stopped. Like any primary that starts, this one yields to a successor.
    if (known?.role === 'primary') cluster.manifest.setPrimary(name);
  });
}
