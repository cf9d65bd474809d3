/**
 * Creates, finds and removes the directory of a branch on this host. It has a manifest, computes and sockets
 * of its own.
 */
import { existsSync, lstatSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { spreadDirectories } from '../../../compute/dirs.js';
import { writeDestinations } from '../../../compute/outbound.js';
import { copyFirstReads } from '../../../compute/pagein/first-reads.js';
import { postgresOf } from '../../../postgres/install.js';
import { copyTried, lastInstall } from '../../../compute/run/tried-postgres.js';
import { ignoring } from '../../../base/errors.js';
import type { Moment } from '../../../engine/moment.js';
import { votersOf, type Configuration } from '../../../engine/quorum/index.js';
import { stopCluster } from '../../daemons/stop.js';
import { branchRules } from '../../records/branch-rules.js';
import { Cluster } from '../../records/cluster.js';
import { unassignedPort } from '../../records/cluster-ports.js';
import { makeComputeDirectories } from '../../files/compute-directories.js';
import { branchDirectory, clusterLayout, homeOfBranch, type ClusterLayout } from '../../directory/layout.js';
import { whileChanging } from '../../directory/lock.js';
import { spareHint } from '../../records/spare-copies.js';
import { Manifest, type VolumeInfo } from '../../records/manifest.js';
import { unlinkSockets } from '../../files/socket-links.js';
import type { VolumeRecord } from '../../records/volume-record.js';
import { nameOfHost } from '../../network.js';
import { directoryOf, MAIN, readRegistry } from './registry.js';

const STOP_MS = 30_000;

/** Returns a new branch's first configuration: the present voters, and the page nodes of a spread cluster. */
export function firstOf({ configuration, isSpread }: VolumeRecord): Configuration {
  const { members, writeQuorum, readQuorum } = configuration;
  return {
    generation: 1,
    members: members.filter(({ voter }) => voter || isSpread),
    writeQuorum,
    readQuorum,
  };
}

/** The settings that a branch inherits from its parent. */
export interface Origin {
  readonly volume: VolumeInfo;
  readonly configuration: Configuration;
  /** The name of its first compute. With an external CA, a certificate for that name must exist. */
  readonly compute: string;
}

export function originOf({ volume, computes }: Manifest, record: VolumeRecord): Origin {
  const usual = volume.network ? nameOfHost(volume.network) : 'compute1';
  return { volume, configuration: firstOf(record), compute: computes[0]?.name ?? usual };
}

/** Returns the directory of a volume that exists, and makes it if this host has none yet. */
export async function ensureDirectory(home: string, volumeId: string): Promise<string> {
  const root = branchDirectory(clusterLayout(home), volumeId);
  if (existsSync(clusterLayout(root).manifest)) return root;
  const origin = Cluster.use(home, ({ manifest }) => originOf(manifest, manifest.cluster.firstVolume));
  await makeDirectory(home, volumeId, origin);
  return root;
}

/**
 * Makes the directories of branches again that somebody has deleted; their data is on the storage nodes. Returns whether
 * there were any. A directory that has lost only its manifest is reported instead, because it has a spare copy.
 */
export async function restoreDirectories(home: string, warn: (line: string) => void): Promise<boolean> {
  const findLost = (): { name: string; volumeId: string; layout: ClusterLayout }[] =>
    readRegistry(home)
      .all.filter(({ state }) => state === 'ready')
      .map((branch) => ({ ...branch, layout: clusterLayout(directoryOf(home, branch)) }))
      .filter(({ layout }) => !existsSync(layout.manifest) || lostLinks(layout, home).length > 0);
  if (findLost().length === 0) return false;
  return whileChanging(clusterLayout(home), async () => {
    let hasMade = false;
    for (const { name, volumeId, layout } of findLost()) {
      const hint = spareHint(layout.manifest);
      if (existsSync(layout.manifest)) await linkToHome(layout, home);
      else if (hint) warn(`warning: branch "${name}" has lost its cluster.db. ${hint}`);
      else {
        await ensureDirectory(home, volumeId);
        warn(
          `warning: the directory of branch "${name}" was missing. The branch keeps its data, but has a new port, and its computes have the default settings`,
        );
        hasMade = true;
      }
    }
    return hasMade;
  });
}

/**
 * Creates a branch's directory. Like one that `aurora join` creates, it has a compute, and lists storage
 * nodes that it does not start itself.
 */
export async function makeDirectory(
  home: string,
  volumeId: string,
  { volume, configuration, compute }: Origin,
  port?: number,
): Promise<{ port: number }> {
  const root = branchDirectory(clusterLayout(home), volumeId);
  const isOfNodes = Cluster.use(home, ({ manifest }) => manifest.cluster.firstVolume.volumeId === volumeId);
  const layout = clusterLayout(root);
  // A killed command may have left an unfinished directory.
  if (!existsSync(layout.manifest)) await fs.rm(root, { recursive: true, force: true });
  const install = lastInstall(volume) ?? (await postgresOf(volume));
  const isFirst = await fs.mkdir(path.dirname(root), { recursive: true, mode: 0o711 });
  // Done here, so that the first compute starts sooner.
  if (isFirst !== undefined) await spreadDirectories(path.dirname(root));
  await fs.mkdir(root, { mode: 0o711 });
  await fs.mkdir(layout.run, { mode: 0o700 });
  await linkToHome(layout, home);
  const directories = await makeComputeDirectories(layout, install);
  const dir = path.join(directories.computes, compute);
  await fs.mkdir(dir, { mode: 0o711 });
  await copyTried(volume.socketDir, directories.sockets);
  // The list of the last deleted branch has the reads of a set-up too, which main's lacks.
  for (const from of [volume.socketDir, clusterLayout(home).run])
    await copyFirstReads(from, directories.sockets);
  const { generation, members, writeQuorum, readQuorum } = configuration;
  const { systemId, superuser, pgBindir, runAs, cacheBytes } = volume;
  const taken = port ?? (await unassignedPort(home));
  Manifest.create(
    layout,
    {
      volumeId,
      isBranch: true,
      ...(isOfNodes && { isOfNodes }),
      systemId,
      superuser,
      pgBindir,
      runAs,
      ...(cacheBytes !== undefined && { cacheBytes }),
      socketDir: directories.sockets,
      createdAt: new Date().toISOString(),
      copies: votersOf(configuration).length,
      writeQuorum,
      readQuorum,
      membership: {
        generation,
        members: members.map(({ id, zone, voter }) => ({ id, zone, voter })),
        settled: generation,
        retired: [],
      },
    },
    members.map(({ id, host, port: at }) => ({ id, host, port: at, dir: '' })),
    { name: compute, role: 'primary', port: taken, dir },
  );
  return { port: taken };
}

/**
 * Links secret and certificates. The links are relative, so that they hold when the cluster's directory is
 * moved or copied.
 */
async function linkToHome(layout: ClusterLayout, home: string): Promise<void> {
  for (const [own, shared] of lostLinks(layout, home))
    await fs.symlink(path.relative(layout.root, shared), own);
}

function lostLinks(layout: ClusterLayout, home: string): (readonly [own: string, shared: string])[] {
  const { secret, tls } = clusterLayout(home);
  return [[layout.secret, secret] as const, [layout.tls, tls] as const].filter(
    ([own]) => !lstatSync(own, { throwIfNoEntry: false }),
  );
}

/** Removes a branch's directory. No daemon may run in it. */
export async function removeDirectory(root: string): Promise<void> {
  if (existsSync(clusterLayout(root).manifest)) {
    const socketDir = Cluster.use(root, ({ manifest }) => manifest.volume.socketDir);
    // It is only a hint, and a deletion must work on a full disk.
    await copyFirstReads(socketDir, clusterLayout(homeOfBranch(clusterLayout(root))).run).catch(
      () => undefined,
    );
    unlinkSockets(clusterLayout(root), socketDir);
    // If the branch's path is too long for sockets, they are in a private directory elsewhere.
    const sockets = path.dirname(socketDir);
    if (sockets !== clusterLayout(root).root) await fs.rm(sockets, { recursive: true, force: true });
  }
  await fs.rm(root, { recursive: true, force: true });
}

/** Gives a branch's computes on this host the destinations that the registry has now. */
export async function applyDestinations(root: string): Promise<void> {
  if (!existsSync(clusterLayout(root).manifest)) return;
  const { socketDir } = Cluster.use(root, ({ manifest }) => manifest.volume);
  // Without that directory no compute runs.
  if (existsSync(socketDir)) await writeDestinations(socketDir, branchRules(root).allowed);
}

/** Stops a branch's computes, if any run. Its directory may be unfinished. */
export async function stopComputes(root: string, mode: 'fast' | 'immediate' = 'fast'): Promise<void> {
  await stopCluster({ root, mode, timeoutMs: STOP_MS }).catch(
    ignoring('CLUSTER_NOT_RUNNING', 'CLUSTER_MISSING'),
  );
}

/** A branch as commands name it, optionally with a point in time. */
export interface BranchAt {
  readonly name: string;
  /** Null: as it is now. */
  readonly moment: Moment | null;
}

/** Returns the cluster's directory. `root` is that directory, or a branch's. Throws CLUSTER_MISSING. */
export function homeOf(root: string): string {
  return Cluster.use(root, ({ layout, manifest }) =>
    manifest.volume.isBranch ? homeOfBranch(layout) : layout.root,
  );
}

/**
 * Returns the directory of a branch's computes, which commands take with -D. Throws BRANCH_UNKNOWN,
 * BRANCH_UNFINISHED.
 */
export function rootOfBranch(root: string, name: string): string {
  const home = homeOf(root);
  if (name === MAIN) return home;
  return directoryOf(home, readRegistry(home).getReady(name));
}

/** Returns the name of the branch in the directory `root`. */
export function nameOfRoot(root: string): string {
  const home = homeOf(root);
  const { root: directory } = clusterLayout(root);
  if (home === directory) return MAIN;
  return readRegistry(home).all.find((branch) => directoryOf(home, branch) === directory)?.name ?? MAIN;
}
