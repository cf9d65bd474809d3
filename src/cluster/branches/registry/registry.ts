/** The registry of branches: which volume each has, and how they are related. */
import { randomUUID } from 'node:crypto';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type Database from 'better-sqlite3';
import { DbError } from '../../../base/errors.js';
import { shellWord } from '../../../base/shell-word.js';
import type { MainPeriod, MainReason } from '../../../engine/main-periods.js';
import { UNRECORDED_MAJOR } from '../../../engine/majors.js';
import { MAIN } from '../../../storage/branch-row.js';
import { branchDirectory } from '../../directory/layout.js';
import type {
  Branch,
  BranchRecord,
  Difference,
  Entry,
  Lasting,
  Volume,
} from '../../records/branch-entries.js';
import { entriesIn, storeEntries, withTables } from '../../records/branch-tables.js';
import type { PeriodBegin } from './main-times.js';
import { assertBranchName } from './names.js';

export { MAIN, type Branch };

type FirstVolume = Pick<Volume, 'volumeId' | 'createdAt' | 'postgresMajor'>;

export interface Replacing {
  /** The name of the branch that is made of the previous state. */
  readonly aside: string;
  readonly reason: MainReason;
  /** Default: now. */
  readonly begin?: PeriodBegin;
  /** The next volume comes from the branch itself, or from one of its former states. */
  readonly isOwnHistory?: boolean;
}

/** `home`: the cluster's directory. */
export function readRegistry(home: string): BranchRegistry {
  return withTables(home, registryIn);
}

/** Stores what `work` changes, in one transaction and on this host alone. See also changeBranches(). */
export function updateRegistry(
  home: string,
  work: (registry: BranchRegistry) => void,
): Record<'before' | 'after', readonly Entry[]> {
  const update = (db: Database.Database) => {
    const registry = registryIn(db);
    const before = registry.stored;
    work(registry);
    storeEntries(db, differenceOf(before, registry.stored));
    return { before, after: registry.stored };
  };
  return withTables(home, (db) => db.transaction(update).immediate(db));
}

function registryIn(db: Database.Database): BranchRegistry {
  const first = db.prepare('select info from volume').pluck().get() as string;
  return new BranchRegistry(JSON.parse(first) as FirstVolume, entriesIn(db));
}

export function differenceOf(before: readonly Entry[], after: readonly Entry[]): Difference {
  const [old, now] = [before, after].map((all) => new Map(all.map((one) => [one.volumeId, one])));
  return {
    put: after.filter((one) => !isDeepStrictEqual(old!.get(one.volumeId), one)),
    gone: [...old!.keys()].filter((volumeId) => !now!.has(volumeId)),
  };
}

/** A copy of the tables in memory. */
export class BranchRegistry {
  constructor(
    private readonly first: FirstVolume,
    public stored: readonly Entry[],
  ) {}

  /** Also the first volume, which is not stored while it has always been main. So a host that joins has nothing to announce. */
  get volumes(): readonly Entry[] {
    if (this.stored.some(({ branch }) => branch?.id === MAIN)) return this.stored;
    const { volumeId, createdAt, postgresMajor } = this.first;
    const volume = { volumeId, parentId: '', lsn: '0/0', committedAt: null, createdAt, postgresMajor };
    const branch = { ...newRecord(volume), id: MAIN, name: MAIN };
    return [{ ...volume, state: 'ready', branch }, ...this.stored];
  }

  get main(): Branch {
    return this.withId(MAIN)!;
  }

  /** By name, without main. */
  get all(): Branch[] {
    return this.stored.flatMap((entry) => (entry.branch?.id === MAIN ? [] : (branchOf(entry) ?? [])));
  }

  /** Main's history. */
  get history(): readonly MainPeriod[] {
    return this.main.history as readonly MainPeriod[];
  }

  entry(volumeId: string): Entry | undefined {
    return this.volumes.find((one) => one.volumeId === volumeId);
  }

  /** The branch that has a volume now, which may be main. */
  holderOf(volumeId: string): Branch | undefined {
    return branchOf(this.entry(volumeId));
  }

  withId(id: string | undefined): Branch | undefined {
    return branchOf(this.volumes.find(({ branch }) => branch && branch.id === id));
  }

