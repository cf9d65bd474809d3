/**
 * The registry of branches: their names and origins, and which one is main. A table in the cluster's
 * cluster.db.
 */
import type Database from 'better-sqlite3';
import { DbError } from '../../../base/errors.js';
import type { MainPeriod, MainReason } from '../../../engine/main-periods.js';
import { UNRECORDED_MAJOR, type OfMajorVersion } from '../../../engine/majors.js';
import { hasMask } from '../../records/branch-rules.js';
import { connect } from '../../records/connections.js';
import { MAIN } from '../../../storage/branch-row.js';
import type { ComputeOptions, VolumeInfo } from '../../records/cluster-info.js';
import { branchDirectory, clusterLayout, type ClusterLayout } from '../../directory/layout.js';
import { shellWord } from '../../../base/shell-word.js';
import { mainHistory } from './main-history.js';
import type { PeriodBegin } from './main-times.js';
import { assertBranchName } from './names.js';

export { MAIN };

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

export interface Branch extends Lasting, OfMajorVersion {
  readonly name: string;
  readonly volumeId: string;
  /** The volume that it was made from; empty for the cluster's first volume. */
  readonly parentId: string;
  /** Its first state is the parent's as of here. */
  readonly lsn: string;
  /** The latest commit in that, ISO 8601; null when none is known. */
  readonly committedAt: string | null;
  readonly createdAt: string;
  /** Its creation, if a reset or restore has since given it another volume, or has kept it; absent: `createdAt`. */
  readonly existsSince?: string | undefined;
  /** The last change of its name, protection or expiry; for main, its last restore in place. Absent: none. */
  readonly updatedAt?: string | undefined;
  /** It is deleted at this time (expiry.ts); null: never. */
  readonly expiresAt: string | null;
  /** Cannot be deleted, reset or restored. */
  readonly isProtected: boolean;
  /** creating, deleting: a command is at it, or was ended in the middle. */
  readonly state: 'creating' | 'ready' | 'deleting';
  /** The hosts on which it should run, by address (branch-hosts.ts). Absent in a cluster with one host. */
  readonly hosts?: Readonly<Record<string, BranchOnHost>> | undefined;
  /** It is in the document that other hosts read. */
  readonly isTold?: boolean;
  /** Until then it was the main branch, ISO 8601; absent: it never was. */
  readonly keptAt?: string | undefined;
  /** It is the previous state of a branch other than main, which a reset or restore has kept. */
  readonly isPutAside?: boolean;
  /** The identities that resets and restores have taken from it, the earliest first, each with the time. */
  readonly formerly?: readonly { readonly identity: string; readonly until: string }[];
  /** Shared with its former states, if it was restored from its own history; absent: it never was. */
  readonly lineId?: string | undefined;
  /** Stays with the branch when a reset or restore gives it another volume; absent: `volumeId`. */
  readonly identity?: string | undefined;
  /** The values of `aurora config set`, and null for `config reset`: a reset or restore repeats them. */
  readonly settings?: Readonly<Record<string, string | null>> | undefined;
  /** The timeline that a reset or restore has begun in it; absent: it has its parent's. */
  readonly timeline?: number | undefined;
  /** It has no name any more, and is there for the branches alone that share its pages (delete.ts). */
  readonly isGivenUp?: boolean;
  /** It was given up after its only child's init SQL or upgrade had run in it (set-up.ts). */
  readonly isInitVolume?: boolean;
  /** It had init SQL when it was given up. */
  readonly wasMasked?: boolean | undefined;
  /** The owner of its database at its set-up, if it is masked; null: that role was privileged, or is not known. */
  readonly ordinaryOwner?: string | null | undefined;
  /** In main's entry, so that it changes with main and reaches all hosts with it. Read it with mainHistory(). */
  readonly history?: readonly MainPeriod[] | undefined;
  /** Main has yet to get the settings of history and backups from the volume that it has replaced. */
  readonly awaitsSettings?: true | undefined;
}

