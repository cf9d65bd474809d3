/**
 * The storage nodes that an export reads from: connections, a lease on history, and reads that survive a
 * node's restart.
 */
import { once, setMaxListeners } from 'node:events';
import os from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster } from '../records/cluster.js';
import type { VolumeInfo } from '../records/manifest.js';
import { syncMembers } from '../status/sync-members.js';
import { ASK_TIMEOUT_MS, NodeClients } from '../connections/node-clients.js';
import { toolAccess } from '../tls/access.js';
import { LeaseKeeper } from '../../compute/nodes/lease.js';
import { linkedRouter } from '../../compute/nodes/linked-router.js';
import { StorageLinks } from '../../compute/nodes/links.js';
import type { ReadRouter } from '../../compute/nodes/read-router.js';
import { connectedVoters } from '../../compute/nodes/voters.js';
import { ConfigurationWatch } from '../../compute/nodes/watches.js';
import { findMoment } from '../../compute/run/moment.js';
import { untilStopped } from '../../base/time/waiting.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import type { Moment } from '../../engine/moment.js';
import { daemonLogger } from '../../base/daemon/daemon-log.js';
import { loadFileSecret } from '../../net/security/secret.js';
import type { PageRun, StorageClient } from '../../net/storage-client.js';
import { currentStatus } from '../../net/current-status.js';
import { shellWord } from '../../base/shell-word.js';

const CLIENT = 'export';
/** The export gives up when no node has answered for this long: longer than a node takes to restart. */
const GIVE_UP_MS = 60_000;
const AGAIN_MS = 250;
/** How long to wait for the other connections once the first is open. */
const OTHERS_MS = 500;
/** A node may have to read much WAL to know where its last record ends. */
const FIND_MS = 120_000;
/** A writer reports its commit LSN once a second. */
const SETTLED_MS = 3000;
const LOG_PIECE_BYTES = 1024 * 1024;
const LOG_WAIT_MS = 2000;
/** Connections log nothing: the export reports the errors that matter. */
const SILENT = daemonLogger(CLIENT, 'silent', {}, { write: () => undefined });

export class ExportSource {
  private readonly router: ReadRouter;
  /** Set in a spread cluster, whose pages may move to new members during the export. */
  private members: ConfigurationWatch | null = null;
  private lease: LeaseKeeper | null = null;
  private readonly leaseName: string;
  private answeredMs = performance.now();

  private constructor(
    readonly volume: VolumeInfo,
    /** The secret that seals the volume's bundles of files. */
    readonly secret: Buffer,
    private readonly links: StorageLinks,
    private readonly stop: AbortSignal,
    private readonly warn: (line: string) => void,
    clientId: string,
  ) {
    this.leaseName = `${clientId} ${os.hostname()} ${process.pid}`;
    setMaxListeners(0, stop); // each pending read adds a listener
    this.router = linkedRouter(links);
    links.holders.once('spread', () => (this.members = new ConfigurationWatch(links, SILENT)));
  }

  /** Connects to all storage nodes that can be reached. Throws CLUSTER_MISSING, INSPECT_NO_NODE, NET_AUTH. */
  static async open(
    root: string,
    stop: AbortSignal,
    warn: (line: string) => void,
    clientId = CLIENT,
  ): Promise<ExportSource> {
    using clients = new NodeClients(root, { clientId });
    const answers = await clients
      .ask((client) => client.status(ASK_TIMEOUT_MS))
      .catch((err: unknown) => {
        if (clientId !== CLIENT || !isDbError(err, 'INSPECT_NO_NODE')) throw err;
        // While the primary runs, an export lacks the rows of unlogged tables.
        throw new DbError('INSPECT_NO_NODE', err.message, {
          hint: `Start only the storage nodes, with: aurora storage start -D ${shellWord(clients.home)}`,
        });
      });
    await Cluster.use(root, (cluster) => syncMembers(cluster, clients));
    const { volume, nodes } = clients.members();
    const access = toolAccess(clients.layout, volume);
    const links = new StorageLinks(nodes, { ...access, clientId, log: SILENT });
    const source = new ExportSource(
      volume,
      loadFileSecret(clients.layout.secret),
      links,
      stop,
      warn,
      clientId,
    );
    try {
      await source.connect(nodes.length);
      if (answers.some(({ value }) => value?.placementVersion !== undefined)) await source.findHolders();
    } catch (err) {
      await source.close();
      throw err;
    }
    return source;
  }

  /** How many nodes are read from. */
  get nodes(): number {
    return this.links.connected().length;
  }

  /**
   * Finds the LSN of a moment; for null, one that covers all commits acknowledged so far. Throws MOMENT_*,
   * EXPORT_UNSETTLED.
   */
  async locate(moment: Moment | null): Promise<Lsn> {
    if (moment === null) return this.newest();
    const { links, leaseName: lease } = this;
    const found = findMoment({ links, log: SILENT }, { moment, lease, timeoutMs: GIVE_UP_MS });
    const { lsn: at, clockWarning } = await untilStopped(found, this.stop);
    if (clockWarning !== null) this.warn(clockWarning);
    return at;
  }

