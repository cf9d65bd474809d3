/**
 * Changes the members of one running volume, a step at a time (engine/quorum/membership.ts).
 *
 * Each step starts from a settled configuration. The next one is first written to the document that the
 * storage nodes keep (cluster/connections/document.ts), so that no two hosts use the same generation, and then to the
 * volume's record. All nodes receive it, and a writer settles it.
 *
 * All progress is stored in the record and on the nodes, so a command that dies continues where it left off
 * when it is run again. ^C stops it between two steps.
 */
import { readdirSync, rmdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError, isDbError } from '../../base/errors.js';
import {
  defaultQuorum,
  quorumOf,
  votersOf,
  type Configuration,
  type Member,
} from '../../engine/quorum/index.js';
import type { MembersDocument } from '../../engine/register/index.js';
import { problemText, rebuildText } from '../../net/node-problems.js';
import type { NodeStatus } from '../../net/node-status.js';
import type { StorageClient } from '../../net/storage-client.js';
import type { Cluster } from '../records/cluster.js';
import type { ClusterLayout } from '../directory/layout.js';
import type { Manifest, StorageNodeInfo } from '../records/manifest.js';
import { adoptDocument, nextDocument } from '../records/members-document.js';
import type { VolumeRecord } from '../records/volume-record.js';
import { ASK_TIMEOUT_MS, refuseOtherProtocol, NodeClients } from '../connections/node-clients.js';
import { changeDocument, readDocument, type DocumentAccess, type Kept } from '../connections/document.js';
import type { Waiter } from './waiter.js';
import { zoneTolerance } from './zones.js';

/** A node that is at most this far behind can catch up from the writer's stream. */
const LAG_BYTES = 8 * 1024 * 1024;
const STALL_ATTEMPTS = 4;

export interface ChangeResult {
  id: string;
  generation: number;
  /** The number of voters, each of which has a copy of the WAL. */
  copies: number;
  writeQuorum: number;
  readQuorum: number;
  /** Whether the node is a page node now. Absent unless the cluster is spread. */
  isPageNode?: boolean;
}

/** What a step does besides changing the configuration. */
export interface StepExtras {
  /** A new member, which takes the place of `replaces`. */
  readonly node?: StorageNodeInfo;
  readonly replaces?: string;
  /** Changes more of the document, in the same compare-and-swap. */
  readonly amend?: (next: MembersDocument) => MembersDocument;
  /** Default: they follow from the number of voters. */
  readonly quorums?: Pick<Configuration, 'writeQuorum' | 'readQuorum'>;
  readonly before?: () => void;
  /** Runs before the wait for a writer. */
  readonly after?: () => Promise<void>;
}

export type StepWaiter = Pick<Waiter, 'say' | 'wait' | 'check' | 'remainingMs'> &
  Partial<Pick<Waiter, 'wayOn'>>;

export class Steps implements DocumentAccess {
  readonly layout: ClusterLayout;
  readonly manifest: Manifest;
  /** In a cluster's directory, this is the record of its storage nodes, whichever volume is main. */
  readonly record: VolumeRecord;
  /** Open connections: a rebuild may take hours, and is polled several times a second. */
  readonly nodes: NodeClients;

  /** The caller holds the lock of changes. */
  constructor(
    { layout, manifest }: Cluster,
    readonly waiter: StepWaiter,
    readonly isForced: boolean,
  ) {
    this.layout = layout;
    this.manifest = manifest;
    this.record = manifest.stored;
    this.nodes = new NodeClients(layout.root, { clientId: 'storage', volumeId: this.record.volumeId });
  }

  close(): void {
    this.nodes.close();
  }

  get members(): readonly Member[] {
    return this.record.configuration.members;
  }

  member(id: string): Member | undefined {
    return this.members.find((member) => member.id === id);
  }

  noNode(id: string): DbError {
    const known = this.record.storageNodes.map((node) => node.id).join(', ');
    return new DbError('USAGE_NO_NODE', `there is no storage node ${id}`, { hint: `There are ${known}.` });
  }

