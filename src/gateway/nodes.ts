/**
 * The storage nodes' reports on the computes, polled several times a second over one connection to each node.
 */
import { EventEmitter } from 'node:events';
import {
  DEFAULT_FAILOVER_TIMES,
  FRESH_MS,
  isHeard,
  mergeReports,
  primaryOf,
  type NodeReport,
} from '../engine/computes/policy.js';
import type { ComputesView } from '../engine/computes/types.js';
import { isDbError, type DbError } from '../base/errors.js';
import { quorumOf } from '../engine/quorum/membership.js';
import type { Configuration } from '../engine/quorum/types.js';
import { ConnectionKeeper } from '../net/connection-keeper.js';
import { MainTracker } from '../net/main-tracker.js';
import { lostLogText, walRefusal } from '../net/node-problems.js';
import type { MainBranchStatus } from '../net/node-status.js';
import type { Endpoint, StorageClient } from '../net/storage-client.js';
import type { TlsCredentials } from '../net/security/tls.js';

const ASK_MS = 250;
const ANSWER_MS = 1000;
/** A node is also asked for the volume's members once in this many polls. */
const MEMBERS_EVERY = 8;
/** Pause between two lookups of a branch's volume. */
const BRANCH_MS = 1000;

/** Addresses and credentials of a volume. */
export interface VolumeAccess {
  readonly volumeId: string;
  readonly secret: Buffer;
  readonly tls: TlsCredentials | null;
  /** The first members to ask; they report the others. */
  readonly nodes: readonly Endpoint[];
  /** The directory's configuration. After a copy or move it has new ports, which the nodes' own lacks. */
  readonly known?: Configuration | undefined;
  /** The address of the storage nodes on the gateway's own host, if there are any. */
  readonly ownHost?: string | undefined;
  /** Lists the computes on the gateway's own host. */
  readonly ownComputes?: (() => readonly string[]) | undefined;
  /**
   * Finds a primary of this host that may be asleep: nodes forget it when they restart, or close an idle
   * branch.
   */
  readonly sleeper?: (() => (Endpoint & { readonly name: string }) | null) | undefined;
  /**
   * Finds the present volume of a branch, which a reset or restore changes. `isUrgent`: clients wait. Null:
   * not known.
   */
  readonly branchVolume?: ((isUrgent: boolean) => Promise<string | null>) | undefined;
  /** Clients want this volume as a branch other than main. The gateway never switches to another volume. */
  readonly isFixed?: boolean;
}

interface Answer {
  readonly view: ComputesView;
  readonly atMs: number;
  readonly firstMs: number;
  readonly via: StorageClient;
  /** Answers on this connection so far. */
  readonly count: number;
  /** The node is no learner, and neither main, a branch nor its share of the pages is being rebuilt. */
  readonly isWhole: boolean;
  /** Why the node accepts no WAL, or no compute could start from it; else null. */
  readonly refusal: string | null;
  /** The node knows a placement, so it needs no vote to be of use. */
  readonly isSpread: boolean;
  /** The node has the WAL that was known to be committed when it was asked. */
  readonly hasCaughtUp: boolean;
  /** The node's commit LSN at its last status. */
  readonly commitLsn: number;
}

interface NodesEvents {
  /** A node has answered, or some time has passed without an answer. */
  update: [];
  /**
   * No node has ever answered, and each refuses the gateway's credentials: the operator has to correct them.
   */
  refused: [DbError];
}

const keyOf = ({ host, port }: Endpoint): string => `${host}:${port}`;

/**
 * The storage nodes as a gateway knows them; tracks the volume's members, and the main branch, as they
 * change.
 */
export class StorageNodes extends EventEmitter<NodesEvents> {
  private readonly keepers = new Map<string, ConnectionKeeper>();
  private readonly clients = new Set<StorageClient>();
  private readonly refusals = new Map<string, DbError>();
  private readonly answers = new Map<string, Answer>();
  private readonly asked = new Set<StorageClient>();
  private configuration: Configuration | null = null;
  /** Tracks the volume that clients connect to. */
  private main: MainTracker;
  /**
   * Whether a node has ever named that volume as main. The gateway of any other branch stays with its branch.
   */
  private isMain = false;
  /** A restore has made a fixed volume main, so its servers are no longer the ones that clients want. */
  hasBecomeMain = false;
  /** A read quorum has answered at some time. Until then, a node that is behind cannot be told from one that is not. */
  private hasHadQuorum = false;
  private timer: NodeJS.Timeout | null = null;
  private branchLookupMs = -Infinity;