export interface Difference {
  readonly put: readonly Branch[];
  /** Ids of their volumes. */
  readonly gone: readonly string[];
}

type Change = Partial<Omit<Branch, 'volumeId'>>;

const NOTHING_LASTING: Lasting = {
  database: undefined,
  password: undefined,
  initSqlDigest: undefined,
  allowedDestinations: undefined,
};

export class BranchRegistry {
  private constructor(
    private readonly db: Database.Database,
    private readonly layout: ClusterLayout,
  ) {}

  /** `home`: the cluster's directory. */
  static use<T>(home: string, work: (registry: BranchRegistry) => T): T {
    const layout = clusterLayout(home);
    const { db, close } = connect(layout.manifest, { fileMustExist: true });
    try {
      return work(new BranchRegistry(db, layout));
    } finally {
      close();
    }
  }

  /** By name, without the main branch. */
  get all(): Branch[] {
    return this.volumes.filter(({ name, isGivenUp }) => name !== MAIN && !isGivenUp);
  }

  /** All stored entries: also given-up branches, and main after a restore. */
  get volumes(): Branch[] {
    if (!this.db.prepare(`select 1 from sqlite_master where name = 'branch'`).get()) return [];
    const rows = this.db.prepare('select info from branch order by name').all() as { info: string }[];
    return rows.map(({ info }) => JSON.parse(info) as Branch);
  }

  find(name: string): Branch | undefined {
    return this.all.find((branch) => branch.name === name);
  }

  /** Throws BRANCH_UNKNOWN. */
  get(name: string): Branch {
    const branch = this.find(name);
    if (branch) return branch;
    throw this.unknown(name);
  }

  /** Throws BRANCH_UNKNOWN, BRANCH_UNFINISHED. */
  getReady(name: string): Branch {
    const branch = this.get(name);
    if (branch.state === 'ready') return branch;
    throw new DbError('BRANCH_UNFINISHED', `the creation or deletion of branch "${name}" has not finished`, {
      hint: `Unless a command is still at work on it, remove its remains with: aurora branch delete ${shellWord(name)}`,
    });
  }

  unknown(name: string): DbError {
    const others = this.all.map((other) => other.name);
    return new DbError('BRANCH_UNKNOWN', `there is no branch "${name}"`, {
      hint:
        others.length === 0
          ? 'Make one with: aurora branch create NAME'
          : `There are: ${[MAIN, ...others].join(', ')}`,
    });
  }

  /** Throws USAGE_BRANCH_NAME, BRANCH_EXISTS. */
  add(branch: Branch): void {
    this.atOnce(() => {
      this.createTable();
      this.assertFree(branch.name);
      this.put(branch);
    });
  }

  /**
   * The entry of main. The first volume has no stored entry until a restore renames it.
   */
  get main(): Branch {
    const stored = this.volumes.find(({ name }) => name === MAIN);
    if (stored) return stored;
    const { info } = this.db.prepare('select info from volume').get() as { info: string };
    const { volumeId, createdAt, postgresMajor } = JSON.parse(info) as VolumeInfo;
    const origin = { parentId: '', lsn: '0/0', committedAt: null, createdAt, postgresMajor };
    return { name: MAIN, volumeId, ...origin, expiresAt: null, isProtected: false, state: 'ready' };
  }

  get history(): MainPeriod[] {
    return mainHistory(this.volumes, this.main);
  }

  /** The volume whose settings of history and backups main has yet to get; null: it has them. */
  get settingsSource(): string | null {
    const { awaitsSettings, history, updatedAt } = this.main;
    // An earlier release keeps the mark in an entry that it replaces and brings back.
    return awaitsSettings && history?.at(-1)?.since === updatedAt ? history!.at(-2)!.volumeId : null;
  }