  /** Does not find main. */
  find(name: string): Branch | undefined {
    return name === MAIN ? undefined : branchOf(this.stored.find(({ branch }) => branch?.name === name));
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
  assertFree(name: string): void {
    if (name === MAIN || this.find(name))
      throw new DbError('BRANCH_EXISTS', `branch "${name}" already exists`);
    assertBranchName(name);
  }

  /** Names of the branches that share pages with a volume, also through volumes without a branch. */
  sharing(volumeId: string): string[] {
    const children = this.stored.filter(({ parentId }) => parentId === volumeId);
    return children.flatMap((child) => child.branch?.name ?? this.sharing(child.volumeId)).sort();
  }

  /** Neither a branch nor a child needs it. The first volume is always needed, because its members are the cluster's nodes. */
  isNeedless({ branch, parentId, volumeId }: Entry): boolean {
    return !branch && parentId !== '' && this.sharing(volumeId).length === 0;
  }

  /** Whether a child's init SQL or upgrade has run in it (set-up.ts). */
  isInit({ volumeId }: Volume): boolean {
    return this.stored.some(({ parentId, origin }) => parentId === volumeId && origin === 'set-up');
  }

  /** The origin that the creator of a volume chose, which after a set-up is that of the init volume. */
  originOf(volume: Volume): Pick<Volume, 'parentId' | 'lsn' | 'committedAt' | 'createdAt'> {
    const { parentId, lsn, committedAt, createdAt } =
      (volume.origin === 'set-up' && this.entry(volume.parentId)) || volume;
    return { parentId, lsn, committedAt, createdAt };
  }

  /** When a volume last ceased to be main, ISO 8601. Undefined: it is main, or never was. */
  mainUntil(volumeId: string): string | undefined {
    const { history } = this;
    const at = history.findLastIndex((period) => period.volumeId === volumeId);
    return at < 0 ? undefined : history[at + 1]?.since;
  }

  /** The volume from which restores of a branch's own history have led to this one; undefined if there are none. */
  lineOf({ volumeId, parentId, origin }: Volume): string | undefined {
    if (origin === 'own-history') return this.lineOf(this.entry(parentId)!);
    const isContinued = this.stored.some((one) => one.parentId === volumeId && one.origin === 'own-history');
    return isContinued ? volumeId : undefined;
  }

  /** Tells whether one volume is a former state of the other. */
  isOfLine(one: Volume, other: Volume | undefined): boolean {
    const line = this.lineOf(one);
    return line !== undefined && other !== undefined && line === this.lineOf(other);
  }

  /** Adds a volume with a branch of its own, whose parent is the branch that has the volume's parent. Throws as assertFree(). */
  add(volume: Volume, options: Lasting & Pick<BranchRecord, 'name'> & Partial<BranchRecord>): void {
    this.assertFree(options.name);
    const parentBranchId = this.holderOf(volume.parentId)?.id;
    this.put({ ...volume, branch: { ...newRecord(volume), parentBranchId, ...options } });
  }

  /** Changes the branch that has a volume. Throws as assertFree() for a new name. */
  changeBranch(volumeId: string, change: Partial<BranchRecord>): void {
    const entry = this.entry(volumeId)!;
    if ((change.name ?? entry.branch!.name) !== entry.branch!.name) this.assertFree(change.name!);
    this.put({ ...entry, branch: { ...entry.branch!, ...change } });
  }

  changeVolume(volumeId: string, change: Partial<Volume>): void {
    this.put({ ...this.entry(volumeId)!, ...change });
  }

  /** Removes a branch, and keeps its volume for those that share its pages. */
  release(volumeId: string): void {
    this.put({ ...this.entry(volumeId)!, state: 'ready', branch: undefined });
  }

  /** Removes a volume, and its branch. */
  remove(volumeId: string): void {
    this.stored = this.stored.filter((one) => one.volumeId !== volumeId);
  }

  /**
   * Points a branch at another volume, and begins a period of its history. The branch that had that volume ends, and a new
   * one gets the previous volume. Throws as assertFree().
   */
  replace(id: string, nextId: string, { aside, reason, begin, isOwnHistory }: Replacing): void {
    this.assertFree(aside);
    const former = this.entry(this.withId(id)!.volumeId)!;
    const next = this.entry(nextId)!;
    const [branch, ended] = [former.branch!, next.branch!];
    // The periods stay in order when another host's clock was ahead.
    const sinceMs = Math.max(begin?.ms ?? Date.now(), Date.parse(branch.history.at(-1)!.since) + 1);
    const since = new Date(sinceMs).toISOString();
    const earlier = branch.history.filter(
      ({ volumeId }, i) => id === MAIN || i === 0 || this.entry(volumeId ?? ''),
    );
    const moved: BranchRecord = {
      ...branch,
      ...(id === MAIN
        ? { updatedAt: since, settingsFrom: former.volumeId }
        : { password: ended.password, initSqlDigest: ended.initSqlDigest }),
      isProtected: ended.isProtected,
      parentBranchId: (isOwnHistory ? branch : ended).parentBranchId,
      history: [...earlier, { ...periodOf(next, since), lsn: begin?.lsn, reason }],
    };
    const kept: BranchRecord = {
      ...branch,
      id: randomUUID(),
      name: aside,
      history: [{ ...periodOf(former, since), reason: 'kept' }],
      hosts: undefined,
      allowedDestinations: undefined,
      settingsFrom: undefined,
    };
    this.put({ ...next, ...(isOwnHistory && { origin: 'own-history' }), branch: moved });
    this.put({ ...former, branch: kept });
    const wasMasked = id === MAIN && this.ancestry(former).some(({ hasMask }) => hasMask);
    for (const child of [this.main, ...this.all]) {
      // The children of a masked branch that has become main must not get other data by a reset.
      const staysMasked =
        wasMasked &&
        child.parentBranchId === MAIN &&
        creationOf(child) < branch.history.at(-1)!.since &&
        this.ancestry(child).some(({ volumeId }) => volumeId === former.volumeId);
      if (child.parentBranchId === ended.id) this.changeBranch(child.volumeId, { parentBranchId: id });
      else if (staysMasked && child.id !== MAIN)
        this.changeBranch(child.volumeId, { parentBranchId: kept.id });
    }
  }

  /** A volume and all its ancestors. */
  private ancestry(volume: Volume | undefined): Volume[] {
    return volume ? [volume, ...this.ancestry(this.entry(volume.parentId))] : [];
  }

  private put(entry: Entry): void {
    this.remove(entry.volumeId);
    // As it would be read again, without undefined fields.
    this.stored = [...this.stored, JSON.parse(JSON.stringify(entry)) as Entry];
  }
}

function branchOf(entry: Entry | undefined): Branch | undefined {
  if (!entry?.branch) return undefined;
  const { branch, ...volume } = entry;
  return { ...branch, ...volume };
}

function newRecord(volume: FirstVolume): Omit<BranchRecord, 'name'> {
  const history = [{ ...periodOf(volume, volume.createdAt), reason: 'creation' } as const];
  return { id: volume.volumeId, history, expiresAt: null, isProtected: false };
}

function periodOf({ volumeId, postgresMajor = UNRECORDED_MAJOR }: FirstVolume, since: string) {
  return { volumeId, since, postgresMajor };
}

/** The directory of a volume on this host. Main's computes are in `home` instead. */
export const directoryOf = (home: string, { volumeId }: Pick<Volume, 'volumeId'>): string =>
  branchDirectory({ root: path.resolve(home) }, volumeId);

/** When a branch was created, whatever volumes it has had since. */
export const creationOf = ({ history }: BranchRecord): string => history[0]!.since;

/** Whether a branch has the previous state of another, which a reset or restore has kept. */
export const isKept = ({ history }: BranchRecord): boolean => history.at(-1)!.reason === 'kept';

/** Whether a new volume of this branch needs statements before clients may use it (set-up.ts). */
export function needsSetUp({ password, initSqlDigest }: Lasting): boolean {
  return password !== undefined || initSqlDigest !== undefined;
}

/** Returns a DNS label that names a branch, whatever its name is and becomes. Neon calls it the endpoint's id. */
export const labelOf = ({ id }: Pick<Branch, 'id'>): string => `ep-${id.slice(0, 13)}`;
