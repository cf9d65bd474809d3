/**
 * What the settings of `aurora serve` ask of the cluster, so that `aurora status` can tell when it falls short. A
 * cluster whose other hosts never joined, or whose backups never began, would otherwise look healthy.
 */
import path from 'node:path';
import { readIfThere } from '../../engine/absent-files.js';
import { replaceFileNow } from '../../engine/replace-file.js';
import type { ClusterLayout } from '../directory/layout.js';

export interface Expected {
  /** The number of hosts, each with a storage node. */
  readonly hosts: number;
  /** The destination of backups that this host has yet to configure, and why it has not. */
  readonly pendingBackups: { readonly url: string; readonly problem: string } | null;
}

export const NOTHING_EXPECTED: Expected = { hosts: 1, pendingBackups: null };

const fileOf = ({ run }: ClusterLayout): string => path.join(run, 'expected.json');

export function readExpected(layout: ClusterLayout): Expected {
  return { ...NOTHING_EXPECTED, ...(JSON.parse(readIfThere(fileOf(layout)) ?? '{}') as Partial<Expected>) };
}

export function writeExpected(layout: ClusterLayout, expected: Expected): void {
  const text = JSON.stringify(expected);
  if (readIfThere(fileOf(layout)) !== text) replaceFileNow(fileOf(layout), text);
}

/** `nodes`: the fields of StorageNodeReport that matter here. */
export function shortfallsOf(
  { hosts, pendingBackups }: Expected,
  nodes: readonly { readonly id: string; readonly member: string }[],
): string[] {
  const members = nodes.filter(({ member }) => member !== 'leaving');
  const joining = members.filter(({ member }) => member === 'joining');
  return [
    ...joining.map(({ id }) => `storage node ${id} has not finished joining, so its copy does not count yet`),
    ...(members.length < hosts
      ? [`only ${members.length} of the ${hosts} hosts in --peers have a storage node`]
      : []),
    ...(pendingBackups
      ? [
          `backups to ${pendingBackups.url} are not configured as this host's settings ask: ${pendingBackups.problem}`,
        ]
      : []),
  ];
}
