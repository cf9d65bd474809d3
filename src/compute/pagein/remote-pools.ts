/** The pools on other hosts that a compute reads through libfabric (src/net/fabric). */
import { DbError } from '../../base/errors.js';
import type { ComputeSwitches } from '../../engine/lab/switches.js';
import { FabricReader, type FabricCounters, type ReaderOptions } from '../../net/fabric/reader.js';
import type { Ticket } from '../../net/fabric/server.js';
import type { StorageLinks } from '../nodes/links.js';
import type { ReadRouter } from '../nodes/read-router.js';

export interface RemotePoolsOptions extends Pick<ReaderOptions, 'owner' | 'dir' | 'log'> {
  readonly mode: ComputeSwitches['remoteMemory'];
  readonly links: Pick<StorageLinks, 'connected' | 'holders'>;
  readonly router: Pick<ReadRouter, 'prefersOneNode'>;
  readonly agentSocket: string;
  readonly delayUs: (nodeId: string) => number;
}

export interface RemotePoolCounters {
  /** Blocks that PostgreSQL has asked remote memory for. */
  remoteHits: number;
  remoteMisses: number;
  remoteFailures: number;
  /** Nodes whose pools can be read now. */
  remotePools: number;
}

export class RemotePools {
  /** Called when a node's pool has become readable. */
  onConnected: ((nodeId: string) => void) | null = null;
  private readonly readers = new Map<string, { reader: FabricReader; source: number }>();
  private readonly closing = new Set<Promise<void>>();
  private readonly totals: FabricCounters = { hits: 0, misses: 0, failures: 0 };
  private lastSource = 0;
  private isClosed = false;

  constructor(private readonly options: RemotePoolsOptions) {}

  get counters(): RemotePoolCounters {
    const { hits: remoteHits, misses: remoteMisses, failures: remoteFailures } = this.totals;
    const remotePools = [...this.readers.values()].filter(({ reader }) => reader.isConnected).length;
    return { remoteHits, remoteMisses, remoteFailures, remotePools };
  }

  /** Whether even this host's pool is to be read as remote memory. */
  get isAlways(): boolean {
    return this.options.mode === 'always';
  }

  /** Whether the node has a reader, which may still have to connect. */
  isWanted(nodeId: string): boolean {
    return this.readers.has(nodeId);
  }

  /**
   * Returns the number by which the library finds the node's pool (preload/pool/remote.h), or null while it cannot
   * be read. The first call starts a reader. `hasLocal`: this host has a pool, which is enough unless the pages
   * are spread.
   */
  sourceOf(nodeId: string, isServed: boolean, hasLocal: boolean): number | null {
    const { mode, links, router } = this.options;
    if (this.isClosed || mode === 'off' || !isServed || (hasLocal && !links.holders.isSpread)) {
      this.drop(nodeId);
      return null;
    }
    const { reader, source } = this.readers.get(nodeId) ?? this.start(nodeId);
    router.prefersOneNode ||= reader.isConnected;
    return reader.isConnected ? source : null;
  }

  async close(): Promise<void> {
    this.isClosed = true;
    for (const nodeId of this.readers.keys()) this.drop(nodeId);
    await Promise.all(this.closing);
  }

  private drop(nodeId: string): void {
    const closed = this.readers.get(nodeId)?.reader.close();
    if (!closed) return;
    this.readers.delete(nodeId);
    if (this.readers.size === 0) this.options.router.prefersOneNode = false;
    this.closing.add(closed);
    void closed.then(() => this.closing.delete(closed));
  }

  private start(nodeId: string): { reader: FabricReader; source: number } {
    const { owner, dir, log, agentSocket, delayUs } = this.options;
    const source = ++this.lastSource;
    const reader = new FabricReader({
      nodeId,
      ticket: () => this.ticket(nodeId),
      socketPath: `${agentSocket}.${source}`,
      delayUs: delayUs(nodeId),
      counters: this.totals,
      onConnected: () => this.onConnected?.(nodeId),
      owner,
      dir,
      log,
    });
    this.readers.set(nodeId, { reader, source });
    return { reader, source };
  }

  private async ticket(nodeId: string): Promise<Ticket> {
    const node = this.options.links.connected().find((one) => one.nodeId === nodeId);
    if (!node) throw new DbError('FABRIC_FAILED', 'the node is not connected');
    const ticket = await node.poolTicket();
    return { ...ticket, host: ticket.host || node.endpoint.host };
  }
}
