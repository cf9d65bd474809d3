/**
 * Makes a copied or moved cluster independent at its first start in the new location. Before any daemon runs,
 * nodes get new ports, computes and sockets get new directories, and the members get a new secret. So the
 * copy and the original cannot talk to each other, whatever addresses they still have.
 *
 * A move cannot be told from a copy, because the original may be on another machine or come back later, so
 * both are treated alike. Clients do not notice, because computes keep their ports. Nodes on other hosts do,
 * because they have the old secret. So a service, which knows that it is one of several hosts, keeps its identity instead.
 *
 * A crash is safe at any line. The new secret goes into a new file, to which the manifest refers only after
 * the single transaction at the end. Until then, the next start repeats everything.
 */
import { existsSync, lstatSync, promises as fs, statSync } from 'node:fs';
import path from 'node:path';
import { anotherPin } from '../../archive/pins.js';
import { controlSocketPath } from '../../compute/control/status.js';
import { computeDirs, type ComputeDirs } from '../../compute/dirs.js';
import { chooseAccount } from '../../postgres/account.js';
import { hasPostgres, postgresOf, type PgInstall } from '../../postgres/install.js';
import { markCopied } from '../../compute/primary/copied-marker.js';
import { disownLogicalSource } from '../../compute/replication/logical-source.js';
import { writeSource } from '../../compute/replication/source.js';
import { COPY_NAME } from '../../compute/settings/edit-copies.js';
import { findEdits } from '../../compute/settings/edits.js';
import { DbError, isDbError } from '../../base/errors.js';
import { renewSecret } from '../../net/security/secret.js';
import { loadPageSource, savePageSource } from '../../storage/fetch/source-file.js';
import { isOfThisHost } from '../network.js';
import type { Say } from '../operation/operation.js';
import { freePort, portIsFree } from '../ports.js';
import { shellWord } from '../../base/shell-word.js';
import { unassignedPort } from '../records/cluster-ports.js';
import { makeComputeDirectories, outsideNotice } from './compute-directories.js';
import { secretOf } from './file-trouble.js';
import { ENDED_MOVED, endFormerDaemons, findDaemons, restorePidFiles } from './find-daemons.js';
import { clusterLayout, type ClusterLayout } from '../directory/layout.js';
import { whileStarting, type StartTurn } from '../directory/lock.js';
import { Manifest, type ComputeInfo, type StorageNodeInfo, type VolumeInfo } from '../records/manifest.js';
import { isTemporary, outsideParent } from './outside-directories.js';
import { offerInstallation } from '../directory/installation.js';
import { placeOf, realPath } from '../directory/place.js';
import { computeDaemonName, computePid, runningPid, storageDaemonName } from '../directory/running.js';
import { keepSpareSecret } from '../records/spare-copies.js';

/**
 * Adapts a copied or moved directory to its location as the member that it was, with its secret, addresses and ports.
 * Throws as whileStartingHere.
 */
export function settleAsSameMember(layout: ClusterLayout, turn: StartTurn): Promise<void> {
  return whileStarting(layout, turn, () => settleInPlace(layout, turn.progress, true));
}

/**
 * Assigns new ports, directories and a secret if the cluster has been copied or moved. The caller holds the
 * start lock. Throws USAGE_SECRET, CLUSTER_RUNNING, CLUSTER_SHARED, and what findPostgres throws.
 */
export async function settleInPlace(
  layout: ClusterLayout,
  say: Say = () => undefined,
  isSameMember = false,
): Promise<void> {
  using manifest = Manifest.open(layout);
  secretOf(layout);
  offerInstallation(layout.root);
  await settle(layout, manifest, say, isSameMember);
  manifest.keepSpare();
  if (!manifest.volume.isBranch) keepSpareSecret(layout);
}

