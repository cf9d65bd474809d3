/**
 * A restore on several hosts. The first host creates the cluster with all its members, but fills only its own storage
 * node. That node keeps restore.json, which says how the others are to be restored, and which of them have been.
 *
 * A restored node has an identity that has promised nothing. Restoring it a second time, after it has voted, would
 * make it forget its promises. So each is claimed here, durably and once, before its first start.
 */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { DbError, errorMessage, isAbsent } from '../../base/errors.js';
import { parsePlacement, type Placement } from '../../engine/placement/placement.js';
import { replaceFileNow } from '../../base/replace-file.js';
import type { RestoreEnd } from './restore-node.js';

export interface PendingRestore {
  /** The volume's directory in the backup store. Each host reads it with its own credentials. */
  readonly url: string;
  /** The id of the base backup. */
  readonly base: string;
  /** `newWal` is in base64. */
  readonly end: Omit<RestoreEnd, 'newWal'> & { readonly newWal: string };
  /** The nodes fetch their pages after they have started. */
  readonly isInstant?: true;
  /** The cluster's first placement. */
  readonly placement: Placement;
  /** For each node of another host: a random name of the command that has restored it, or null. */
  readonly claims: Readonly<Record<string, string | null>>;
}

const FILE = 'restore.json';
const CLAIM_LENGTH_MAX = 64;

/** The members that no host has restored yet. */
export function awaitedNodes(
  { claims }: PendingRestore,
  members: readonly { readonly id: string }[],
): string[] {
  return members.map(({ id }) => id).filter((id) => claims[id] === null);
}

/** Repeating a claim is harmless. Throws RESTORE_CLAIMED. */
export function withClaim(restore: PendingRestore | null, nodeId: string, claim: string): PendingRestore {
  if (claim === '' || claim.length > CLAIM_LENGTH_MAX)
    throw new DbError('WIRE_BAD_VALUE', `a claim has 1 to ${CLAIM_LENGTH_MAX} characters`);
  const before = restore?.claims[nodeId];
  if (restore && (before === null || before === claim))
    return { ...restore, claims: { ...restore.claims, [nodeId]: claim } };
  throw new DbError('RESTORE_CLAIMED', `storage node ${nodeId} has already been restored from the backups`, {
    hint: `If its directory is lost, join with a new token to get a new node, then run: aurora storage remove ${nodeId}`,
  });
}

/** Null for any node but the first of such a restore. Throws NODE_RESTORE_FILE. */
export function loadPendingRestore(nodeDir: string): PendingRestore | null {
  const file = path.join(nodeDir, FILE);
  try {
    return parsePendingRestore(JSON.parse(readFileSync(file, 'utf8')));
  } catch (cause) {
    if (isAbsent(cause)) return null;
    throw new DbError('NODE_RESTORE_FILE', `${file} cannot be used: ${errorMessage(cause)}`, {
      reaction: 'usage',
      cause,
      hint: 'If all hosts of the restore have joined, remove the file. Otherwise restore the cluster again.',
    });
  }
}

/** Durable on return. */
export function savePendingRestore(nodeDir: string, restore: PendingRestore): void {
  replaceFileNow(path.join(nodeDir, FILE), JSON.stringify(restore));
}

/** Throws WIRE_BAD_VALUE. */
export function parsePendingRestore(value: unknown): PendingRestore {
  const { url, base, end, placement, claims, isInstant } = (value ?? {}) as Partial<PendingRestore>;
  const isValid =
    [url, base, end?.newWal].every((text) => typeof text === 'string') &&
    [end?.lsn, end?.timeline, end?.lastMarkedLsn].every(Number.isSafeInteger) &&
    claims instanceof Object &&
    Object.values(claims).every((claim) => claim === null || typeof claim === 'string');
  if (!isValid) throw new DbError('WIRE_BAD_VALUE', 'invalid description of a restore');
  return {
    url: url!,
    base: base!,
    end: end!,
    placement: parsePlacement(placement),
    claims,
    ...(isInstant === true && { isInstant }),
  };
}