  /** Waits until a node has applied all WAL that existed at the call, and returns its applied LSN. */
  private async newest(): Promise<Lsn> {
    const { copies, writeQuorum } = this.volume;
    const tails = await this.ask((node) => node.logTail(FIND_MS));
    // A node that was wiped has only what it has copied from the others since.
    const statuses = await this.ask((node) => node.status(ASK_TIMEOUT_MS));
    const wiped = statuses.filter(({ learnerReason }) => learnerReason === 'amnesia').length;
    const voters = connectedVoters(this.links).length > 0 ? Math.max(0, tails.length - wiped) : 0;
    if (voters < copies - writeQuorum + 1)
      this.warn(
        `only ${voters} of ${copies} storage nodes can be reached${wiped > 0 ? ' and have kept their data' : ''}: commits that none of them has are missing`,
      );
    const end = Math.max(...tails.map(({ recordEnd }) => recordEnd));
    let applied = 0;
    for (let sinceMs = performance.now(); ;) {
      this.stop.throwIfAborted();
      const told = await this.ask((node) => currentStatus(node, ASK_TIMEOUT_MS));
      const now = Math.max(...told.map(({ appliedLsn }) => appliedLsn));
      if (now >= end) return lsn(now);
      if (now > applied) sinceMs = performance.now();
      applied = now;
      const isCommitted = told.some(({ commitLsn }) => commitLsn >= end);
      if (performance.now() - sinceMs > (isCommitted ? GIVE_UP_MS : SETTLED_MS)) throw unsettled(lsn(now));
      await sleep(AGAIN_MS);
    }
  }

  /** Asks the voters, or the page nodes if no voter is connected. Throws the last error if none answers. */
  private async ask<T>(question: (node: StorageClient) => Promise<T>): Promise<T[]> {
    const voters = connectedVoters(this.links);
    const asked = await Promise.allSettled(
      (voters.length > 0 ? voters : this.links.connected()).map(question),
    );
    const answers = asked.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
    const refused = asked.find((one) => one.status === 'rejected');
    if (answers.length > 0) return answers;
    throw refused
      ? refused.reason
      : new DbError('INSPECT_NO_NODE', 'no storage node can be reached any more');
  }

  /**
   * Makes the nodes keep everything that reads at or after `at` need, until close(). Throws NODE_HISTORY_GONE
   * if no node still has it.
   */
  async keep(at: Lsn): Promise<void> {
    const lease = new LeaseKeeper(this.leaseName, this.links, () => at, SILENT);
    this.lease = lease;
    await lease.take();
  }

  /** Reads from any node, and retries for up to a minute while none answers. Throws NODE_NONE_READABLE. */
  read<T>(what: string, question: (node: StorageClient) => Promise<T>): Promise<T> {
    return this.retried(() => this.router.read(what, question));
  }

  /** Like read(), for pages of a relation. */
  getPages(what: string, run: PageRun): Promise<Buffer> {
    return this.retried(() => this.router.getPages(what, run));
  }

  private async retried<T>(read: () => Promise<T>): Promise<T> {
    for (;;) {
      this.stop.throwIfAborted();
      try {
        const answer = await untilStopped(read(), this.stop);
        this.answeredMs = performance.now();
        return answer;
      } catch (err) {
        this.stop.throwIfAborted();
        if (!mayPass(err) || performance.now() - this.answeredMs > GIVE_UP_MS) throw err;
        await sleep(AGAIN_MS);
      }
    }
  }

  /** The committed WAL [begin, end). Throws LOG_GONE, NODE_NONE_READABLE. */
  async readLog(begin: Lsn, end: Lsn): Promise<Buffer> {
    const pieces: Buffer[] = [];
    for (let at = begin; at < end;) {
      const maxBytes = Math.min(LOG_PIECE_BYTES, end - at);
      const bytes = await this.read('the WAL', async (node) => {
        const piece = await node.readCommitted({ begin: at, maxBytes, waitMs: LOG_WAIT_MS });
        if (piece.bytes.length > 0) return piece.bytes.subarray(0, maxBytes);
        throw new DbError('NODE_BEHIND', `node ${node.nodeId} does not have the WAL at ${formatLsn(at)} yet`);
      });
      pieces.push(bytes);
      at = lsn(at + bytes.length);
    }
    return Buffer.concat(pieces);
  }

  async close(): Promise<void> {
    this.lease?.close();
    this.members?.close();
    await this.links.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Learns who holds each group, and who votes. */
  private async findHolders(): Promise<void> {
    const { holders } = this.links;
    await holders.refresh(() => holders.isSpread && holders.sets.every((nodeIds) => nodeIds.length > 0));
    await this.members?.poll();
  }

  private async connect(wanted: number): Promise<void> {
    const timeout = AbortSignal.any([this.stop, AbortSignal.timeout(ASK_TIMEOUT_MS)]);
    this.links.open();
    try {
      if (this.nodes === 0) await once(this.links, 'up', { signal: timeout });
      const others = AbortSignal.any([timeout, AbortSignal.timeout(OTHERS_MS)]);
      while (this.nodes < wanted) await once(this.links, 'up', { signal: others });
    } catch (cause) {
      this.stop.throwIfAborted();
      if (this.nodes === 0)
        throw new DbError('INSPECT_NO_NODE', 'no storage node can be reached any more', { cause });
    }
  }
}

/** Whether a retry may succeed: a node is restarting, or has yet to apply the WAL. */
function mayPass(err: unknown): boolean {
  if (!isDbError(err, 'NODE_NONE_READABLE')) return false;
  const { cause } = err;
  if (!isDbError(cause)) return cause === undefined;
  return cause.reaction === 'retry' && !/^(PAGE_GONE_BY_GC|LOG_GONE|INGEST_STOPPED)$/.test(cause.code);
}

function unsettled(known: Lsn): DbError {
  return new DbError(
    'EXPORT_UNSETTLED',
    `it is not known whether what was written after ${formatLsn(known)} is committed: no primary is running`,
    {
      hint: `Start the cluster, which resolves this, or export the state before it: --as-of ${formatLsn(known)}`,
    },
  );
}