  result(id: string): ChangeResult {
    const { configuration, isSpread } = this.record;
    const { generation, writeQuorum, readQuorum } = configuration;
    const result = { id, generation, copies: votersOf(configuration).length, writeQuorum, readQuorum };
    return isSpread ? { ...result, isPageNode: this.member(id)?.voter === false } : result;
  }

  /** Adopts the changes that commands on other hosts have made. */
  async catchUp(): Promise<Kept> {
    try {
      return await readDocument(this);
    } catch (err) {
      if (!isDbError(err, 'DOCUMENT_TOO_FEW')) throw err;
      return { isOnNodes: false, document: null }; // the next step reports this, if there is one
    }
  }

  /** Stores the next generation, sends it to all nodes, and waits until it is settled. */
  async step(members: readonly Member[], what: string, extras: StepExtras = {}): Promise<void> {
    const { waiter } = this;
    await this.settled();
    waiter.check();
    const { configuration, isSpread } = this.record;
    const voters = members.filter(({ voter }) => voter).length;
    const quorums = extras.quorums ?? this.sizes(voters);
    const next: Configuration = { generation: configuration.generation + 1, members, ...quorums };
    await this.assertSound(next);
    extras.before?.();
    await this.claim(next, extras);
    const { writeQuorum, readQuorum, generation } = next;
    const noun = isSpread ? 'voters' : 'copies';
    waiter.say(
      `${what}: generation ${generation}, ${voters} ${noun}, write quorum ${writeQuorum}, read quorum ${readQuorum}`,
    );
    const [before, now] = [zoneTolerance(configuration), zoneTolerance(next)];
    if (before?.keepsDataWithoutAZoneAndOne && !now?.keepsDataWithoutAZoneAndOne)
      waiter.say(`warning: with these ${noun}, a whole zone and one more node may not be lost at once`);
    if (before?.writesWithoutAZone && !now?.writesWithoutAZone)
      waiter.say(`warning: with these ${noun}, writes stop if a whole zone is lost`);
    await extras.after?.();
    await this.settled();
  }

  /** The step that gives a member its vote, or takes it away. */
  setVote(id: string, voter: boolean, extras?: StepExtras): Promise<void> {
    return this.step(
      this.members.map((member) => (member.id === id ? { ...member, voter } : member)),
      `storage node ${id} ${voter ? 'gets' : 'gives up'} its vote`,
      extras,
    );
  }

  /** Waits until a writer has settled the present generation, sending it to all nodes meanwhile. */
  async settled(): Promise<void> {
    const { generation } = this.record.configuration;
    while (this.record.membership.settled < generation) {
      const statuses = await this.sendConfiguration();
      const known = Math.max(0, ...[...statuses.values()].map((status) => status.membership.settled));
      if (known >= generation) this.record.setSettled(generation);
      else {
        const reasons = votersOf(this.record.configuration).flatMap((id) => {
          if (!statuses.has(id)) return `; node ${id} does not answer`;
          return statuses.get(id)!.state === 'disk-full' ? `; the disk of node ${id} is full` : [];
        });
        await this.waiter.wait(
          `waiting for the primary to commit in generation ${generation}${reasons.join('')}`,
        );
      }
    }
  }

  /** Waits until the node has its pages and all WAL, and may vote. */
  async rebuilt(id: string, ifSilent?: () => Promise<void>): Promise<void> {
    for (;;) {
      const statuses = await this.sendConfiguration();
      const status = statuses.get(id);
      if (status?.rebuild === null && isSound(id, statuses)) return;
      if (!status) {
        await ifSilent?.();
        await this.waiter.wait(`storage node ${id} does not answer`);
        continue;
      }
      const state =
        rebuildText(status) ??
        problemText(status) ??
        `has WAL up to the last ${commitOf(statuses) - status.scl} bytes`;
      await this.waiter.wait(`storage node ${id}: ${state}`);
    }
  }

  /** Sends the recorded configuration to every node that can be reached, and returns their statuses. */
  sendConfiguration(): Promise<Statuses> {
    const { configuration, membership } = this.record;
    return statusesOf(this.nodes, (client) =>
      client.configure({ configuration, settled: membership.settled }, ASK_TIMEOUT_MS),
    );
  }

