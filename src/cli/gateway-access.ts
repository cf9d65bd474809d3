/**
 * A gateway's access to a volume (id, secret, TLS, nodes): from a cluster's directory, a storage node's, or
 * flags.
 */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { TrackedBranch } from '../cluster/branches/registry/tracked-branch.js';
import { KnownBranches } from '../cluster/branches/registry/known-branches.js';
import { Cluster } from '../cluster/records/cluster.js';
import { branchDirectory, clusterLayout } from '../cluster/directory/layout.js';
import { isStandastandaloneNode, readStandastandaloneNode } from '../cluster/members/standalone-node.js';
import { toolAccess } from '../cluster/tls/access.js';
import { activatorSocketPath, certificateCopyPath } from '../compute/dirs.js';
import { DbError, isDbError } from '../base/errors.js';
import type { KnownBranch } from '../gateway/branch-choice.js';
import type { BranchSource } from '../gateway/branch-routes.js';
import type { VolumeAccess } from '../gateway/nodes.js';
import { loadSecret } from '../net/security/secret.js';
import { isLoopback, TlsCredentials, type TlsFiles } from '../net/security/tls.js';
import { addressOf } from './flags/storage-flags.js';

/** A volume that is named by flags alone. */
export interface GivenVolume {
  readonly join: string;
  readonly secretFile: string | undefined;
  readonly volumeId: string | undefined;
  readonly tls: TlsFiles | null;
}

/** Throws CLUSTER_MISSING, CLUSTER_NODE, USAGE_SECRET, USAGE_TLS. */
export function accessByDirectory(dir: string): VolumeAccess {
  if (isStandastandaloneNode(dir)) {
    const { volumeId, secretFile, tls, advertise, join } = readStandastandaloneNode(dir);
    return {
      volumeId,
      secret: loadSecret(secretFile),
      tls: tls && TlsCredentials.load(tls),
      nodes: [advertise, ...join].map(addressOf),
      ownHost: addressOf(advertise).host,
    };
  }
  const layout = clusterLayout(dir);
  return Cluster.use(dir, ({ manifest }) => {
    const { volumeId, secret, tls } = toolAccess(layout, manifest.volume);
    const ownHost = manifest.storageNodes.find((node) => node.dir !== '')?.host;
    const branch = TrackedBranch.at(dir);
    return {
      volumeId,
      secret,
      tls,
      ownHost,
      // A branch may be reset, and need not run on every host.
      ...(!manifest.volume.isBranch && { ownComputes: () => computesOf(dir) }),
      sleeper: () => sleeperOf(branch?.current?.root ?? dir),
      ...(branch && { branchVolume: (isUrgent: boolean) => branch.volumeId(isUrgent) }),
      known: manifest.configuration,
      nodes: manifest.storageNodes.map(({ host, port }) => ({ host, port })),
    };
  });
}

/** The branches of the cluster in `dir`. Throws CLUSTER_MISSING, USAGE_GATEWAY. */
export function branchesByDirectory(dir: string, say: (line: string) => void): BranchSource {
  if (isStandastandaloneNode(dir) || Cluster.use(dir, ({ manifest }) => manifest.volume.isBranch))
    throw new DbError(
      'USAGE_GATEWAY',
      '--branches needs the directory of a cluster, which lists its branches',
    );
  const known = new KnownBranches(dir, say);
  const rootOf = ({ volumeId }: KnownBranch): string => branchDirectory(clusterLayout(dir), volumeId);
  const socketDir = Cluster.use(dir, ({ manifest }) => manifest.volume.socketDir);
  return {
    certificates: (computes) =>
      (computes ?? computesOf(dir)).map((name) => certificateCopyPath(socketDir, name)),
    list: (freshness) => known.list(freshness),
    access: (branch) => ({
      ...accessByDirectory(rootOf(branch)),
      sleeper: () => sleeperOf(rootOf(branch)),
      isFixed: true,
      branchVolume: undefined,
    }),
    ports: (branch) =>
      Cluster.use(rootOf(branch), ({ manifest }) => manifest.computes.map(({ port }) => port)),
  };
}

function computesOf(dir: string): string[] {
  return Cluster.use(dir, ({ manifest }) => manifest.computes.map(({ name }) => name));
}

/** Finds the primary of a directory, if it has an activator. */
function sleeperOf(dir: string): { name: string; host: string; port: number } | null {
  try {
    return Cluster.use(dir, ({ manifest: { volume, computes } }) => {
      const primary = computes.find(({ role }) => role === 'primary');
      if (!primary || !existsSync(activatorSocketPath(volume.socketDir, primary.name))) return null;
      return { name: primary.name, host: volume.network?.advertise ?? '127.0.0.1', port: primary.port };
    });
  } catch (err) {
    if (isDbError(err, 'CLUSTER_MISSING')) return null; // the branch was deleted
    throw err;
  }
}

/** Replaces -D and --branch in a gateway's arguments by the directory that its branch has now. */
export function withDirectory(argv: readonly string[], dir: string): string[] {
  const takesNext = (word = ''): boolean => /^(-D|--pgdata|--branch)$/.test(word);
  const isJoined = (word: string): boolean => /^(-D|--(pgdata|dir|branch)=)/.test(word);
  return [
    ...argv.filter((word, i) => !takesNext(word) && !takesNext(argv[i - 1]) && !isJoined(word)),
    '-D',
    dir,
  ];
}

/** Throws USAGE_JOIN, USAGE_ADDRESS, USAGE_SECRET, USAGE_TLS. */
export function accessByFlags({ join, secretFile, volumeId, tls }: GivenVolume): VolumeAccess {
  const needed = (flag: string, value: string | undefined): string => {
    if (value !== undefined) return value;
    throw new DbError('USAGE_JOIN', `--join needs --${flag}, too`);
  };
  const nodes = join.split(',').map(addressOf);
  const access = {
    volumeId: needed('volume', volumeId),
    secret: loadSecret(path.resolve(needed('secret-file', secretFile))),
    tls: tls && TlsCredentials.load(tls),
    nodes,
  };
  const remote = nodes.find(({ host }) => !isLoopback(host));
  if (remote && !tls)
    throw new DbError('USAGE_JOIN', `--join ${remote.host} needs --tls-ca, --tls-cert and --tls-key, too`, {
      hint: 'Connections to other hosts need TLS. For the files: aurora cert issue tool',
    });
  return access;
}
