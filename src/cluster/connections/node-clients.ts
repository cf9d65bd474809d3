/** A tool's connections to a cluster's storage nodes, which are reused from one request to the next. */
import { clusterLayout, homeOfBranch, type ClusterLayout } from '../directory/layout.js';
import { type StorageNodeInfo, type VolumeInfo } from '../records/manifest.js';
import { storagePid } from '../directory/running.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { shellWord } from '../../base/shell-word.js';
import { toolAccess, type ToolAccess } from '../tls/access.js';
import { currentStatus } from '../../net/current-status.js';
import { StorageClient } from '../../net/storage-client.js';
import { Cluster } from '../records/cluster.js';
import type { NodeStatus } from '../../net/node-status.js';

export const ASK_TIMEOUT_MS = 3000;

/** A developer's cluster has one node, on a machine that builds and tests may keep busy. So a slow answer is waited for. */
const DEVELOPMENT_PATIENCE_MS = 30_000;

const MISSED_MS = 2000;
/**
 * A failure that took longer than this is remembered. A refused connection fails at once, so it is cheap to
 * try again.
 */
const SLOW_MS = 1000;

/** One node's answer, or why there is none. */
export interface NodeAnswer<T> {
  readonly id: string;
  readonly address: string;
  /** Null when the node could not be asked; `problem` says why. */
  readonly value: T | null;
  readonly problem: string | null;
  readonly cause?: unknown;
}

export interface NodeClientsOptions {
  /** Asks this node alone. */
  node?: string | undefined;
  /** Name of this client in the nodes' logs. */
  clientId?: string;
  /** Default: the volume that the directory's computes serve at the time of each question. */
  volumeId?: string | undefined;
}

/**
 * Runs `work` with connections to the storage nodes, and closes them. `who`: options, or just the `clientId`.
 */
export async function withNodes<T>(
  root: string,
  who: string | NodeClientsOptions,
  work: (nodes: NodeClients) => Promise<T>,
): Promise<T> {
  using nodes = new NodeClients(root, typeof who === 'string' ? { clientId: who } : who);
  return await work(nodes);
}

export class NodeClients {
  readonly layout: ClusterLayout;
  private readonly clients = new Map<string, StorageClient>();
  /** Nodes that have recently timed out, so that the next request does not wait for them again. */
  private readonly missed = new Map<string, { readonly atMs: number; readonly answer: NodeAnswer<never> }>();
  private closed = false;

  private readonly node: string | undefined;
  private readonly clientId: string;
  private readonly volumeId: string | undefined;

  /** Throws CLUSTER_MISSING, USAGE_NODE. */
  constructor(root: string, { node, clientId = 'inspect', volumeId }: NodeClientsOptions = {}) {
    this.node = node;
    this.volumeId = volumeId;
    this.clientId = clientId;
    this.layout = clusterLayout(root);
    this.members();
  }

  /**
   * Asks all nodes, and returns an entry for each, whether or not it answered. If none answers, it throws
   * INSPECT_NO_NODE or, if the client is at fault (`usage`), that error, such as NET_AUTH. It throws
   * WIRE_VERSION if any node has another protocol.
   */
  async ask<T>(question: (client: StorageClient) => Promise<T>): Promise<NodeAnswer<T>[]> {
    const answers = await this.askAllSettled(question);
    refuseOtherProtocol(answers);
    if (answers.some(({ value }) => value !== null)) return answers;
    const [first] = answers;
    if (isDbError(first?.cause) && first.cause.reaction === 'usage') throw first.cause;
    throw this.noNode(first);
  }

  /** Has the nodes ingest the WAL that has gathered, while the caller prepares the request that needs it. That request reports any failure. */
  beginIngest(isWanted?: (node: StorageNodeInfo) => boolean): void {
    void this.askAllSettled((node) => currentStatus(node, ASK_TIMEOUT_MS), isWanted);
  }

  /** The cluster's own directory, where the commands for its storage nodes run. */
  get home(): string {
    return this.members().volume.isBranch ? homeOfBranch(this.layout) : this.layout.root;
  }

  /** Builds INSPECT_NO_NODE, with the reason from `first`. */
  noNode(first?: NodeAnswer<unknown>): DbError {
    const which = this.node === undefined ? 'no storage node' : `storage node ${this.node}`;
    const home = shellWord(this.home);
    const isSlow =
      isDbError(first?.cause, 'NET_TIMEOUT') && storagePid(clusterLayout(this.home), first.id) !== null;
    return new DbError(
      'INSPECT_NO_NODE',
      `${which} of cluster "${this.layout.root}" ${this.node === undefined ? 'can' : 'cannot'} be reached (${first?.problem ?? 'all connections are lost'})`,
      {
        hint: isSlow
          ? `It is running, but may be busy. Run the command again, or check it with: aurora status -D ${home}`
          : `Start the cluster with: aurora start -D ${home}`,
      },
    );
  }

  /** As ask(), but does not throw when no node answers, so that a live view can continue. */
  askAllSettled<T>(
    question: (client: StorageClient) => Promise<T>,
    isWanted: (node: StorageNodeInfo) => boolean = () => true,
  ): Promise<NodeAnswer<T>[]> {
    // Read each time: a node that restarts may have another port.
    const { volume, nodes } = this.members();
    const access = toolAccess(this.layout, volume);
    return Promise.all(nodes.filter(isWanted).map((node) => this.askNode(access, node, question)));
  }

