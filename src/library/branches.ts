/** Branches as objects that can be closed, on top of the facade or of its client for the API. */
import { randomBytes } from 'node:crypto';
import type { Access } from '../cluster/branches/access.js';
import type { Urls } from '../cluster/branches/url.js';
import { DbError } from '../base/errors.js';
import { isEmptiedNotice } from '../engine/copies/unlogged.js';
import { MAIN } from '../storage/branch-row.js';
import { removeOnFailure, type Whereabouts } from './leftovers.js';
import type { LibraryBranches } from './operations.js';
import { ACCESS_OPTIONS, BRANCH_OPTIONS, warnOfUnknown } from './options.js';
import type { Branch, BranchOptions, Cluster } from './types.js';

/** A test suite makes many branches of one parent, and is told once. */
const warnedOf = new Set<string>();

function warnOfEmptied(notice: readonly string[]): void {
  for (const line of notice.filter(isEmptiedNotice)) {
    if (!warnedOf.has(line))
      process.emitWarning(line.replace(/^note: /, '').replace(' here:', ' in a branch:'), {
        code: 'OPENAURORA_UNLOGGED',
      });
    warnedOf.add(line);
  }
}

/** For each branch object, what finds its present name. That throws BRANCH_UNKNOWN. */
const presentNames = new WeakMap<Branch, () => Promise<string>>();

async function parentName(parent: Branch | string): Promise<string> {
  // A test runner may have loaded the library twice, and the object be the other one's.
  const name: unknown =
    typeof parent === 'string' ? parent : ((await presentNames.get(parent)?.()) ?? parent.name);
  if (typeof name === 'string') return name;
  throw new DbError(
    'USAGE_BRANCH_NAME',
    'the option "parent" of createBranch() must be a branch or its name',
  );
}

export class ClusterBranches implements Cluster {
  /** The branches that close() deletes, the oldest first. */
  private readonly created = new Set<Branch>();
  private readonly creating = new Set<Promise<unknown>>();

  /** `whereabouts` is null for a cluster that is removed as a whole when this program fails. */
  constructor(
    private readonly branches: LibraryBranches,
    private readonly whereabouts: Whereabouts | null,
  ) {}

  async createBranch(given: BranchOptions | string = {}): Promise<Branch> {
    const options = typeof given === 'string' ? { name: given } : given;
    warnOfUnknown('createBranch', options, BRANCH_OPTIONS);
    return this.beforeClose(this.create(options));
  }

  async branch(name: string, options: Pick<BranchOptions, 'database' | 'role'> = {}): Promise<Branch> {
    warnOfUnknown('branch', options, ACCESS_OPTIONS);
    const { url, jdbcUrl, connection, label } = await this.branches.get(name, options);
    if (url !== null && jdbcUrl !== null && connection !== null)
      return this.handleOf(name, label, this.urlsOf(this.usable(name, { url, jdbcUrl, connection }), label));
    throw new DbError('BRANCH_NO_URL', `there is no URL for branch "${name}"`, {
      hint: 'It is unfinished, has no server on this host, or is not available to a restricted API key.',
    });
  }

  async branchNames(): Promise<string[]> {
    return Array.from(await this.branches.list(), ({ name }) => name);
  }

  /** Tries all branches, children before their parents, and then throws the first failure. */
  async close(): Promise<void> {
    await this.settle();
    const failures: unknown[] = [];
    for (const branch of [...this.created].reverse())
      await branch.close().catch((err: unknown) => failures.push(err));
    if (failures.length > 0) throw failures[0];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Whether the URLs of new branches end with this program. */
  protected get hasGateway(): boolean {
    return false;
  }

  /** Returns the access to an existing branch, with whatever only this object knows about it. */
  protected usable(_name: string, access: Access): Access {
    return access;
  }

  /** Returns the URLs to hand out for the branch with this label. */
  protected urlsOf(access: Access, _label: string): Urls {
    return access;
  }

  /** Makes close() wait for work that creates something. */
  protected async beforeClose<T>(pending: Promise<T>): Promise<T> {
    this.creating.add(pending);
    try {
      return await pending;
    } finally {
      this.creating.delete(pending);
    }
  }

  /** Waits for all that is being created. The callers get the failures. */
  protected async settle(): Promise<void> {
    await Promise.allSettled(this.creating);
  }

  /** For a cluster that is deleted as a whole. */
  protected forgetBranches(): void {
    this.created.clear();
  }

  private async create({
    name: given,
    parent,
    password = true,
    temporary,
    ...options
  }: BranchOptions): Promise<Branch> {
    const ofParent = parent === undefined || parent === null ? {} : { parent: await parentName(parent) };
    const name = given ?? `branch-${randomBytes(8).toString('hex')}`;
    // A random name is ours in any case, so a request whose answer was lost can be repeated.
    const ifNotExists = given === undefined || options.ifNotExists;
    const { whereabouts: of } = this;
    const isTemporary =
      temporary ?? (this.hasGateway && given === undefined && options.expiresAt === undefined);
    const watch = async (label?: string): Promise<(() => void) | undefined> =>
      isTemporary && of !== null ? removeOnFailure({ branch: name, label, of }) : undefined;
    // A given name may be that of someone else's branch. A random one stays listed after an error, which may leave it.
    const forgetName = given === undefined ? await watch() : undefined;
    const made = await this.branches.create(name, { ...options, ...ofParent, password, ifNotExists });
    const { label } = made.branch;
    const isOurs = made.isNew || given === undefined;
    const forget = isOurs ? await watch(label) : undefined;
    forgetName?.();
    const branch = this.handleOf(name, label, this.urlsOf(made, label), made.notice, forget);
    warnOfEmptied(made.notice);
    if (isOurs) this.created.add(branch);
    return branch;
  }

  private handleOf(
    name: string,
    label: string,
    { url, jdbcUrl }: Urls,
    notice: readonly string[] = [],
    onDeleted?: () => void,
  ): Branch {
    // The URLs stay with a branch that is renamed, and its former name may have passed to another.
    const nameNow = async (): Promise<string | null> => (name === MAIN ? name : this.branches.nameOf(label));
    const presentName = async (): Promise<string> => {
      const now = await nameNow();
      if (now === null) throw new DbError('BRANCH_UNKNOWN', `branch "${name}" has been deleted`);
      return now;
    };
    const branch: Branch = {
      name,
      url,
      jdbcUrl,
      get notice() {
        return notice;
      },
      reset: async () => {
        ({ notice } = await this.branches.reset(await presentName()));
        warnOfEmptied(notice);
      },
      delete: async () => {
        const now = await nameNow();
        if (now !== null) await this.branches.delete(now, { ifExists: true });
        this.created.delete(branch);
        onDeleted?.();
      },
      close: async () => {
        if (this.created.has(branch)) await branch.delete();
      },
      [Symbol.asyncDispose]: () => branch.close(),
    };
    presentNames.set(branch, presentName);
    return branch;
  }
}
