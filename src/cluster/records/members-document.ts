/**
 * Converts between a volume's record in cluster.db and the members' document, which the storage nodes keep.
 * The first document is made from the record; after that, the record is a copy of the document.
 */
import { DbError } from '../../base/errors.js';
import { checkStep } from '../../engine/quorum/membership.js';
import type { Configuration } from '../../engine/quorum/types.js';
import { asOf, isCurrent, leavers, stillPassing, type MembersDocument } from '../../engine/register/index.js';
import type { ClusterLayout } from '../directory/layout.js';
import type { StorageNodeInfo } from './manifest.js';
import { placeOf } from '../directory/place.js';
import type { VolumeRecord } from './volume-record.js';

/** Returns the name of a cluster's directory in documents, which is unique across hosts. */
export function homeOf(layout: ClusterLayout): string {
  const { path, inode, born } = placeOf(layout);
  return `${path} ${inode} ${born}`;
}

/** As present(), for a change that leaves the members as they are. */
export function sameMembers(
  layout: ClusterLayout,
  record: VolumeRecord,
  now: MembersDocument | null,
): MembersDocument {
  const before = present(layout, record, now);
  return { ...before, hosts: [...new Set([...before.hosts, homeOf(layout)])] };
}

/**
 * Returns the first document, or brings `now` up to date if members were changed without it. One that only the balancer
 * has written lacks what the record knows.
 */
function present(layout: ClusterLayout, record: VolumeRecord, now: MembersDocument | null): MembersDocument {
  const { configuration, membership, storageNodes } = record;
  if (now && now.hosts.length > 0) return asOf(configuration, now);
  const { retired, replacing = {} } = membership;
  const here = storageNodes.filter(({ dir }) => dir !== '').map(({ id }) => [id, homeOf(layout)]);
  return {
    ...now,
    configuration,
    retired,
    replacing,
    homes: Object.fromEntries(here) as Record<string, string>,
    hosts: [],
  };
}

/**
 * Returns the document for generation `next`. `node` is a new member, which takes the place of `replaces`.
 * Throws CLUSTER_CHANGED if that generation already exists, and MEMBER_UNSAFE_STEP.
 */
export function nextDocument(
  layout: ClusterLayout,
  record: VolumeRecord,
  now: MembersDocument | null,
  next: Configuration,
  { node, replaces }: { node?: StorageNodeInfo; replaces?: string },
): MembersDocument {
  const before = present(layout, record, now);
  const { configuration } = before;
  if (next.generation !== configuration.generation + 1)
    throw new DbError(
      'CLUSTER_CHANGED',
      `another host has changed the members meanwhile: they are at generation ${configuration.generation}`,
      {
        hint: 'Check them with "aurora storage list", then run the same command again if it is still needed.',
      },
    );
  checkStep(configuration, next);
  const isMember = (id: string): boolean => configuration.members.some((member) => member.id === id);
  const replacing = Object.entries(before.replacing).filter(([old]) => isMember(old));
  return {
    ...before,
    configuration: next,
    ...(before.passing && { passing: stillPassing(before, next) }),
    retired: [...before.retired, ...leavers(configuration, next)],
    replacing: { ...Object.fromEntries(replacing), ...(node && replaces && { [replaces]: node.id }) },
    homes: { ...before.homes, ...(node && node.dir !== '' && { [node.id]: homeOf(layout) }) },
    hosts: [...new Set([...before.hosts, homeOf(layout)])],
  };
}

/** Updates the record from the document, unless members were changed without the document. */
export function adoptDocument(
  layout: ClusterLayout,
  record: VolumeRecord,
  document: Omit<MembersDocument, 'hosts'>,
): void {
  const { configuration, homes } = document;
  const { membership, storageNodes } = record;
  const isNewer = configuration.generation > membership.generation;
  if (!isCurrent(document, record.configuration)) return;
  const put = configuration.members.flatMap(({ id, host, port }): StorageNodeInfo[] => {
    const known = storageNodes.find((node) => node.id === id);
    // A command on this host may have died after adding the node to the document, but before adding it to
    // cluster.db.
    const isOurs = !known?.dir && homes[id] === homeOf(layout);
    if (known && !isOurs && (known.dir !== '' || !isNewer)) return [];
    return [{ id, host, port, dir: isOurs ? record.nodeDir(id) : '' }];
  });
  const isMember = (id: string): boolean => configuration.members.some((member) => member.id === id);
  // The command that removed a node on another host has also stopped it; a node of this host still has to be stopped
  // here.
  const gone = storageNodes
    .filter(({ id, dir }) => isNewer && dir === '' && !isMember(id))
    .map(({ id }) => id);
  const stays = (id: string): boolean => storageNodes.some((node) => node.id === id) && !gone.includes(id);
  const retired = [...new Set([...membership.retired, ...document.retired, ...gone])].filter(
    (id) => !stays(id),
  );
  if (!isNewer && put.length === 0 && retired.length === membership.retired.length) return;
  record.adoptMembers(configuration, { retired, replacing: document.replacing }, { put, gone });
}