  /** Claims the next generation for this command, in the document and in the record. */
  private async claim(next: Configuration, extras: StepExtras): Promise<void> {
    const { layout, record, nodes } = this;
    const { amend = (document) => document } = extras;
    let kept: Kept;
    try {
      kept = await changeDocument({ layout, record, nodes, isAlone: this.isForced }, (now) =>
        amend(nextDocument(layout, record, now, next, extras)),
      );
    } catch (err) {
      const dir = extras.node?.dir;
      if (dir && readdirSync(dir).length === 0) rmdirSync(dir);
      throw err;
    }
    if (record.membership.generation < next.generation) record.change(next, extras);
    // A further attempt has learned the generation from the nodes, but not which host a new node belongs to.
    else if (kept.document) adoptDocument(layout, record, kept.document);
  }

  /**
   * Chooses quorums as initdb does. If the volume was created with custom quorums, each copy that is added or
   * removed changes the write quorum by one instead.
   */
  private sizes(voters: number): { writeQuorum: number; readQuorum: number } {
    const { writeQuorum, readQuorum } = this.record.configuration;
    const copies = votersOf(this.record.configuration).length;
    const usual = defaultQuorum(copies);
    if (copies === voters) return { writeQuorum, readQuorum };
    if (usual.writeQuorum === writeQuorum && usual.readQuorum === readQuorum) return defaultQuorum(voters);
    const write = Math.min(voters, Math.max(Math.floor(voters / 2) + 1, writeQuorum + voters - copies));
    return {
      writeQuorum: write,
      readQuorum: Math.max(1, Math.min(voters, Math.max(readQuorum, voters - write + 1))),
    };
  }

  /** Checks that enough of the future voters are running, voting and up to date. Throws MEMBER_TOO_FEW. */
  private async assertSound(next: Configuration): Promise<void> {
    const { writeQuorum, electQuorum, voters } = quorumOf(next);
    const needed = Math.max(writeQuorum, electQuorum);
    const statuses = await statusesOf(this.nodes);
    const well = voters.filter((id) => isSound(id, statuses));
    if (well.length >= needed) return;
    const missing = voters.filter((id) => !well.includes(id));
    throw new DbError(
      'MEMBER_TOO_FEW',
      `${needed} of the ${voters.length} nodes that would hold the volume must be running, vote and keep up; ${well.length} are (not ${missing.join(', ')})`,
      { hint: 'Check them with: aurora storage status' },
    );
  }
}

/** The statuses of the nodes that answer, by name. */
export type Statuses = ReadonlyMap<string, NodeStatus>;

/** Throws CLUSTER_NOT_RUNNING. */
export async function statusesOf(
  nodes: NodeClients,
  before?: (client: StorageClient) => Promise<unknown>,
): Promise<Statuses> {
  for (let attempt = 1; ; attempt++) {
    const answers = await nodes.askAllSettled(async (client) => {
      await before?.(client);
      return client.status(ASK_TIMEOUT_MS);
    });
    refuseOtherProtocol(answers);
    const statuses = new Map(answers.flatMap(({ id, value }) => (value ? [[id, value] as const] : [])));
    if (statuses.size > 0) return statuses;
    // A stall of this host must not end a command that has run for hours. Stopped nodes refuse the connection.
    if (attempt === STALL_ATTEMPTS || !answers.some(({ cause }) => isDbError(cause, 'NET_TIMEOUT')))
      throw new DbError('CLUSTER_NOT_RUNNING', 'not one storage node of the cluster answers', {
        cause: answers.find(({ cause }) => cause !== undefined)?.cause,
        hint: 'Start the cluster first, with: aurora start',
      });
    await sleep(ASK_TIMEOUT_MS);
  }
}

/** Whether a node answers, is no learner, and keeps up with the WAL. */
function isSound(id: string, statuses: Statuses): boolean {
  const status = statuses.get(id);
  return status?.voter === true && status.scl >= commitOf(statuses) - LAG_BYTES;
}

function commitOf(statuses: Statuses): number {
  return Math.max(0, ...[...statuses.values()].map(({ commitLsn }) => commitLsn));
}
