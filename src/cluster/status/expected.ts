/**
 * What the settings of `aurora serve` ask of the cluster, so that `aurora status` can tell when it falls short. A
 * cluster whose other hosts never joined, or whose backups never began, would otherwise look healthy.
 */
import path from 'node:path';
import { readIfThere } from '../../base/absent-files.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { wantedIn } from '../../base/daemon/wanted-file.js';
import { Cluster } from '../records/cluster.js';
import { knownHosts } from '../records/known-hosts.js';
import { clusterLayout, type ClusterLayout } from '../directory/layout.js';
import { isActive } from '../directory/running.js';

export interface Expected {
  /** The hosts, each with a storage node, unless it was removed. */
  readonly peers: readonly string[];
  readonly isServed: boolean;
  /** The destination of backups that this host has yet to configure, and why it has not. */
  readonly pendingBackups: { readonly url: string; readonly problem: string } | null;
}

export const NOTHING_EXPECTED: Expected = { peers: [], isServed: false, pendingBackups: null };

const fileOf = ({ run }: ClusterLayout): string => path.join(run, 'expected.json');

function readExpected(layout: ClusterLayout): Expected {
  return { ...NOTHING_EXPECTED, ...(JSON.parse(readIfThere(fileOf(layout)) ?? '{}') as Partial<Expected>) };
}

export function writeExpected(root: string, expected: Expected): void {
  const [file, text] = [fileOf(clusterLayout(root)), JSON.stringify(expected)];
  if (readIfThere(file) !== text) replaceFileNow(file, text);
}

/** Leaves out the peers that were removed from the cluster, and so need not be waited for. */
export function expectedPeers(root: string, peers: readonly string[]): string[] {
  const removed = knownHosts(clusterLayout(root)).filter(({ state }) => state === 'removed');
  return peers.filter((name) => !removed.some(({ peer }) => peer === name));
}

/** `nodes`: the fields of StorageNodeReport that matter here. */
export function shortfallsOf(
  layout: ClusterLayout,
  nodes: readonly { readonly id: string; readonly member: string }[],
): string[] {
  const { peers, isServed, pendingBackups } = readExpected(layout);
  const hosts = expectedPeers(layout.root, peers).length;
  const members = nodes.filter(({ member }) => member !== 'leaving');
  const joining = members.filter(({ member }) => member === 'joining');
  return [
    ...joining.map(({ id }) => `storage node ${id} has not finished joining, so its copy does not count yet`),
    ...(members.length < hosts
      ? [`only ${members.length} of the ${hosts} hosts in --peers have a storage node`]
      : []),
    ...(isServed ? deadBranches(layout) : []).map(
      (name) => `branch "${name}" should run on this host, and does not`,
    ),
    ...(pendingBackups
      ? [
          `backups to ${pendingBackups.url} are not configured as this host's settings ask: ${pendingBackups.problem}`,
        ]
      : []),
  ];
}

function deadBranches({ root }: ClusterLayout): string[] {
  return Cluster.use(root, ({ manifest }) => manifest.cluster.branches).flatMap(({ name, root }) => {
    const { run } = clusterLayout(root);
    return wantedIn(run).every((daemon) => isActive(run, daemon)) ? [] : name;
  });
}
