/** This host's copy of the cluster's list of hosts, for the times when too few storage nodes run to read the list itself. */
import path from 'node:path';
import { readIfThere, readJsonNow } from '../../base/absent-files.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { addressText } from '../../net/routes.js';
import type { Network } from '../network.js';
import type { ClusterLayout } from '../directory/layout.js';

export interface RecordedHost {
  /** See addressOfHost(). */
  readonly address: string;
  /** invited: it may join. removed: it must not run, or join again. */
  readonly state: 'invited' | 'member' | 'removed';
  /** Its entry in the peers of `aurora serve`. */
  readonly peer?: string | undefined;
  /** The names of its storage nodes and of main's computes, which tell hosts with one IP address apart. */
  readonly nodes?: readonly string[];
  readonly computes?: readonly string[];
}

/** Names a host as its --advertise does. */
export function addressOfHost({ advertise: host, storagePort: port }: Network): string {
  return port === undefined ? host : addressText({ host, port });
}

const fileOf = ({ root }: ClusterLayout): string => path.join(root, 'hosts.json');

export function knownHosts(layout: ClusterLayout): RecordedHost[] {
  return readJsonNow<RecordedHost[]>(fileOf(layout)) ?? [];
}

export function storeKnownHosts(layout: ClusterLayout, hosts: readonly RecordedHost[]): void {
  const text = JSON.stringify(hosts);
  if (text !== (readIfThere(fileOf(layout)) ?? '[]'))
    replaceFileNow(fileOf(layout), text, { isShared: true });
}
