/** Branches as objects that can be closed, on top of the facade or of its client for the API. */
import { randomBytes } from 'node:crypto';
import type { Access } from '../cluster/branches/access.js';
import type { Urls } from '../cluster/branches/url.js';
import { DbError } from '../base/errors.js';
import { MAIN } from '../storage/branch-row.js';
import { removeOnFailure, type Whereabouts } from './leftovers.js';
import type { LibraryBranches } from './operations.js';
import { ACCESS_OPTIONS, BRANCH_OPTIONS, warnOfUnknown } from './options.js';
import type { Branch, BranchOptions, Cluster } from './types.js';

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
    password = true,
    temporary,
    ...options
  }: BranchOptions): Promise<Branch> {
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
    const made = await this.branches.create(name, { ...options, password, ifNotExists });
    const { label } = made.branch;
    const isOurs = made.isNew || given === undefined;
    const forget = isOurs ? await watch(label) : undefined;
    forgetName?.();
    const branch = this.handleOf(name, label, this.urlsOf(made, label), forget);
    if (isOurs) this.created.add(branch);
    return branch;
  }

  private handleOf(name: string, label: string, { url, jdbcUrl }: Urls, onDeleted?: () => void): Branch {
    // The URLs stay with a branch that is renamed, and its former name may have passed to another.
    const nameNow = async (): Promise<string | null> => (name === MAIN ? name : this.branches.nameOf(label));
    const branch: Branch = {
      name,
      url,
      jdbcUrl,
      reset: async () => {
        const now = await nameNow();
        if (now === null) throw new DbError('BRANCH_UNKNOWN', `branch "${name}" has been deleted`);
        await this.branches.reset(now);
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
    return branch;
  }
}
