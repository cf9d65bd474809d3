/**
 * The cluster as the API's one project. It finds branches by their IDs, lets requests take turns, checks their
 * rights when their turn has come, and records their operations. The facade does the work.
 */
import { availableParallelism } from 'node:os';
import type { Logger } from 'pino';
import type { BranchEntry } from '../../cluster/branches/list/entries.js';
import type { ClusterManager } from '../../cluster/manager/manager.js';
import { DbError, errorMessage } from '../../base/errors.js';
import type { OperationObject } from '../schemas.js';
import type { Action, OperationRecord, Operations } from '../store/operations.js';
import { idOf, operationObject, type Place } from './objects.js';
import { WorkQueue } from './queue.js';
import { assertMayUse, type Caller } from './rights.js';

/** A start also waits for disks and storage nodes, so even two processors can run a few at once. */
const AT_ONCE = Math.min(Math.max(availableParallelism(), 4), 16);
const WAITING_MAX = 200;

export interface ProjectOptions extends Place {
  /** The most branches that requests may bring the cluster to, not counting main. */
  readonly branchesMax: number;
}

interface Change {
  readonly action: Action;
  /** A name stands for a branch that is yet to be created. */
  readonly branch: BranchEntry | string;
}

export class Project {
  readonly id: string;
  private readonly queue = new WorkQueue(AT_ONCE, WAITING_MAX);
  /** The branches that running requests are about to add. */
  private readonly coming = new Set<string | symbol>();
  private recovery: Promise<void> | undefined;

  constructor(
    readonly cluster: ClusterManager,
    readonly operations: Operations,
    private readonly log: Logger,
    readonly options: ProjectOptions,
  ) {
    this.id = options.projectId;
  }

  /** Throws BRANCH_UNKNOWN. */
  async find(id: string): Promise<BranchEntry> {
    const branch = (await this.cluster.branches.entries()).find((one) => idOf(one) === id);
    if (branch) return branch;
    throw new DbError('BRANCH_UNKNOWN', `there is no branch with the ID "${id}"`);
  }

  async named(name: string): Promise<BranchEntry | undefined> {
    return (await this.cluster.branches.entries()).find((one) => one.name === name);
  }

  /** Runs `work` in its turn, while no other request works on a branch of this name. */
  inTurn<T>(caller: Caller, name: string, work: (stop: AbortSignal) => Promise<T>): Promise<T> {
    return this.queue.run(name, caller.signal, work);
  }

  /**
   * Runs `work` in its turn, on a branch that the caller may use. The facade takes names, so the branch is
   * looked up again after the wait: meanwhile it may have been protected, or its name given to another.
   */
  async withBranch<T>(
    caller: Caller,
    id: string,
    work: (branch: BranchEntry, stop: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const before = await this.find(id);
    assertMayUse(caller, before);
    return this.inTurn(caller, before.name, async (stop) => {
      const branch = await this.find(id);
      assertMayUse(caller, branch);
      if (branch.name === before.name) return work(branch, stop);
      throw new DbError('CLUSTER_CHANGED', `branch "${before.name}" was renamed while the request waited`, {
        hint: 'Repeat the request.',
      });
    });
  }

  /** As withBranch(), with the manager of the branch, whose server is started if it is stopped. */
  withServer<T>(
    caller: Caller,
    id: string,
    work: (manager: ClusterManager, branch: BranchEntry) => Promise<T>,
  ): Promise<T> {
    return this.withBranch(caller, id, async (branch) =>
      work(await this.cluster.forRunningBranch(branch.name), branch),
    );
  }

  /** Init SQL has no time limit, so a deletion does not wait for it. */
  stopInitSql(name: string): void {
    // Clients would repeat a request that was merely interrupted.
    const reason = new DbError(
      'CLUSTER_CHANGED',
      `init SQL was stopped by a request to delete branch "${name}"`,
    );
    this.queue.interrupt(name, reason);
  }

  /** Runs `work` as an operation, and adds that to its result. */
  async record<T extends object>(
    { key }: Caller,
    { action, branch }: Change,
    work: () => Promise<T>,
  ): Promise<T & { operations: OperationObject[] }> {
    const isNew = typeof branch === 'string';
    const [branchName, branchId] = isNew ? [branch, null] : [branch.name, idOf(branch)];
    const id = this.operations.begin({ keyId: key.id, action, branchName, branchId });
    try {
      const result = await work();
      const created = isNew ? await this.named(branchName) : undefined;
      const ended = this.operations.end(id, { branchId: created && idOf(created) });
      return { ...result, operations: [operationObject(this.id, ended)] };
    } catch (err) {
      this.operations.end(id, { error: errorMessage(err) });
      throw err;
    }
  }

  /** Runs `work`, which adds a branch, if the limit allows. Null: its name is not known yet. */
  async withinBranchLimit<T>(name: string | null, work: () => Promise<T>): Promise<T> {
    const names = (await this.cluster.branches.entries()).map((branch) => branch.name);
    const added = name ?? Symbol();
    const { branchesMax } = this.options;
    if (new Set([...names, ...this.coming, added]).size - 1 > branchesMax)
      throw new DbError(
        'API_TOO_MANY_BRANCHES',
        `the cluster has reached the limit of ${branchesMax} branches`,
        {
          reaction: 'usage',
          hint: 'Delete some, or start "aurora api" with a higher --max-branches.',
        },
      );
    this.coming.add(added);
    try {
      return await work();
    } finally {
      this.coming.delete(added);
    }
  }

  /** Removes, once, what the operations of a killed server have left half done. A failure is only logged. */
  recovered(): Promise<void> {
    return (this.recovery ??= this.recover());
  }

  private async recover(): Promise<void> {
    for (const record of this.operations.running()) {
      const about = { operation: record.id, action: record.action, branch: record.branchName };
      try {
        await this.cleanUpAfter(record);
        this.log.warn(about, 'cleaned up after an interrupted operation');
      } catch (err) {
        this.log.error({ ...about, err }, 'could not clean up; "aurora branch list" shows what is left');
      }
      this.operations.interrupt(record.id);
    }
  }

  idle(): Promise<void> {
    return this.queue.idle();
  }

  private async cleanUpAfter({ action, branchName }: OperationRecord): Promise<void> {
    const { branches } = this.cluster;
    if (action === 'create_timeline')
      await this.cluster.finishReplacements({ warn: (line) => this.log.warn(line) });
    if (action !== 'create_branch' && action !== 'delete_timeline') return;
    // The list removes the branches whose set-up was killed.
    const left = (await branches.list()).find(({ name }) => name === branchName);
    if (left && left.state !== 'ready') await branches.delete(branchName, { ifExists: true });
  }
}
