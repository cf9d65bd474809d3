/** The storage nodes of a spread cluster as a reader sees them, with groups that a test moves by hand. */
import { Holders } from '../../src/compute/nodes/holders.js';
import { ReadRouter, type ReadRouterOptions } from '../../src/compute/nodes/read-router.js';
import { DbError, type ErrorCode } from '../../src/base/errors.js';
import { lsn } from '../../src/engine/lsn.js';
import { allGroups, maskOf } from '../../src/engine/placement/group-mask.js';
import { groupOf, stripesOf } from '../../src/engine/placement/striping.js';
import type { Configuration } from '../../src/engine/quorum/types.js';
import type { NodeStatus } from '../../src/net/node-status.js';
import type { PageRun, StorageClient } from '../../src/net/storage-client.js';

export const STRIPING = { stripeBlocks: 4, groups: 60 };
export const GROUPS = allGroups(STRIPING);
export const RELATION = { spcOid: 1663, dbOid: 5, relNumber: 16_384, fork: 0 };

/** The first block of RELATION in a group. */
export function blockOf(group: number): number {
  return GROUPS.map((i) => i * STRIPING.stripeBlocks).find(
    (blkno) => groupOf(STRIPING, RELATION.relNumber, blkno) === group,
  )!;
}

export class SpreadNode {
  isOpen = true;
  isFrozen = false;
  tookMs = 0.2;
  appliedLsn = lsn(1000);
  /** It has no history before this LSN. */
  since = 0;
  failure: string | null = null;
  reads = 0;
  statuses = 0;

  /** `held` null: it knows no placement, and holds every page. */
  constructor(
    readonly nodeId: string,
    public held: Set<number> | null,
    private readonly clock: { ms: number },
  ) {}

  get client(): StorageClient {
    return this as unknown as StorageClient;
  }

  async status(): Promise<Pick<NodeStatus, 'appliedLsn' | 'holdings'>> {
    this.statuses++;
    await this.answers();
    const { held, appliedLsn } = this;
    if (!held) return { appliedLsn };
    return { appliedLsn, holdings: { striping: STRIPING, held: maskOf(held), filling: '', dropping: '' } };
  }

  /** A page is one byte: its block number. */
  async getPages({ relNumber, fork, blkno, count, lsn: at }: PageRun): Promise<Buffer> {
    this.reads++;
    await this.answers();
    this.clock.ms += this.tookMs;
    const stripes = fork === 0 ? [...stripesOf(STRIPING, relNumber, blkno, count)] : [];
    const lacks = stripes.some(({ group }) => this.held?.has(group) === false);
    const code = lacks ? 'PAGE_NOT_HERE' : at < this.since ? 'PAGE_GONE_BY_GC' : this.failure;
    if (code) throw new DbError(code as ErrorCode, `node ${this.nodeId} says ${code}`, { reaction: 'retry' });
    return Buffer.from(Array.from({ length: count }, (_, i) => blkno + i));
  }

  answers(): Promise<void> {
    return this.isFrozen ? new Promise(() => undefined) : Promise.resolve();
  }
}

/** Nodes 1 to 3 vote and hold the even groups; 4 to 6 hold the odd ones. Time passes only while a node answers. */
export class SpreadNodes {
  readonly clock = { ms: 0 };
  readonly nodes = [1, 2, 3, 4, 5, 6].map(
    (n) =>
      new SpreadNode(`${n}`, new Set(GROUPS.filter((group) => group % 2 === (n > 3 ? 1 : 0))), this.clock),
  );
  readonly holders = new Holders(() => this.clock.ms);
  readonly router: ReadRouter;
  configuration = this.withVoters('1', '2', '3');

  constructor(options: ReadRouterOptions = {}, seed = 7) {
    const random = (): number => (seed = (seed * 48271) % 2147483647) / 2147483647;
    const { holders } = this;
    this.router = new ReadRouter({ holders, random, now: () => this.clock.ms, copies: () => 3, ...options });
    holders.setMembers(this.nodes.map(({ nodeId }) => nodeId));
    for (const [i, { client }] of this.nodes.entries()) this.router.add(client, i < 3);
  }

  /** With the holdings of all nodes known. */
  static async known(options: ReadRouterOptions = {}, seed = 7): Promise<SpreadNodes> {
    const cluster = new SpreadNodes(options, seed);
    await cluster.holders.refresh();
    cluster.clock.ms += 1000;
    return cluster;
  }

  withVoters(...voters: string[]): Configuration {
    const members = this.nodes.map(({ nodeId: id }) => ({ id, voter: voters.includes(id) }));
    return { generation: 1, members, writeQuorum: 2, readQuorum: 2 } as unknown as Configuration;
  }

  node(n: number | string): SpreadNode {
    return this.nodes[Number(n) - 1]!;
  }

  connected(): StorageClient[] {
    return this.nodes.filter(({ isOpen }) => isOpen).map(({ client }) => client);
  }

  kill(...numbers: (number | string)[]): void {
    for (const n of numbers) {
      this.node(n).isOpen = false;
      this.router.remove(this.node(n).client);
    }
  }

  read(blkno: number, count = 1, at = 500): Promise<Buffer> {
    return this.router.getPages('a table', { ...RELATION, blkno, count, lsn: lsn(at) });
  }

  /** Reads a page of a group, and returns the nodes that were asked. */
  async askedFor(group: number, at = 500): Promise<string> {
    const before = this.nodes.map(({ reads }) => reads);
    await this.read(blockOf(group), 1, at);
    return this.nodes.flatMap(({ nodeId, reads }, i) => (reads > before[i]! ? [nodeId] : [])).join();
  }

  /** askedFor() of each group in turn. */
  async askedForAll(at = 500): Promise<string[]> {
    const asked: string[] = [];
    for (const group of GROUPS) asked.push(await this.askedFor(group, at));
    return asked;
  }
}
