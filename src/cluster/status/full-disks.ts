/** What takes the space on the full disks of this host, and what frees it. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import type { NodeStatus, WalHolder } from '../../net/node-status.js';
import { BRANCHES_DIRECTORY, LOG_DIRECTORY, WAL_LINK } from '../../storage/directories.js';
import { Cluster } from '../records/cluster.js';
import { branchDirectory, clusterLayout, homeOfBranch } from '../directory/layout.js';
import { shellWord } from '../../base/shell-word.js';

export interface FullDisk {
  /** A directory of the cluster on that disk. */
  directory: string;
  totalBytes: number;
  freeBytes: number;
  /** No further file can be created, however many bytes are free. */
  lacksInodes: boolean;
  /** What takes the space. `pages` includes their earlier versions, and `other` is all that is not this cluster's. */
  bytes: { pages: number; wal: number; branches: number; computes: number; logs: number; other: number };
  /** What needs the oldest WAL: history, leases, backups, slots or peers. Null if no node on that disk has said. */
  walHolder: WalHolder | null;
  /** What frees most of it. */
  hint: string;
}

type Part = keyof FullDisk['bytes'];

/** A directory or file, with what it counts as. */
interface Place {
  readonly part: Part;
  readonly at: string;
  /** For `branches`, the branch's name; for `computes`, a replica's. */
  readonly name?: string | undefined;
}

type Measured = Place & { readonly bytes: number };

/** A compute cannot work with less: it is one WAL segment. */
const FULL_BYTES = 16 * 1024 * 1024;
const BLOCK_BYTES = 512;
/** Files that are measured at once. */
const BATCH = 64;

const ENLARGE = 'Enlarge the disk: the databases themselves fill it.';
const RECOVERING = 'Wait until old history is removed. A larger disk avoids such pauses.';

/** Measures directories only if a disk is full. `statuses`: of the nodes that answer. */
export async function fullDisks(cluster: Cluster, statuses: readonly NodeStatus[]): Promise<FullDisk[]> {
  const { layout, manifest } = cluster;
  const home = manifest.volume.isBranch ? homeOfBranch(layout) : layout.root;
  const nodes = manifest.cluster.storageNodes.filter(({ dir }) => dir !== '');
  const watched = [
    ...[home, ...manifest.computes.map(({ dir }) => dir)].map((dir) => ({ dir, status: undefined })),
    ...nodes.flatMap(({ id, dir }) =>
      [dir, path.join(dir, WAL_LINK)].map((at) => ({
        dir: at,
        status: statuses.find((one) => one.id === id),
      })),
    ),
  ];
  const disks = new Map<number, Omit<FullDisk, 'bytes' | 'hint'> & { usedBytes: number; isFull: boolean }>();
  const recovering = new Set<number>();
  for (const { dir, status } of watched) {
    const found = await readable(Promise.all([fs.stat(dir), fs.statfs(dir)]), null);
    if (!found || found[1].blocks === 0) continue;
    const [{ dev }, { bavail, bfree, blocks, frsize, files, ffree }] = found;
    const disk = disks.get(dev) ?? {
      directory: dir,
      totalBytes: blocks * frsize,
      freeBytes: bavail * frsize,
      lacksInodes: files > 0 && ffree === 0,
      walHolder: null,
      usedBytes: (blocks - bfree) * frsize,
      isFull: false,
    };
    // A full node resumes only with more than its reserve.
    const least = status?.state === 'disk-full' ? 2 * status.disk.reserveBytes : status ? 0 : FULL_BYTES;
    disk.isFull ||= disk.lacksInodes || disk.freeBytes < least;
    disk.walHolder ??= status?.vacuum.walHolder ?? null;
    if (status?.disk.isRemovingHistory) recovering.add(dev);
    disks.set(dev, disk);
  }
  const reports: FullDisk[] = [];
  for (const [device, { usedBytes, isFull, ...disk }] of disks) {
    if (!isFull) continue;
    const places: Measured[] = [];
    for (const place of await placesOf(cluster, home))
      places.push({ ...place, bytes: await sizeOf(place.at, device) });
    const bytes = { pages: 0, wal: 0, branches: 0, computes: 0, logs: 0, other: 0 };
    for (const place of places) bytes[place.part] += place.bytes;
    bytes.other = Math.max(0, usedBytes - places.reduce((sum, place) => sum + place.bytes, 0));
    reports.push({
      ...disk,
      bytes,
      hint: hintFor({ ...disk, bytes }, places, home) ?? (recovering.has(device) ? RECOVERING : ENLARGE),
    });
  }
  return reports;
}

