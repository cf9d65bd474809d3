/** Decides which head owns which database, by the records that Git has moved, copied and deleted with its branches. Pure. */
import type { Head } from './names.js';

export interface Claim {
  /** The head that has the record now. */
  readonly head: Head;
  /** The head that had it when it was written. */
  readonly writtenFor: Head;
  /** "main", or the identity of a branch in the cluster; null: the head has no database yet. */
  readonly key: string | null;
  /** The key of the database that this one is a copy of. */
  readonly parent: string;
}

/**
 * Leaves each database to one head. `claims` are in the order of Git's file, where the record of a copied branch follows
 * the original. A head has two claims in the result only if nothing tells which of them has replaced the other.
 */
export function settled(claims: readonly Claim[]): Claim[] {
  // "git branch -M" and -C leave the record of the overwritten branch beside the one that arrives.
  const isOverwritten = ({ head, writtenFor }: Claim): boolean =>
    head === writtenFor && claims.some((other) => other.head === head && other.writtenFor !== head);
  const rest = claims.filter((claim) => !isOverwritten(claim));
  return rest.flatMap((claim) => {
    const first = rest.find(({ key }) => key === claim.key)!;
    if (claim.key === null || first === claim) return claim;
    return first.head === claim.head ? [] : { ...claim, key: null, parent: claim.key };
  });
}

/** The head's claim, unless Git has moved or copied it since it was written. */
export function undisputed(claims: readonly Claim[], head: Head): Claim | null {
  const own = claims.find((claim) => claim.head === head);
  const isShared = claims.some((other) => other !== own && (other.head === head || other.key === own?.key));
  return own?.writtenFor === head && !isShared ? own : null;
}