  /** The statuses of the nodes that answer, which may be none. */
  async liveStatuses(isWanted?: (node: StorageNodeInfo) => boolean): Promise<NodeStatus[]> {
    const answers = await this.askAllSettled((client) => client.status(ASK_TIMEOUT_MS), isWanted);
    return answers.flatMap(({ value }) => value ?? []);
  }

  /** Asks the node with this id. Returns undefined if it is not a member. */
  async askById<T>(
    id: string,
    question: (client: StorageClient) => Promise<T>,
  ): Promise<NodeAnswer<T> | undefined> {
    return (await this.askAllSettled(question, (node) => node.id === id))[0];
  }

  members(): { volume: VolumeInfo; nodes: StorageNodeInfo[] } {
    return Cluster.use(this.layout.root, ({ manifest }) => {
      const record = this.volumeId === undefined ? manifest.served : manifest.cluster.volume(this.volumeId);
      const all = this.volumeId === undefined ? manifest.storageNodes : record.storageNodes;
      const nodes = all.filter(({ id }) => this.node === undefined || id === this.node);
      if (nodes.length === 0)
        throw new DbError('USAGE_NODE', `cluster "${this.layout.root}" has no storage node "${this.node}"`, {
          hint: `It has: ${all.map(({ id }) => id).join(', ')}.`,
        });
      return { volume: manifest.describe(record), nodes };
    });
  }

  /** Closes all connections; a pending question ends with a problem. */
  close(): void {
    this.closed = true;
    for (const client of this.clients.values()) client.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /**
   * Opens a connection that the caller owns, to an address that need not be in the manifest. Throws NET_*.
   */
  connect(
    node: { id: string; host: string; port: number },
    access: ToolAccess = toolAccess(this.layout, this.members().volume),
  ): Promise<StorageClient> {
    return StorageClient.connect(node, {
      ...access,
      clientId: this.clientId,
      nodeId: node.id,
      connectTimeoutMs: ASK_TIMEOUT_MS,
    });
  }

  /**
   * Tries the nodes in turn until one answers, as long as `goesOn` returns true for each error. Otherwise it
   * throws the last error, preferring a node's answer to a failure to connect.
   */
  async askOne<T>(
    question: (client: StorageClient) => Promise<T>,
    goesOn: (err: unknown) => boolean = () => true,
  ): Promise<T> {
    const { volume, nodes } = this.members();
    const access = toolAccess(this.layout, volume);
    let last: unknown = this.noNode();
    let answered: DbError | undefined;
    // Connected nodes first: a node that is cut off costs a time-out.
    const isOpen = ({ id }: StorageNodeInfo): boolean => this.clients.get(id)?.isOpen === true;
    for (const node of [...nodes.filter(isOpen), ...nodes.filter((one) => !isOpen(one))]) {
      const { value, cause } = await this.askNode(access, node, async (client) => [await question(client)]);
      if (value) return value[0]!;
      if (!goesOn(cause)) throw cause;
      if (isDbError(cause) && !cause.code.startsWith('NET_')) answered = cause;
      last = cause;
    }
    throw answered ?? last;
  }

  private async clientOf(node: StorageNodeInfo, access: ToolAccess): Promise<StorageClient> {
    const known = this.clients.get(node.id);
    if (known?.isOpen) return known;
    const client = await this.connect(node, access);
    // Another question may have connected meanwhile. A connection that close() misses keeps the process alive.
    const other = this.clients.get(node.id);
    if (this.closed || other?.isOpen) client.close();
    else this.clients.set(node.id, client);
    return other?.isOpen ? other : client;
  }

  private async askNode<T>(
    access: ToolAccess,
    node: StorageNodeInfo,
    question: (client: StorageClient) => Promise<T>,
    begunMs = performance.now(),
  ): Promise<NodeAnswer<T>> {
    const { id, host, port } = node;
    const address = `${host}:${port}`;
    const missed = this.missed.get(id);
    if (missed && begunMs - missed.atMs < MISSED_MS) return { ...missed.answer, address };
    try {
      return { id, address, value: await question(await this.clientOf(node, access)), problem: null };
    } catch (err) {
      if (
        isDbError(err, 'NET_TIMEOUT') &&
        !this.closed &&
        performance.now() - begunMs < DEVELOPMENT_PATIENCE_MS &&
        Cluster.use(this.home, ({ manifest }) => manifest.cluster.isForDevelopment)
      )
        return this.askNode(access, node, question, begunMs);
      const answer = { id, address, value: null, problem: errorMessage(err), cause: err };
      if (performance.now() - begunMs > SLOW_MS) this.missed.set(id, { atMs: performance.now(), answer });
      return answer;
    }
  }
}

/** A node that has another protocol must not be taken for one that is down. Throws WIRE_VERSION. */
export function refuseOtherProtocol(answers: readonly NodeAnswer<unknown>[]): void {
  for (const { cause } of answers) if (isDbError(cause, 'WIRE_VERSION')) throw cause;
}

/** Throws WIRE_VERSION if a storage node that runs has another protocol. */
export function assertSameProtocol(root: string): Promise<void> {
  return withNodes(root, 'start', async (nodes) =>
    refuseOtherProtocol(await nodes.askAllSettled((node) => node.status(ASK_TIMEOUT_MS))),
  );
}
