/**
 * The operations of a ClusterManager on storage nodes. A change of members applies to all branches. If it is
 * cancelled or times out, its finished steps stay done, and the same call continues it.
 */
import { DbError } from '../../base/errors.js';
import type { PoolSettings } from '../../storage/config.js';
import type { NewNode } from '../members/entry-and-exit.js';
import type { WantedPool } from '../records/pool-settings.js';
import type { ChangeOptions, ChangeResult, RemoveOptions } from '../members/change.js';
import type { HistorySetting, WantedHistory } from '../members/history-window.js';
import type { StorageList } from '../members/nodes.js';
import type { PlacementSetting, WantedPlacement } from '../spread/configure.js';
import type { StorageNodeReport } from '../status/status.js';
import { begin, findRunning, type OperationOptions, type OptionsOf, type Scope } from './operation.js';

/** `timeoutMs` limits the whole change, which includes rebuilding a new node. */
export type MemberOptions = OptionsOf<ChangeOptions, 'others'>;
type RemoveNodeOptions = OptionsOf<RemoveOptions, 'others' | 'id'>;

export interface NodeStartOptions extends OperationOptions {
  /** Moves each node's WAL to a subdirectory of this one before the start. It stays there afterwards. */
  readonly walDir?: string | undefined;
}

const changes = () => import('../change-members.js');

export class Storage {
  constructor(private readonly scope: Scope) {}

  /** Lists the members as this host has recorded them, without contacting any. */
  async list(): Promise<StorageList> {
    return (await import('../members/nodes.js')).listStorageNodes(this.scope.root);
  }

  /** Reports on one node, or on all. Throws USAGE_NO_NODE. */
  async status(id?: string): Promise<StorageNodeReport[]> {
    const { storage } = await (await import('../status/status.js')).clusterStatus(this.scope.root);
    const chosen = storage.filter((node) => id === undefined || node.id === id);
    if (chosen.length > 0) return chosen;
    throw new DbError('USAGE_NO_NODE', `there is no storage node ${id}`, {
      hint: `There are ${storage.map((node) => node.id).join(', ')}.`,
    });
  }

  /** Starts one node, or all on this host, and returns those that it started. Cancelling stops them again. */
  async start(id?: string, options: NodeStartOptions = {}): Promise<string[]> {
    const request = { ...begin(this.scope, options), id };
    const { endingNewDaemons } = await import('../daemons/undo-start.js');
    const { startStorageNodes } = await import('../members/nodes.js');
    return endingNewDaemons(request, (hooks) => startStorageNodes({ ...request, hooks }));
  }

  /** Stops one node, or all on this host, and returns those that were running. */
  async stop(id?: string, options: OperationOptions = {}): Promise<string[]> {
    const request = { ...begin(this.scope, options), id };
    await findRunning(request.root);
    return (await import('../members/nodes.js')).stopStorageNodes(request);
  }

  /** Sets the page pool for the next start of this host's nodes. Throws USAGE_CONFIG. */
  async configurePool(wanted: WantedPool = {}): Promise<PoolSettings> {
    const { homeOf } = await import('../branches/registry/branch-directory.js');
    const { changePoolSettings } = await import('../records/pool-settings.js');
    return changePoolSettings(homeOf(this.scope.root), wanted);
  }

  /**
   * Adds a node, and rebuilds it from the others. It becomes a voter, unless the cluster is spread and has enough of
   * them.
   */
  async add(options: NewNode & MemberOptions = {}): Promise<ChangeResult> {
    return (await changes()).addMember(begin(this.scope, options));
  }

  /** A node of a spread cluster is drained first. Throws USAGE_NO_NODE, MEMBER_*. */
  async remove(id: string, options: RemoveNodeOptions = {}): Promise<ChangeResult> {
    return (await changes()).removeMember({ ...begin(this.scope, options), id });
  }

  /** Adds a new node, then removes `old`, which may be dead. */
  async replace(old: string, options: NewNode & RemoveNodeOptions = {}): Promise<ChangeResult> {
    return (await changes()).replaceMember({ ...begin(this.scope, options), old });
  }

  /** Passes a vote to a page node. `from` may be dead. Throws USAGE_NOT_SPREAD, USAGE_NO_NODE, USAGE_VOTE, MEMBER_*. */
  async passVote(from: string, to: string, options: MemberOptions = {}): Promise<ChangeResult> {
    return (await changes()).passMembersVote({ ...begin(this.scope, options), from, to });
  }

  /** Lets rebuilt nodes vote again in branches without a writer, and returns their names. What is left is a warning. */
  async rejoin(options: OperationOptions = {}): Promise<string[]> {
    return (await import('../rejoin.js')).rejoinVolumes(begin(this.scope, options));
  }

  /**
   * Sets on how many nodes each page is, and what the balancer does, and returns the result. Settings that are not
   * given stay unchanged. Null: the cluster is not spread.
   */
  async configurePlacement(wanted: WantedPlacement = {}): Promise<PlacementSetting | null> {
    return (await import('../spread/configure.js')).configurePlacement(this.scope.root, wanted);
  }

  /**
   * Sets how much history all nodes keep, and returns the result. Limits that are not given stay unchanged.
   */
  async configureHistory(wanted: WantedHistory = {}): Promise<HistorySetting> {
    return (await import('../members/history-window.js')).configureHistory(this.scope.root, wanted);
  }
}