async function settle(
  layout: ClusterLayout,
  manifest: Manifest,
  say: Say,
  isSameMember: boolean,
): Promise<void> {
  const { standing, volume, storageNodes, computes } = manifest;
  const isRunning = await reviewDaemons(layout, manifest, say);
  if (isRunning && standing === 'elsewhere')
    throw new DbError(
      'CLUSTER_RUNNING',
      `cluster "${layout.root}" runs under its former path, "${manifest.storedRoot}"`,
      {
        hint: `Stop it first: aurora stop -D ${shellWord(layout.root)}`,
      },
    );
  if (!isRunning) manifest.migrate();
  const leavesTemporary = standing === 'here' && !isRunning && (await mayLeaveTemporary(layout, manifest));
  const sockets = !leavesTemporary && isOurs(layout, volume.socketDir);
  if (standing === 'here' && volume.place && sockets) return;
  // Paths that are still valid keep their prefix, which may be a link to the directory.
  const root = (standing !== 'elsewhere' && manifest.storedRoot) || layout.root;
  const place = { ...placeOf(layout), root };
  const network =
    standing === 'here' || isSameMember || !volume.network || (await isOfThisHost(volume.network))
      ? volume.network
      : undefined;
  const home = { ...volume, network, place, computes, nodePorts: new Map<string, number>() };
  if (volume.network && !network)
    say(
      `warning: this host is not ${volume.network.advertise}: the cluster is for this host alone until it is started with --listen`,
    );
  // Running daemons prove that the cluster has not moved, even if the file system has renumbered the
  // manifest's inode.
  const isBusy = sockets || computes.some(({ name }) => computePid(layout, name) !== null);
  if ((isRunning && isBusy) || (standing === 'here' && sockets))
    return manifest.settle({ ...home, renumber: false });
  if (leavesTemporary) await fs.rm(path.dirname(volume.socketDir), { recursive: true, force: true });
  const original = standing === 'elsewhere' ? originalOf(layout, manifest.storedRoot) : null;
  // A branch uses the secret and the nodes of its cluster, which has been adapted already.
  const isCopy = standing !== 'here' && !isRunning && !volume.isBranch;
  if (isCopy) {
    assertOwnFiles(layout, storageNodes, original);
    renamePins(storageNodes, say);
  }
  if (isCopy && isSameMember) say('the directory was copied or moved: this host takes its own place again');
  else if (isCopy) {
    say(
      `the cluster was ${standing === 'elsewhere' ? `copied or moved here from ${manifest.storedRoot}` : 'copied'}: its storage nodes get other ports, and a secret of their own`,
    );
    renewSecret(layout.secret);
    for (const { id, dir, host } of storageNodes)
      if (dir !== '')
        home.nodePorts.set(
          id,
          await freePort(network?.listen ?? (volume.network ? '127.0.0.1' : host), home.nodePorts.values()),
        );
  }
  // With other hosts the volume may still be the original's own.
  if (original !== null && !volume.network) {
    await markCopied(layout.copied);
    // Two followers would take turns with one slot, and each would lose WAL to the other.
    if (existsSync(layout.follow)) await writeSource(layout.follow, null);
    await disownLogicalSource(layout.follow);
    say(
      'the original is still there, so any subscriptions and pg_cron jobs start disabled here: ALTER SUBSCRIPTION name ENABLE starts one, and the compute logs them all',
    );
  }
  const { install, ...programs } = await postgresHere(volume, say);
  const directories = await directoriesHere(layout, install, volume, computes, say);
  const away = isCopy && !isSameMember ? storageNodes.filter(({ dir }) => dir === '') : [];
  manifest.settle({
    ...home,
    ...programs,
    socketDir: directories.sockets,
    computes: await computesHere(
      layout,
      computes,
      directories.computes,
      original !== null && !isSameMember,
      volume.isBranch === true,
      say,
    ),
    renumber: away.length > 0,
  });
  for (const { id } of away)
    say(
      `warning: storage node ${id} on another host stays with the cluster that this one was copied from; if this one was moved, give it the file ${layout.secret} and start it again`,
    );
}

/**
 * Whether the computes' files are in the temporary directory, and can now have a better place. Edited settings files
 * there must be stored first, by one more start.
 */
async function mayLeaveTemporary(layout: ClusterLayout, { volume, computes }: Manifest): Promise<boolean> {
  const { socketDir, runAs } = volume;
  if (isInside(layout, socketDir) || !isTemporary(path.dirname(socketDir)) || !isOurs(layout, socketDir))
    return false;
  if ((await outsideParent(await chooseAccount(runAs ?? undefined))) === null) return false;
  const edits = computes.map(({ name, dir }) => findEdits(computeDirs(dir, socketDir, name).current, {}));
  return (await Promise.all(edits)).every((found) => !found);
}

