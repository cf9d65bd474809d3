/** `aurora storage configure --copies`, `--replace-after` and `--balancer`: the settings that the placement has. */
import { DbError, isDbError } from '../../base/errors.js';
import { allGroups } from '../../engine/placement/group-mask.js';
import {
  COPIES_MAX,
  COPIES_MIN,
  firstPlacement,
  nodesFrom,
  type Placement,
} from '../../engine/placement/placement.js';
import type { Striping } from '../../engine/placement/striping.js';
import { votersOf } from '../../engine/quorum/index.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { Cluster } from '../records/cluster.js';
import { whileChanging } from '../directory/lock.js';
import type { VolumeRecord } from '../records/volume-record.js';
import type { DocumentAccess } from '../connections/document.js';
import { assertNoneUnfinished } from '../members/entry-and-exit.js';
import { statusesOf } from '../members/steps.js';
import {
  announcedPlacement,
  changePlacementWith,
  readPlacement,
  withPlacementAccess,
} from '../placement/change-placement.js';
import { haveBranchesOtherMembers, syncBranchMembers } from './branch-members.js';
import { assertCopiesFit, rosterOf } from './rules.js';
import { notSpread, Session } from './session.js';

const FOLLOW_MS = 3_600_000;

export interface WantedPlacement {
  /** Spreads the cluster if it is not spread yet. That cannot be undone. */
  readonly copies?: number | undefined;
  readonly replaceAfterMs?: number | undefined;
  readonly isPaused?: boolean | undefined;
  /** For the first placement. Only tests need another than the default. */
  readonly striping?: Striping;
}

export interface PlacementSetting {
  /** How many storage nodes each page is on. */
  copies: number;
  /** How long a node must be dead before others take over its pages and its vote. */
  replaceAfterMs: number;
  balancer: 'running' | 'paused';
  /** The number of members, and of those that have a vote. */
  storageNodes: number;
  voters: number;
}

/**
 * Changes the settings that are given, and returns all. Without any it only reads them, and returns null for a branch
 * or a cluster that is not spread. Throws USAGE_*, MEMBER_CHANGING, DOCUMENT_*.
 */
export async function configurePlacement(
  root: string,
  wanted: WantedPlacement,
): Promise<PlacementSetting | null> {
  const { copies, replaceAfterMs, isPaused } = wanted;
  const { isBranch, isSpread } = Cluster.use(root, ({ manifest }) => ({
    isBranch: manifest.volume.isBranch,
    isSpread: manifest.cluster.isSpread,
  }));
  if ([copies, replaceAfterMs, isPaused].every((value) => value === undefined))
    return isBranch || !isSpread ? null : withPlacementAccess(root, show);
  if (isBranch)
    throw new DbError(
      'USAGE_BRANCH',
      'copies and the balancer are set for the whole cluster, not for a branch',
      {
        hint: "Omit --branch, and give the cluster's own directory.",
      },
    );
  assertValid(wanted);
  const changed = (now: Placement): Placement => ({
    ...now,
    copies: copies ?? now.copies,
    replaceAfterMs: replaceAfterMs ?? now.replaceAfterMs,
    isPaused: isPaused ?? now.isPaused,
  });
  return withPlacementAccess(root, async (access) => {
    const { layout, record, nodes } = access;
    const change = (): Promise<Placement | null> =>
      changePlacementWith(access, (now) => {
        if (now && copies !== undefined) assertCopiesFit(rosterOf(record.configuration.members, now), copies);
        const next = changed(now ?? everywhere(record, wanted));
        return JSON.stringify(next) === JSON.stringify(now) ? null : next;
      });
    await statusesOf(nodes);
    if (await readPlacement(access)) return settingOf((await change())!, record);
    if (copies === undefined) throw notSpread();
    await syncBranches(root);
    const first = await whileChanging(layout, () => assertMaySpread(access).then(change));
    // A change of members that was interrupted may have left branches behind, where no group could then move.
    if (haveBranchesOtherMembers(root)) {
      const cancellation = new AbortController().signal;
      await Session.use({ root, timeoutMs: FOLLOW_MS, cancellation }, syncBranchMembers);
    }
    return settingOf(first!, record);
  });
}

async function show(access: DocumentAccess): Promise<PlacementSetting | null> {
  const placement = await readPlacement(access).catch((err: unknown) => {
    if (!isDbError(err, 'DOCUMENT_TOO_FEW')) throw err;
    return announcedPlacement(access.nodes);
  });
  return placement && settingOf(placement, access.record);
}

function settingOf(
  { copies, replaceAfterMs, isPaused }: Placement,
  { configuration }: VolumeRecord,
): PlacementSetting {
  return {
    copies,
    replaceAfterMs,
    balancer: isPaused ? 'paused' : 'running',
    storageNodes: configuration.members.length,
    voters: votersOf(configuration).length,
  };
}

function assertValid({ copies = COPIES_MIN, replaceAfterMs = 0 }: WantedPlacement): void {
  if (!Number.isInteger(copies) || copies < COPIES_MIN || copies > COPIES_MAX)
    throw new DbError(
      'USAGE_PLACEMENT',
      `invalid number of copies ${copies}: use ${COPIES_MIN} to ${COPIES_MAX}`,
    );
  if (!Number.isSafeInteger(replaceAfterMs) || replaceAfterMs < 0)
    throw new DbError(
      'USAGE_PLACEMENT',
      `invalid delay ${replaceAfterMs}: use a whole number of milliseconds`,
    );
}

/** The first placement says what is: every node holds every group. The balancer then takes names away. */
function everywhere(
  { configuration: { members } }: VolumeRecord,
  { copies, striping }: WantedPlacement,
): Placement {
  // Another host may have begun to add a node since the check.
  assertNoneUnfinished(members.filter(({ voter }) => !voter).map(({ id }) => id));
  const first = firstPlacement(members, copies!, striping);
  const all = members.map(({ id }) => id);
  return { ...first, nodes: nodesFrom(allGroups(first.striping).map(() => all)) };
}

async function assertMaySpread({ record, nodes }: DocumentAccess): Promise<void> {
  const statuses = await statusesOf(nodes);
  const { members, generation } = record.configuration;
  assertNoneUnfinished(members.filter(({ voter }) => !voter).map(({ id }) => id));
  const [replaced] =
    Object.entries(record.membership.replacing ?? {}).find((pair) =>
      pair.every((name) => members.some(({ id }) => id === name)),
    ) ?? [];
  const settled = Math.max(
    record.membership.settled,
    ...[...statuses.values()].map(({ membership }) => membership.settled),
  );
  if (replaced !== undefined || settled < generation)
    throw new DbError('MEMBER_CHANGING', 'a change of the storage nodes is not finished', {
      hint: `Run its command again${replaced === undefined ? ', while the primary runs' : `: aurora storage replace ${replaced}`}`,
    });
  const silent = members.map(({ id }) => id).filter((id) => !statuses.has(id));
  if (silent.length > 0)
    throw new DbError(
      'MEMBER_TOO_FEW',
      `all storage nodes must answer before pages are spread; these do not: ${silent.join(', ')}`,
      {
        hint: 'Start them with "aurora storage start", or remove them with "aurora storage remove".',
      },
    );
}