  constructor(private readonly access: VolumeAccess) {
    super();
    this.main = new MainTracker(access.volumeId, 'any');
  }

  open(): void {
    this.connectTo(this.access.nodes);
    this.timer = setInterval(() => {
      for (const client of this.clients) if (!this.asked.has(client)) void this.ask(client);
      this.emit('update');
    }, ASK_MS);
  }

  /**
   * Connects to the new volume of a branch that was reset or restored. Does nothing if it was called very
   * recently.
   */
  async syncBranch(isUrgent: boolean): Promise<void> {
    const { branchVolume } = this.access;
    if (!branchVolume || this.isMain || performance.now() - this.branchLookupMs < BRANCH_MS) return;
    this.branchLookupMs = Infinity;
    try {
      const volumeId = await branchVolume(isUrgent);
      if (this.timer && volumeId !== null && volumeId !== this.main.volumeId) this.changeVolume(volumeId);
    } finally {
      this.branchLookupMs = performance.now();
    }
  }

  async close(): Promise<void> {
    if (this.timer) clearInterval(this.timer);
    this.timer = null;
    await Promise.all([...this.keepers.values()].map((keeper) => keeper.close()));
  }

  /** Number of nodes that must agree on the state of a compute. */
  get readQuorum(): number {
    if (this.configuration) return quorumOf(this.configuration).readQuorum;
    return Math.floor(this.access.nodes.length / 2) + 1;
  }

  /** Number of nodes that have answered recently. */
  get answering(): number {
    return this.reports().filter(({ sinceMs }) => sinceMs <= FRESH_MS).length;
  }

  /** The error of a node that cannot be reached; null: no such node is known. */
  get problem(): string | null {
    const errors = [...this.keepers.values()].flatMap(({ lastError }) => lastError ?? []);
    return errors[0]?.message ?? null;
  }

  /** Reasons why this host does not do its part, so that no other may be taken away. */
  get ownProblems(): string[] {
    return [...this.ownNodeProblems, ...this.ownComputeProblems];
  }

  /** Reasons why storage nodes of this host do not count for the quorum. */
  private get ownNodeProblems(): string[] {
    const { ownHost } = this.access;
    if (ownHost === undefined) return [];
    if (!this.configuration) return ['no storage node has reported the members yet'];
    if (!this.hasHadQuorum) return ['too few storage nodes have answered so far'];
    const own = this.configuration.members.filter(({ host }) => host === ownHost);
    if (own.length === 0) return ['no storage node of this host is a member'];
    return own.flatMap(({ id, voter }) => {
      const answer = this.answers.get(id);
      if (!answer || performance.now() - answer.atMs > FRESH_MS) return `storage node ${id} does not answer`;
      if (answer.refusal !== null) return `storage node ${id}: ${answer.refusal}`;
      if (!(voter || answer.isSpread) || !answer.isWhole)
        return `storage node ${id} is being rebuilt from its peers`;
      return answer.hasCaughtUp ? [] : `storage node ${id} is catching up with the WAL`;
    });
  }

  /**
   * Reasons why no compute of this host could take over. A replica cannot start without a running primary, whose host
   * may be waiting for this one to become ready, so that is not held against it.
   */
  private get ownComputeProblems(): string[] {
    const own = this.access.ownComputes?.() ?? [];
    const heard = mergeReports(this.reports()).filter((compute) => isHeard(compute, DEFAULT_FAILOVER_TIMES));
    const primary = primaryOf(heard);
    const ours = heard.filter(({ name }) => own.includes(name));
    const hasNone = primary === null || primary.state === 'asleep' || primary.resigned === 'stopped';
    // Otherwise a rolling update would stop the successor's host in the middle of its promotion.
    const mayWait = hasNone && !heard.some(({ state }) => state === 'promoting');
    if (own.length === 0 || mayWait || ours.some(({ state }) => state === 'running')) return [];
    return own.map(
      (name) => `compute "${name}" is ${ours.find((one) => one.name === name)?.state ?? 'not running'}`,
    );
  }

  /** The last answers of the nodes that vote. */
  reports(): NodeReport[] {
    const now = performance.now();
    const { voters } = this;
    return [...this.answers]
      .filter(([nodeId]) => voters?.includes(nodeId) ?? true)
      .map(([nodeId, { view, atMs, firstMs }]) => ({
        nodeId,
        sinceMs: now - atMs,
        heardForMs: atMs - firstMs,
        view,
      }));
  }

  /** Undefined until a node has reported the members. */
  private get voters(): readonly string[] | undefined {
    return this.configuration ? quorumOf(this.configuration).voters : undefined;
  }