/**
 * During an instant restore, the first cluster to have all pages would remove a pin that both share. After a move, the
 * former pins expire.
 */
function renamePins(nodes: readonly StorageNodeInfo[], say: Say): void {
  for (const { dir } of nodes)
    try {
      const source = dir === '' ? null : loadPageSource(dir);
      if (source) savePageSource(dir, { ...source, pin: anotherPin(source.pin) });
    } catch (err) {
      if (!isDbError(err, 'NODE_RESTORE_FILE')) throw err;
      say(`warning: ${err.message}`); // the other nodes can start
    }
}

/**
 * Returns the directory that this one was copied from, if it still holds a cluster, which could run at any
 * time.
 */
function originalOf(layout: ClusterLayout, storedRoot: string | null): string | null {
  if (storedRoot === null || realPath(storedRoot) === realPath(layout.root)) return null;
  return existsSync(clusterLayout(storedRoot).manifest) ? storedRoot : null;
}

/**
 * Returns the PostgreSQL and the account that the user chose, if they exist on this machine, and otherwise
 * the defaults. Throws what findPostgres throws.
 */
async function postgresHere(
  { pgBindir, runAs, postgresMajor }: VolumeInfo,
  say: Say,
): Promise<Pick<VolumeInfo, 'pgBindir' | 'runAs'> & { install: PgInstall }> {
  if (pgBindir !== null && !hasPostgres(pgBindir)) {
    say(`warning: there is no PostgreSQL in ${pgBindir} here: the one that is found is used from now on`);
    pgBindir = null;
  }
  const find = (user: string | null): Promise<PgInstall> =>
    postgresOf({ postgresMajor, pgBindir, runAs: user });
  try {
    return { pgBindir, runAs, install: await find(runAs) };
  } catch (err) {
    if (runAs === null || !isDbError(err, 'CLUSTER_NO_USER')) throw err;
    const install = await find(null);
    say(
      `warning: there is no account "${runAs}" here: PostgreSQL runs as "${install.runAs?.name}" from now on`,
    );
    return { pgBindir, runAs: null, install };
  }
}

/**
 * Returns the directories for computes and sockets, after removing everything but logs and edited settings.
 * The rest is a cache, and may refer to processes and sockets of another cluster.
 */
async function directoriesHere(
  layout: ClusterLayout,
  install: PgInstall,
  volume: VolumeInfo,
  computes: readonly ComputeInfo[],
  say: Say,
): Promise<{ computes: string; sockets: string }> {
  // A cluster that was put back in its old location keeps the socket directory that its clients know.
  const known = !isInside(layout, volume.socketDir) && isOurs(layout, volume.socketDir);
  const directories =
    known && computes[0]
      ? { computes: path.dirname(computes[0].dir), sockets: volume.socketDir, outside: null }
      : await makeComputeDirectories(layout, install);
  const notice = volume.isBranch ? null : outsideNotice(directories);
  if (notice !== null) say(notice);
  await emptyBut(directories.sockets, ['primary.json']);
  for (const compute of computes) {
    const dir = path.join(directories.computes, compute.name);
    await fs.mkdir(dir, { recursive: true, mode: 0o711 });
    await emptyBut(dir, [
      'postgresql.log',
      ...(await spareEdits(computeDirs(dir, directories.sockets, compute.name))),
    ]);
  }
  return directories;
}

/**
 * Whether the socket directory exists and is ours. A temporary directory may have been removed, and its name
 * taken by another user.
 */
function isOurs(layout: ClusterLayout, socketDir: string): boolean {
  if (!existsSync(socketDir)) return false;
  return (
    isInside(layout, socketDir) || lstatSync(path.dirname(socketDir)).uid === statSync(layout.manifest).uid
  );
}

function isInside(layout: ClusterLayout, socketDir: string): boolean {
  return realPath(path.dirname(socketDir)) === realPath(layout.root);
}

/**
 * Returns the entries of a compute's directory that hold edited settings files, which its next start will
 * handle.
 */
