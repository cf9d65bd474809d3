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
import { randomBytes } from 'node:crypto';
import {
  existsSync,
  lstatSync,
  promises as fs,
  readdirSync,
  readFileSync,
  readlinkSync,
  statSync,
} from 'node:fs';
import path from 'node:path';
import { anotherPin } from '../../archive/pins.js';
import { computeDirs, type ComputeDirs } from '../../compute/dirs.js';
import { postgresOf, type PgInstall } from '../../compute/postgres/install.js';
import { markCopied } from '../../compute/primary/copied-marker.js';
import { disownLogicalSource } from '../../compute/replication/logical-source.js';
import { writeSource } from '../../compute/replication/source.js';
import { COPY_NAME } from '../../compute/settings/edit-copies.js';
import { findEdits } from '../../compute/settings/edits.js';
import { unlessAbsentNow } from '../../engine/absent-files.js';
import { DbError, isDbError } from '../../engine/errors.js';
import { renewSecret } from '../../net/security/secret.js';
import { loadPageSource, savePageSource } from '../../storage/fetch/source-file.js';
import { isOfThisHost } from '../network.js';
import { freePort, portIsFree } from '../ports.js';
import { unassignedPort } from './cluster-ports.js';
import { makeComputeDirectories } from './compute-directories.js';
import { clusterLayout, type ClusterLayout } from './layout.js';
import { whileStarting, type StartTurn } from './lock.js';
import { Manifest, type ComputeInfo, type StorageNodeInfo, type VolumeInfo } from './manifest.js';
import { placeOf, realPath } from './place.js';

type Say = (line: string) => void;

/**
 * Runs a start of daemons under the start lock (whileStarting), after adapting the cluster to its location.
 * Every start goes through here. Throws what whileStarting and settleInPlace throw.
 */
export function whileStartingHere<T>(
  layout: ClusterLayout,
  turn: StartTurn,
  work: () => Promise<T>,
): Promise<T> {
  return whileStarting(layout, turn, async () => {
    await settleInPlace(layout, turn.progress);
    return work();
  });
}

/**
 * Adapts a copied or moved directory to its location as the member that it was, with its secret, addresses and ports.
 * Throws as whileStartingHere.
 */
export function settleAsSameMember(layout: ClusterLayout, turn: StartTurn): Promise<void> {
  return whileStarting(layout, turn, () => settleInPlace(layout, turn.progress, true));
}

/**
 * Assigns new ports, directories and a secret if the cluster has been copied or moved. The caller holds the
 * start lock. Throws CLUSTER_RUNNING if a daemon from before a move is still running in the directory,
 * CLUSTER_SHARED, and what findPostgres throws.
 */
async function settleInPlace(
  layout: ClusterLayout,
  say: Say = () => undefined,
  isSameMember = false,
): Promise<void> {
  const manifest = Manifest.open(layout);
  try {
    const { standing, volume, storageNodes, computes } = manifest;
    const sockets = isOurs(layout, volume.socketDir);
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
    const running = daemonsInside(layout);
    if (standing === 'elsewhere' && running.length > 0)
      throw new DbError(
        'CLUSTER_RUNNING',
        `daemons still run in "${layout.root}" from before it was moved (PID: ${running.join(', ')})`,
        { hint: `End them first: kill ${running.join(' ')}` },
      );
    // Running daemons prove that the cluster has not moved, even if the file system has renumbered the
    // manifest's inode.
    if (running.length > 0 || (standing === 'here' && sockets))
      return manifest.settle({ ...home, renumber: false });
    const original = standing === 'elsewhere' ? originalOf(layout, manifest.storedRoot) : null;
    // A branch uses the secret and the nodes of its cluster, which has been adapted already.
    const isCopy = standing !== 'here' && !volume.isBranch;
    if (isCopy) {
      assertOwnFiles(layout, storageNodes, original);
      renamePins(storageNodes, say);
    }
    if (isCopy && isSameMember) say('the directory was copied or moved: this host takes its own place again');
    else if (isCopy) {
      say(
        `the cluster was ${standing === 'elsewhere' ? `copied or moved here from ${manifest.storedRoot}` : 'copied'}: its storage nodes get other ports, and a secret of their own`,
      );
      manifest.markSecrets();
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
    const directories = await directoriesHere(layout, install, volume, computes);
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
  } finally {
    manifest.close();
  }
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
  if (pgBindir !== null && !existsSync(path.join(pgBindir, 'postgres'))) {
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
): Promise<{ computes: string; sockets: string }> {
  const name = `${volume.volumeId.slice(0, 8)}-${randomBytes(4).toString('hex')}`;
  // A cluster that was put back in its old location keeps the socket directory that its clients know.
  const known = !isInside(layout, volume.socketDir) && isOurs(layout, volume.socketDir);
  const directories =
    known && computes[0]
      ? { computes: path.dirname(computes[0].dir), sockets: volume.socketDir }
      : await makeComputeDirectories(layout, install, name);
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
 * Returns the pids of daemons that have files open in the cluster's directory. This works after a move too,
 * because the kernel reports the files' current paths.
 */
function daemonsInside(layout: ClusterLayout): number[] {
  const root = placeOf(layout).path + path.sep;
  return (
    (existsSync(layout.run) ? readdirSync(layout.run) : [])
      .filter((file) => file.endsWith('.pid'))
      .map((file) => Number.parseInt(readFileSync(path.join(layout.run, file), 'utf8'), 10))
      // In a new container, an old pid may be that of this process or of one of its threads.
      .filter((pid) => !existsSync(`/proc/self/task/${pid}`))
      .filter((pid) => openFiles(pid).some((file) => file.startsWith(root)))
  );
}

function openFiles(pid: number): string[] {
  const directory = `/proc/${pid}/fd`;
  // The process may have exited, or belong to another account.
  const ifThere = <T>(read: () => T): T | null => unlessAbsentNow(read, null, 'ESRCH', 'EACCES', 'EPERM');
  return (ifThere(() => readdirSync(directory)) ?? []).flatMap(
    (fd) => ifThere(() => readlinkSync(path.join(directory, fd))) ?? [],
  );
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