  /** Connects to the new main after a restore. */
  private syncMain(nodeId: string, reported: MainBranchStatus): void {
    if (this.access.isFixed) {
      this.hasBecomeMain = reported.volumeId === this.main.volumeId;
      return;
    }
    this.isMain ||= reported.volumeId === this.main.volumeId;
    this.main.report(nodeId, reported);
    const next = this.main.successor(this.readQuorum, this.voters);
    if (this.isMain && next) this.changeVolume(next.volumeId);
  }

  private changeVolume(volumeId: string): void {
    const nodes = this.configuration ? this.addressesOf(this.configuration) : this.access.nodes;
    this.connectTo([]);
    this.main = new MainTracker(volumeId, 'any');
    this.configuration = null;
    for (const known of [this.answers, this.clients]) known.clear();
    this.connectTo(nodes);
  }

  private addressesOf({ generation, members }: Configuration): readonly Endpoint[] {
    const { known } = this.access;
    if (!known || generation > known.generation) return members;
    return members.map((member) => known.members.find(({ id }) => id === member.id) ?? member);
  }

  /** Keeps connections to these nodes, and closes all others. */
  private connectTo(nodes: readonly Endpoint[]): void {
    const wanted = new Map(nodes.map((node) => [keyOf(node), node]));
    for (const [key, keeper] of this.keepers) {
      if (wanted.has(key)) continue;
      this.keepers.delete(key);
      this.refusals.delete(key);
      void keeper.close();
    }
    for (const [key, node] of wanted) if (!this.keepers.has(key)) this.keepers.set(key, this.keep(key, node));
  }

  private keep(key: string, node: Endpoint): ConnectionKeeper {
    const { volumeId } = this.main;
    const { secret, tls } = this.access;
    let current: StorageClient | null = null;
    return new ConnectionKeeper(
      { host: node.host, port: node.port },
      { volumeId, secret, tls, role: 'tool', clientId: 'gateway' },
      {
        onOpen: (client) => {
          current = client;
          this.clients.add(client);
          this.refusals.delete(key);
          void this.ask(client);
        },
        onClose: () => {
          if (current) this.clients.delete(current);
        },
        onRefused: (err) => {
          this.refusals.set(key, err);
          if (this.answers.size === 0 && this.refusals.size >= this.keepers.size) this.emit('refused', err);
        },
      },
    );
  }

  private async ask(client: StorageClient): Promise<void> {
    const { nodeId } = client;
    this.asked.add(client);
    try {
      const before = this.answers.get(nodeId);
      const count = before?.via === client ? before.count : 0;
      let {
        isWhole = false,
        isSpread = false,
        hasCaughtUp = false,
        commitLsn = 0,
        refusal = null,
      } = before ?? {};
      if (count % MEMBERS_EVERY === 0) {
        const committed = Math.max(0, ...[...this.answers.values()].map((answer) => answer.commitLsn));
        const status = await client.status(ANSWER_MS);
        const { membership, mainBranch, voter, rebuild, branchesToCopy, lacksVoteIn, moves } = status;
        // At a connection's first status the other nodes may not have answered yet.
        hasCaughtUp = count > 0 && status.scl >= committed;
        commitLsn = status.commitLsn;
        // The loss may never be repaired, so that of another branch must not take this one's clients away.
        const lacksLog = status.lacksLogIn?.includes(status.volumeId) ?? false;
        refusal = walRefusal(status) ?? (lacksLog ? lostLogText(status) : null);
        isWhole = voter && rebuild === null && !branchesToCopy && !lacksVoteIn && !moves?.isRefilling;
        isSpread = status.placementVersion !== undefined;
        const { configuration } = membership;
        if (configuration && configuration.generation > (this.configuration?.generation ?? 0)) {
          this.configuration = configuration;
          this.connectTo(this.addressesOf(configuration));
        }
        if (mainBranch) this.syncMain(nodeId, mainBranch);
        if (!this.clients.has(client)) return;
      }
      const view = await client.computes(ANSWER_MS);
      const now = performance.now();
      const firstMs = before?.via === client ? before.firstMs : now;
      this.answers.set(nodeId, {
        view,
        atMs: now,
        firstMs,
        via: client,
        count: count + 1,
        isWhole,
        refusal,
        isSpread,
        hasCaughtUp,
        commitLsn,
      });
      this.hasHadQuorum ||= this.configuration !== null && this.answering >= this.readQuorum;
      this.emit('update');
    } catch (err) {
      // A silent node stops counting: its last answer ages, and its connection is opened again.
      if (!isDbError(err)) throw err;
    } finally {
      this.asked.delete(client);
    }
  }
}