async function spareEdits({ root, current }: ComputeDirs): Promise<string[]> {
  const copies = (await fs.readdir(root)).filter((name) => COPY_NAME.test(name));
  const edits = await findEdits(current, {});
  const runDirectory = edits && path.dirname(edits.dataDir);
  if (!edits || !runDirectory || path.dirname(runDirectory) !== realPath(root)) return copies;
  // It may name the original's PostgreSQL, which a start would kill as a leftover.
  await fs.rm(path.join(edits.dataDir, 'postmaster.pid'), { force: true });
  return [...copies, path.basename(current), path.basename(runDirectory)];
}

async function emptyBut(dir: string, kept: readonly string[]): Promise<void> {
  for (const name of await fs.readdir(dir))
    if (!kept.includes(name)) await fs.rm(path.join(dir, name), { recursive: true, force: true });
}

/**
 * Chooses the computes' ports. If the original still exists, replicas get new ports, even if theirs are free
 * at the moment. The user chooses the primary's port, as with PostgreSQL. A branch's port is chosen here,
 * because users need not know it.
 */
async function computesHere(
  layout: ClusterLayout,
  computes: readonly ComputeInfo[],
  directory: string,
  besideOriginal: boolean,
  isBranch: boolean,
  say: Say,
): Promise<Omit<ComputeInfo, 'role'>[]> {
  const taken = new Set(computes.map(({ port }) => port));
  const settled: Omit<ComputeInfo, 'role'>[] = [];
  for (const { name, role, port: before } of computes) {
    let port = before;
    if ((role === 'replica' || isBranch) && (besideOriginal || !(await portIsFree(port)))) {
      port = await unassignedPort(layout.root, taken);
      taken.add(port);
      say(`${isBranch ? 'compute' : 'replica'} "${name}" listens on port ${port} here`);
    }
    settled.push({ name, port, dir: path.join(directory, name) });
  }
  return settled;
}

/**
 * Ends the daemons from before a move, and returns whether others run in the directory. It restores their pid files, or
 * the start would take them for stopped.
 */
async function reviewDaemons(layout: ClusterLayout, manifest: Manifest, say: Say): Promise<boolean> {
  const { volume, computes, standing } = manifest;
  const isUnclear = ({ name }: ComputeInfo): boolean =>
    computePid(layout, name) === null && existsSync(controlSocketPath(volume.socketDir, name));
  // The search reads all of /proc, which a new or cleanly stopped branch is spared.
  if (volume.isBranch && standing === 'here' && !computes.some(isUnclear))
    return computes.some(({ name }) => computePid(layout, name) !== null);
  const found = findDaemons(layout);
  if (await endFormerDaemons(found)) say(ENDED_MOVED);
  restorePidFiles(found);
  const isHere = found.some((daemon) => daemon.standing === 'here' && daemon.layout === layout);
  // A daemon that has not opened its directory yet is found only by its pid file.
  const names = [
    ...computes.map(({ name }) => computeDaemonName(name)),
    ...manifest.storageNodes.map(({ id }) => storageDaemonName(id)),
  ];
  return isHere || names.some((name) => runningPid(layout.run, name) !== null);
}

/**
 * Checks that a copy has files of its own: with hard or symbolic links it would write into the original.
 * `original`: the cluster that it was copied from, if that still exists. Throws CLUSTER_SHARED.
 */
function assertOwnFiles(
  layout: ClusterLayout,
  nodes: readonly StorageNodeInfo[],
  original: string | null,
): void {
  if (statSync(layout.manifest).nlink > 1)
    throw new DbError(
      'CLUSTER_SHARED',
      `files in "${layout.root}" are hard links: another directory has them too`,
      { hint: `Make a real copy of it, with "cp -a" say, and start that.` },
    );
  if (original === null) return;
  for (const { id, dir } of nodes) {
    if (dir === '') continue;
    const before = path.join(original, path.relative(layout.root, dir));
    if (!existsSync(before) || realPath(before) !== realPath(dir)) continue;
    throw new DbError(
      'CLUSTER_SHARED',
      `storage node ${id} is in "${realPath(dir)}", which is also a storage node of the cluster in "${original}"`,
      {
        hint: `Copy that directory too, and make "${dir}" a symbolic link to the copy; or remove the other cluster if it is not needed any more.`,
      },
    );
  }
}
