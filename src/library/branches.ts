/** Branches as objects that can be closed, on top of the facade or of its client for the API. */
import { randomBytes } from 'node:crypto';
import type { BranchService } from '../api/client/branches.js';
import type { Urls } from '../cluster/branches/url.js';
import { DbError } from '../engine/errors.js';
import type { Branch, BranchOptions, Cluster } from './types.js';

export class ClusterBranches implements Cluster {
  /** The branches that close() deletes, the oldest first. */
  private readonly created = new Set<Branch>();
  private readonly creating = new Set<Promise<unknown>>();

  constructor(private readonly branches: BranchService) {}

  async createBranch(options: BranchOptions = {}): Promise<Branch> {
    const pending = this.create(options);
    this.creating.add(pending);
    try {
      return await pending;
    } finally {
      this.creating.delete(pending);
    }
  }

  async branch(name: string, options: Pick<BranchOptions, 'database' | 'role'> = {}): Promise<Branch> {
    const { url, jdbcUrl } = await this.branches.get(name, options);
    if (url !== null && jdbcUrl !== null) return this.handleOf(name, { url, jdbcUrl });
    throw new DbError('BRANCH_NO_URL', `there is no URL for branch "${name}"`, {
      reaction: 'usage',
      hint: 'It is unfinished, has no server on this host, or is not available to a restricted API key.',
    });
  }

  async branchNames(): Promise<string[]> {
    return (await this.branches.list()).map(({ name }) => name);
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

  /** Waits for the branches that are being created. Their callers get the failures. */
  protected async settle(): Promise<void> {
    await Promise.allSettled(this.creating);
  }

  /** For a cluster that is deleted as a whole. */
  protected forgetBranches(): void {
    this.created.clear();
  }

  private async create({ name: given, password = true, ...options }: BranchOptions): Promise<Branch> {
    const name = given ?? `branch-${randomBytes(8).toString('hex')}`;
    // A random name is ours in any case, so a request whose answer was lost can be repeated.
    const ifNotExists = given === undefined || options.ifNotExists;
    const made = await this.branches.create(name, { ...options, password, ifNotExists });
    const branch = this.handleOf(name, made);
    if (made.isNew || given === undefined) this.created.add(branch);
    return branch;
  }

  private handleOf(name: string, { url, jdbcUrl }: Urls): Branch {
    const branch: Branch = {
      name,
      url,
      jdbcUrl,
      reset: async () => void (await this.branches.reset(name)),
      delete: async () => {
        await this.branches.delete(name, { ifExists: true });
        this.created.delete(branch);
      },
      close: async () => {
        if (this.created.has(branch)) await branch.delete();
      },
      [Symbol.asyncDispose]: () => branch.close(),
    };
    return branch;
  }
}
