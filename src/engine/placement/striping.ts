/**
 * The division of a volume's pages into groups, which are placed on storage nodes. A stripe is a range of blocks
 * of a main fork, and consecutive stripes fall into consecutive groups. Everything else is the common part, which
 * every node holds.
 *
 * A group does not depend on the database or the tablespace, so each node copies or moves a database by itself.
 */
import { DbError } from '../../base/errors.js';
import { ForkNumber } from '../wal/types.js';

/** Stored in the placement and in every page store. It never changes for a cluster. */
export interface Striping {
  readonly stripeBlocks: number;
  /** The number of groups. */
  readonly groups: number;
}

/** For new placements only: existing ones have their own. */
export const DEFAULT_STRIPING: Striping = { stripeBlocks: 512, groups: 256 };

const GROUPS_MAX = 1024;
const STRIPE_BLOCKS_MAX = 2 ** 20;

/** Consecutive blocks of one stripe. */
export interface StripePart {
  readonly group: number;
  readonly first: number;
  readonly count: number;
}

/** Whether the pages of such forks belong to groups. */
export function isStriped(fork: number): boolean {
  return fork === ForkNumber.main;
}

/** The group of a block of a main fork. This function is part of the stored format. */
export function groupOf({ stripeBlocks, groups }: Striping, relNumber: number, blkno: number): number {
  // Fibonacci hashing: relation numbers are nearly consecutive, and their first groups should not be.
  const firstGroup = Math.imul(relNumber, 0x9e37_79b1) >>> 16;
  return (firstGroup + Math.floor(blkno / stripeBlocks)) % groups;
}

/** Splits a range of blocks of a main fork at the borders of its stripes. */
export function* stripesOf(
  striping: Striping,
  relNumber: number,
  first: number,
  count: number,
): Generator<StripePart, void> {
  const { stripeBlocks } = striping;
  for (let at = first; at < first + count;) {
    const end = Math.min(first + count, at - (at % stripeBlocks) + stripeBlocks);
    yield { group: groupOf(striping, relNumber, at), first: at, count: end - at };
    at = end;
  }
}

export function sameStriping(a: Striping, b: Striping): boolean {
  return a.stripeBlocks === b.stripeBlocks && a.groups === b.groups;
}

/** Throws WIRE_BAD_VALUE. */
export function parseStriping(value: unknown): Striping {
  const { stripeBlocks, groups } = (value ?? {}) as Partial<Record<keyof Striping, unknown>>;
  const isCount = (n: unknown, max: number): n is number =>
    Number.isInteger(n) && (n as number) >= 1 && (n as number) <= max;
  if (isCount(stripeBlocks, STRIPE_BLOCKS_MAX) && isCount(groups, GROUPS_MAX))
    return { stripeBlocks, groups };
  throw new DbError('WIRE_BAD_VALUE', 'invalid size of stripes or number of groups');
}