  /**
   * Points main at `next`, renames the present main to `aside`, and records that in main's history, in one
   * transaction. The computes in the cluster's directory serve `next` from their next start on. Throws
   * USAGE_BRANCH_NAME, BRANCH_EXISTS.
   */
  setMain(next: Branch, aside: string, reason: MainReason, begin?: PeriodBegin): void {
    this.atOnce(() => {
      this.assertFree(aside);
      const { main, history } = this;
      // The periods stay in order when another host's clock was ahead.
      const now = new Date(
        Math.max(begin?.ms ?? Date.now(), Date.parse(history.at(-1)!.since) + 1),
      ).toISOString();
      const { volumeId, postgresMajor = UNRECORDED_MAJOR } = next;
      const former = { history: undefined, awaitsSettings: undefined };
      this.put({ ...main, ...former, name: aside, keptAt: now, existsSince: now });
      this.put({
        ...next,
        ...NOTHING_LASTING,
        hosts: undefined,
        name: MAIN,
        existsSince: main.existsSince ?? main.createdAt,
        updatedAt: now,
        expiresAt: null,
        keptAt: undefined,
        history: [...history, { volumeId, since: now, lsn: begin?.lsn, reason, postgresMajor }],
        awaitsSettings: true,
      });
      this.serveMain();
    });
  }

  /** Applies a difference in one transaction, so names may change places. Other entries stay as they are. */
  apply({ put, gone }: Difference): void {
    this.atOnce(() => {
      this.createTable();
      const remove = this.db.prepare('delete from branch where volume_id = ?');
      for (const volumeId of [...gone, ...put.map((branch) => branch.volumeId)]) remove.run(volumeId);
      for (const branch of put) this.put(branch);
      this.serveMain();
    });
  }

  /** Copies main's id into the cluster's record, where manifests read it. */
  private serveMain(): void {
    const main = this.volumes.find(({ name }) => name === MAIN);
    if (main) this.db.prepare(`update volume set info = json_set(info, '$.mainId', ?)`).run(main.volumeId);
    else this.db.exec(`update volume set info = json_remove(info, '$.mainId')`);
  }

  private createTable(): void {
    this.db.exec(
      'create table if not exists branch (volume_id text primary key, name text not null unique, info text not null) strict',
    );
  }

  private put(branch: Branch): void {
    this.db
      .prepare(
        'insert into branch values (?, ?, ?) on conflict (volume_id) do update set name = excluded.name, info = excluded.info',
      )
      .run(branch.volumeId, branch.name, JSON.stringify(branch));
  }

  /** All changes or none. Throws USAGE_BRANCH_NAME, BRANCH_EXISTS for a new name. */
  change(changes: readonly (Change & { readonly volumeId: string })[]): void {
    this.atOnce(() => {
      const before = new Map(this.volumes.map((branch) => [branch.volumeId, branch]));
      const next = changes.map((change): Branch => ({ ...before.get(change.volumeId)!, ...change }));
      const changed = changes.map(({ volumeId }) => volumeId);
      for (const { name, volumeId } of next)
        if (name !== before.get(volumeId)!.name) this.assertFree(name, changed);
      // Names may change places: all are free before the first is taken.
      const free = this.db.prepare('update branch set name = volume_id where volume_id = ?');
      for (const { volumeId } of next) free.run(volumeId);
      const put = this.db.prepare('update branch set name = ?, info = ? where volume_id = ?');
      for (const branch of next) put.run(branch.name, JSON.stringify(branch), branch.volumeId);
    });
  }

  /** Marks a branch as given up, which frees its name. */
  giveUp(volumeId: string, more: Change = {}): void {
    this.atOnce(() => {
      const branch = this.volumes.find((one) => one.volumeId === volumeId)!;
      // No branch can be called that.
      this.put({
        ...branch,
        ...NOTHING_LASTING,
        ...more,
        wasMasked: hasMask(branch) || undefined,
        name: `given up: ${volumeId}`,
        state: 'ready',
        keptAt: undefined,
        expiresAt: null,
        isGivenUp: true,
      });
    });
  }

