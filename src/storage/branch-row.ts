/** The row that a storage node keeps for each branch, and the form in which it sends rows to its peers. */
import { createHash } from 'node:crypto';
import { DbError } from '../base/errors.js';
import { lsn, type Lsn } from '../engine/lsn.js';
import type { HeldGroups } from '../engine/placement/held-groups.js';
import { parseConfiguration } from '../engine/quorum/membership.js';
import type { Configuration } from '../engine/quorum/types.js';
import { type Condition } from '../engine/repair/condition.js';

/**
 * The name of the branch that the computes in the cluster's own directory serve. It names the nodes' home
 * volume until a restore gives it to another branch.
 */
export const MAIN = 'main';

/**
 * making: not announced yet; the node's next start resumes the build. ready: it can be served. elsewhere:
 * this node is not one of its members. dropping: its files are being deleted. dropped: the row stays, so that
 * no peer that still has the branch brings it back.
 */
export type BranchState = 'making' | 'ready' | 'elsewhere' | 'dropping' | 'dropped';

export interface BranchRow {
  readonly volumeId: string;
  /** The node's home volume, or another branch. */
  readonly parentId: string;
  /** The branch begins with the parent's state at this LSN. */
  readonly at: Lsn;
  /**
   * The members, as passed to the volume each time it is opened. The volume itself may know a newer
   * configuration.
   */
  readonly configuration: Configuration;
  readonly state: BranchState;
  /**
   * The highest commit LSN that any node has recorded; absent if none is after `at`. By it, a node learns that its copy is
   * behind, although all nodes have closed the branch.
   */
  readonly commitLsn?: Lsn | undefined;
  /** The end of the committed WAL in this node's copy, for use while it is closed. Absent: `at`. */
  readonly ownLsn?: Lsn | undefined;
  /** Whether this node's copy lacked older WAL when it was closed, which a peer that returns may have. */
  readonly lacksOldLog?: true | undefined;
  /** Whether the parent's page store must keep its state at `at`, or later, for this node's copy. */
  readonly shares: boolean;
  /** That of this node's copy, kept up to date while it is open (Branches.conditionOf). Absent: whole. */
  readonly condition?: Condition;
  /**
   * The groups of pages that this node's copy holds, for use while it is closed (node/placement/inventory.ts).
   * Absent: every page. Null: not known.
   */
  readonly holdings?: HeldGroups | null | undefined;
  /**
   * The listingOf() its files when this copy was built, or last closed with nothing missing. Empty if neither has
   * happened yet; absent if only releases before 0.12.10 have done either.
   */
  readonly listing?: string | undefined;
  /** When this node last opened its copy for a scrub, or first saw the row; in milliseconds since 1970. */
  readonly scrubbedMs?: number;
  /** When it was dropped, in milliseconds since 1970; 0: it was not. */
  readonly droppedMs: number;
}

/** Ids must be safe as directory names. */
const VOLUME_ID = /^[A-Za-z0-9][A-Za-z0-9-]{0,63}$/;
/** Upper bound on the rows that a peer sends, dropped ones included. */
const BRANCHES_MAX = 100_000;

/** Throws USAGE_BRANCH. */
export function checkBranchId(volumeId: unknown): string {
  if (typeof volumeId === 'string' && VOLUME_ID.test(volumeId)) return volumeId;
  throw new DbError('USAGE_BRANCH', `${JSON.stringify(volumeId)} cannot be the name of a branch's volume`, {
    hint: 'It consists of 1 to 64 letters, digits and hyphens.',
  });
}

/** How long a dropped branch is remembered: a node that is away for longer may bring it back. */
const REMEMBERED_MS = 30 * 24 * 3_600_000;

/** Whether the branch was dropped so long ago that its row can go. */
export function isForgotten({ state, droppedMs }: BranchRow, nowMs: number): boolean {
  return state === 'dropped' && nowMs - droppedMs > REMEMBERED_MS;
}

export function isGone({ state }: Pick<BranchRow, 'state'>): boolean {
  return state === 'dropping' || state === 'dropped';
}

/** Returns the rows to send to peers. Branches that are still being created are not announced. */
export function announced(rows: readonly BranchRow[], nowMs: number): BranchRow[] {
  return rows
    .filter((row) => row.state !== 'making' && !isForgotten(row, nowMs))
    .map(
      ({
        condition: _,
        holdings: __,
        scrubbedMs: ___,
        listing: ____,
        ownLsn: _____,
        lacksOldLog: ______,
        ...row
      }) => ({
        ...row,
        shares: false,
        state: isGone(row) ? 'dropped' : 'ready',
      }),
    );
}

/** Returns a hash that is equal on two nodes that know the same branches; undefined if there are none. */
export function digestOf(rows: readonly BranchRow[], nowMs: number): string | undefined {
  const lines = announced(rows, nowMs).map(({ volumeId, state, configuration, commitLsn }) =>
    state === 'dropped' ? volumeId : [volumeId, configuration.generation, commitLsn ?? []].flat().join(' '),
  );
  if (lines.length === 0) return undefined;
  return createHash('sha256').update(lines.sort().join('\n')).digest('hex').slice(0, 32);
}

/** Checks the rows that a peer sent. Throws WIRE_BAD_VALUE, USAGE_BRANCH, MEMBER_BAD_CONFIGURATION. */
export function parseAnnounced(value: unknown): BranchRow[] {
  if (!Array.isArray(value) || value.length > BRANCHES_MAX)
    throw new DbError('WIRE_BAD_VALUE', 'invalid branch update: not a list');
  return value.map((row: Partial<Record<keyof BranchRow, unknown>> | null) => {
    const { at, state, droppedMs, commitLsn } = row ?? {};
    if (!Number.isSafeInteger(droppedMs) || (state === 'dropped') !== (droppedMs as number) > 0)
      throw new DbError('WIRE_BAD_VALUE', 'a branch update lacks the time of the drop');
    if (!Number.isSafeInteger(at) || (at as number) <= 0 || (state !== 'ready' && state !== 'dropped'))
      throw new DbError('WIRE_BAD_VALUE', 'a branch update lacks the branch point or state');
    if (commitLsn !== undefined && !(Number.isSafeInteger(commitLsn) && (commitLsn as number) > 0))
      throw new DbError('WIRE_BAD_VALUE', 'a branch update has an invalid commit LSN');
    return {
      ...(commitLsn !== undefined && { commitLsn: lsn(commitLsn as number) }),
      volumeId: checkBranchId(row?.volumeId),
      parentId: checkBranchId(row?.parentId),
      at: lsn(at as number),
      configuration: parseConfiguration(row?.configuration),
      state,
      shares: false,
      droppedMs: droppedMs as number,
    };
  });
}
