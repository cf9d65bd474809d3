/**
 * What a cluster records of branches and volumes. A volume is data with an ancestry. A branch is a name with options
 * and servers, which points to one volume at a time. Pure.
 */
import { createHash } from 'node:crypto';
import type { MainReason, Period } from '../../engine/main-periods.js';
import type { OfMajorVersion } from '../../engine/majors.js';
import { MAIN } from '../../storage/branch-row.js';
import type { ComputeOptions } from './cluster-info.js';

/** See own-password.ts. */
export interface OwnPassword {
  readonly role: string;
  /** The encrypted password, in base64. */
  readonly sealed: string;
  /**
   * How it came to its role: the user named that; it is the owner of a masked branch's database; or it is the superuser,
   * and the caller hands out other roles' passwords. Absent: it is the superuser by default, or of an earlier release.
   */
  readonly choice?: 'named' | 'owner' | 'withheld' | undefined;
  /** The passwords that further roles were given later (catalog/roles.ts). */
  readonly others?: readonly RolePassword[] | undefined;
}

export interface RolePassword extends Omit<OwnPassword, 'others' | 'choice'> {
  /** The role was not privileged when it got the password, which therefore is never set for one that is. */
  readonly isOrdinary: boolean;
}

/** The options of `branch create` that hold again after each reset or restore. */
export interface Lasting {
  /** The database of its URL, in which its init SQL begins; absent: postgres. */
  readonly database?: string | undefined;
  /** Absent: it has the passwords of its source. */
  readonly password?: OwnPassword | undefined;
  /** SHA-256 of its init SQL; absent: it has none. */
  readonly initSqlDigest?: string | undefined;
  /** The servers outside the branch that its PostgreSQL may connect to; absent: none. */
  readonly allowedDestinations?: readonly string[] | undefined;
}

/** How a branch runs on one host. */
export interface BranchOnHost {
  /** The primary first. Absent `options`: the defaults. */
  readonly computes: readonly {
    readonly name: string;
    readonly port: number;
    readonly options?: ComputeOptions;
  }[];
  /** For PostgreSQL's command line. */
  readonly settings?: Readonly<Record<string, string>>;
}

export interface Volume extends OfMajorVersion {
  readonly volumeId: string;
  /** The volume that it was made from; empty for the cluster's first volume. */
  readonly parentId: string;
  /** Its first state is the parent's as of here. */
  readonly lsn: string;
  /** The latest commit in that, ISO 8601; null when none is known. */
  readonly committedAt: string | null;
  readonly createdAt: string;
  /** creating, deleting: a command is at it, or was ended in the middle. */
  readonly state: 'creating' | 'ready' | 'deleting';
  /**
   * set-up: its parent is an init volume (set-up.ts). own-history: it has taken the place of its parent, or of another
   * state of the same branch. Absent: it is an ordinary copy.
   */
  readonly origin?: 'set-up' | 'own-history' | undefined;
  /** It was made for a branch with init SQL. See also isMasked(). */
  readonly hasMask?: true | undefined;
  /** The owner of its database at its set-up, if it is masked; null: that role was privileged, or is not known. */
  readonly ordinaryOwner?: string | null | undefined;
  /** The timeline that a reset or restore has begun in it; absent: it has its parent's. */
  readonly timeline?: number | undefined;
  /** It is in the document that other hosts read. */
  readonly isTold?: boolean;
}

export interface BranchRecord extends Lasting {
  /** It never changes: "main", or a UUID. */
  readonly id: string;
  readonly name: string;
  /** The branch that a reset copies, which may be gone. */
  readonly parentBranchId?: string | undefined;
  /**
   * The volumes that it has had, the earliest first. A branch that a reset or restore has made of a previous state begins
   * with the reason "kept". Other branches than main forget the periods of deleted volumes, except the first.
   */
  readonly history: readonly Period<MainReason | 'kept'>[];
  /** The last change of its name, protection or expiry; for main, its last restore in place. Absent: none. */
  readonly updatedAt?: string | undefined;
  /** It is deleted at this time (expiry.ts); null: never. */
  readonly expiresAt: string | null;
  /** Cannot be deleted, reset or restored. */
  readonly isProtected: boolean;
  /** The hosts on which it should run, by address (branch-hosts.ts). Absent in a cluster with one host. */
  readonly hosts?: Readonly<Record<string, BranchOnHost>> | undefined;
  /** The values of `aurora config set`, and null for `config reset`: a reset or restore repeats them. */
  readonly settings?: Readonly<Record<string, string | null>> | undefined;
  /** The volume whose settings of history and backups main has yet to get; null: an earlier release has not said. */
  readonly settingsFrom?: string | null | undefined;
}

/** A volume, with the branch that points to it. Without one, it stays while other volumes share its pages. */
export interface Entry extends Volume {
  readonly branch?: BranchRecord | undefined;
}

/** A branch, with its present volume. */
export interface Branch extends BranchRecord, Volume {}

export interface Difference {
  readonly put: readonly Entry[];
  /** Ids of volumes. */
  readonly gone: readonly string[];
}

/** An empty script is the way to end a branch's masking. */
const EMPTY_DIGEST = createHash('sha256').digest('hex');

export function masks({ initSqlDigest = EMPTY_DIGEST }: Lasting): boolean {
  return initSqlDigest !== EMPTY_DIGEST;
}

/** A volume and its ancestors, the nearest first, up to main or a kept state of main. */
export function lineageOf(entries: readonly Entry[], id: string): Entry[] {
  const ofMain = entries.find(({ branch }) => branch?.id === MAIN)?.branch!.history ?? [];
  const entry = entries.find(({ volumeId }) => volumeId === id);
  if (!entry || (entry.branch && ofMain.some(({ volumeId }) => volumeId === id))) return [];
  return [entry, ...lineageOf(entries, entry.parentId)];
}

/** Whether a volume's data has been through init SQL, its own or an ancestor's. */
export function isMasked(entries: readonly Entry[], volumeId: string): boolean {
  return lineageOf(entries, volumeId).some(({ hasMask }) => hasMask);
}