async function placesOf({ manifest: { cluster } }: Cluster, home: string): Promise<Place[]> {
  const computes = Cluster.use(home, ({ manifest }) => manifest.computes);
  const layout = clusterLayout(home);
  const places: Place[] = [{ part: 'logs', at: path.join(home, 'log') }];
  const branchIds = new Set<string>();
  for (const { dir } of cluster.storageNodes.filter((node) => node.dir !== ''))
    for (const root of [dir, path.join(dir, WAL_LINK)])
      for (const entry of await namesIn(root)) {
        const at = path.join(root, entry);
        if (entry !== BRANCHES_DIRECTORY)
          places.push({ part: entry === LOG_DIRECTORY ? 'wal' : 'pages', at });
        else
          for (const id of await namesIn(at)) {
            branchIds.add(id);
            // After a restore, main is stored as a branch.
            if (id !== cluster.mainId)
              places.push({
                part: 'branches',
                at: path.join(at, id),
                name: cluster.branchNameOf(id) ?? undefined,
              });
            else
              for (const own of await namesIn(path.join(at, id)))
                places.push({ part: own === LOG_DIRECTORY ? 'wal' : 'pages', at: path.join(at, id, own) });
          }
      }
  for (const id of branchIds)
    if (id !== cluster.mainId)
      places.push({
        part: 'branches',
        at: branchDirectory(layout, id),
        name: cluster.branchNameOf(id) ?? undefined,
      });
  for (const { name, role, dir } of computes)
    for (const entry of await namesIn(dir)) {
      const at = path.join(dir, entry);
      if (entry.startsWith('postgresql.log')) places.push({ part: 'logs', at });
      else places.push({ part: 'computes', at, name: role === 'replica' ? name : undefined });
    }
  return places;
}

function hintFor(
  disk: Omit<FullDisk, 'hint'>,
  places: readonly Measured[],
  home: string,
): string | undefined {
  const { directory, lacksInodes, bytes, walHolder } = disk;
  const where = `-D ${shellWord(home)}`;
  const largest = (part: Part): string | undefined => {
    const sizes = new Map<string, number>();
    for (const place of places)
      if (place.part === part && place.name)
        sizes.set(place.name, (sizes.get(place.name) ?? 0) + place.bytes);
    return [...sizes].sort((a, b) => b[1] - a[1])[0]?.[0];
  };
  const du = (option: string): string =>
    `du -x ${option} "$(df --output=target ${shellWord(directory)} | tail -1)" | sort -h | tail`;
  if (lacksInodes) return `Remove files that you do not need. To find where most are: ${du('--inodes')}`;
  const [branch, replica] = [largest('branches'), largest('computes')];
  const logs = places.filter(({ part }) => part === 'logs').map(({ at }) => shellWord(at));
  const hints: Record<Part, string | undefined> = {
    other: `Remove files that are not this cluster's. To find the largest: ${du('-ah')}`,
    branches:
      branch &&
      `Delete a branch that you do not need. The largest: aurora branch delete ${shellWord(branch)} ${where}`,
    computes: replica
      ? `Remove a replica, with its cache: aurora replica remove ${replica} ${where}`
      : `Empty the compute's cache: aurora stop ${where} && rm -r ${computeFiles(places)} && aurora start ${where}`,
    logs: `Empty the logs: find ${logs.join(' ')} -type f -exec truncate -s 0 {} +`,
    wal: walHolder ? walHint(walHolder, where) : undefined,
    pages: undefined,
  };
  const [part] = (Object.keys(hints) as Part[])
    .filter((one) => hints[one])
    .sort((a, b) => bytes[b] - bytes[a]);
  return bytes[part!] >= FULL_BYTES ? hints[part!] : undefined;
}

function computeFiles(places: readonly Place[]): string {
  const dirs = new Set(places.filter(({ part }) => part === 'computes').map(({ at }) => path.dirname(at)));
  return [...dirs].map((dir) => `${shellWord(dir)}/term-*`).join(' ');
}

/** Nodes trim the WAL of the history, of slots and of peers by themselves. */
function walHint(holder: WalHolder, where: string): string | undefined {
  if (holder === 'leases')
    return `Stop the compute or command that holds the oldest lease: aurora inspect leases ${where}`;
  if (holder === 'backups')
    return `Repair the backups' destination, or do without them: aurora backup configure --off ${where}`;
  return undefined;
}

/** The space that a file or directory takes on that device. It follows no symbolic link. */
async function sizeOf(at: string, device: number): Promise<number> {
  const stat = await readable(fs.lstat(at), null);
  if (!stat) return 0;
  let bytes = stat.dev === device ? stat.blocks * BLOCK_BYTES : 0;
  const names = stat.isDirectory() && stat.dev === device ? await namesIn(at) : [];
  for (let i = 0; i < names.length; i += BATCH)
    for (const size of await Promise.all(
      names.slice(i, i + BATCH).map((name) => sizeOf(path.join(at, name), device)),
    ))
      bytes += size;
  return bytes;
}

const namesIn = (dir: string): Promise<string[]> => readable(fs.readdir(dir), []);

/** Files come and go meanwhile, and PostgreSQL's may belong to another account. */
function readable<T, U>(work: Promise<T>, otherwise: U): Promise<T | U> {
  return unlessAbsent(work, otherwise, 'ENOTDIR', 'EACCES', 'EIO');
}