  /** Gives up an init volume and stores its finished child, in one transaction. Throws BRANCH_EXISTS. */
  finishAfterInit(initVolumeId: string, child: Branch): void {
    this.atOnce(() => {
      this.giveUp(initVolumeId, { isInitVolume: true });
      this.change([child]);
    });
  }

  /** Names of the branches that share pages with this one, also through some that were given up. */
  sharing(volumeId: string): string[] {
    const children = this.volumes.filter(({ parentId }) => parentId === volumeId);
    return children.flatMap((child) => (child.isGivenUp ? this.sharing(child.volumeId) : child.name));
  }

  remove({ volumeId }: Branch): void {
    this.db.prepare('delete from branch where volume_id = ?').run(volumeId);
  }

  directory({ volumeId }: Pick<Branch, 'volumeId'>): string {
    return branchDirectory(this.layout, volumeId);
  }

  /**
   * `except`: volumes that may pass the name on. A name that is in use is not checked again, because an earlier
   * release may have allowed it. Throws USAGE_BRANCH_NAME, BRANCH_EXISTS.
   */
  assertFree(name: string, except: readonly string[] = []): void {
    const holder = this.find(name);
    if (name === MAIN || (holder && !except.includes(holder.volumeId)))
      throw new DbError('BRANCH_EXISTS', `branch "${name}" already exists`);
    if (!holder) assertBranchName(name);
  }

  private atOnce(work: () => void): void {
    this.db.transaction(work).immediate();
  }
}

/**
 * Returns the present name of a branch's parent, as users see it; null: it is gone. A branch that was set
 * back to its own past shares pages with its former state, but keeps the parent that it always had. A branch
 * also keeps its parent when that is reset or restored, although it shares pages with the previous state.
 */
export function parentOf(volumes: readonly Branch[], entry: Branch, mainId: string): string | null {
  const branch = withoutInitVolume(volumes, entry);
  if (branch.parentId === mainId) return MAIN;
  const parent = volumes.find(({ volumeId }) => volumeId === branch.parentId);
  if (!parent) return null;
  if (isOfLine(branch, parent)) return parentOf(volumes, parent, mainId);
  if (parent.keptAt !== undefined && branch.createdAt < parent.keptAt) return MAIN;
  const then = parent.formerly?.find(({ until }) => branch.createdAt < until);
  const now = then ? volumes.find((one) => identityOf(one) === then.identity) : parent;
  return !now || now.isGivenUp ? null : now.name;
}

/** Returns the entry with the origin that its creator chose, which for init SQL is that of the init volume. */
export function withoutInitVolume(volumes: readonly Branch[], branch: Branch): Branch {
  const init = volumes.find(({ volumeId, isInitVolume }) => isInitVolume && volumeId === branch.parentId);
  if (!init) return branch;
  const { parentId, lsn, committedAt, createdAt } = init;
  return { ...branch, parentId, lsn, committedAt, createdAt };
}

/** Whether a new volume of this branch needs statements before clients may use it (set-up.ts). */
export function needsSetUp({ password, initSqlDigest }: Lasting): boolean {
  return password !== undefined || initSqlDigest !== undefined;
}

/** Returns a DNS label that names a branch, whatever its name is and becomes. Neon calls it the endpoint's id. */
export function labelOf(branch: Pick<Branch, 'name' | 'identity' | 'volumeId'>): string {
  // A restore in place gives main the identity of another volume.
  return `ep-${branch.name === MAIN ? MAIN : identityOf(branch).slice(0, 13)}`;
}

/** Identifies a branch across renames, resets and restores. */
export function identityOf({ identity, volumeId }: Pick<Branch, 'identity' | 'volumeId'>): string {
  return identity ?? volumeId;
}

/** Tells whether one branch is a former state of the other. */
export function isOfLine(a: Branch, b: Branch): boolean {
  return a.lineId !== undefined && a.lineId === b.lineId;
}
