/**
 * Reads and changes the members' document, which the storage nodes keep. Commands on several hosts may do so
 * concurrently; engine/register has the protocol.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../base/errors.js';
import { quorumOf, type QuorumConfig } from '../../engine/quorum/index.js';
import {
  DocumentChange,
  Round,
  parseDocument,
  type Apply,
  type MembersDocument,
  type RegisterState,
} from '../../engine/register/index.js';
import type { NodeStatus } from '../../net/node-status.js';
import type { StorageClient } from '../../net/storage-client.js';
import { Cluster } from '../records/cluster.js';
import type { ClusterLayout } from '../directory/layout.js';
import { whileNaming } from '../directory/lock.js';
import type { VolumeRecord } from '../records/volume-record.js';
import { wayOutWithoutQuorum } from './lost-nodes.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeAnswer, type NodeClients } from './node-clients.js';
import { adoptDocument, homeOf, sameMembers } from '../records/members-document.js';

const ATTEMPTS = 10;
/** The longest pause after the first attempt. The limit grows by this much with each further attempt. */
const PAUSE_MS = 100;

export interface DocumentAccess {
  readonly layout: ClusterLayout;
  /** This host's record of the volume whose document is meant; `nodes` connect to the same volume. */
  readonly record: VolumeRecord;
  readonly nodes: NodeClients;
  /** The user has confirmed that no other host is changing members; see Attempt.mayDecideAlone(). */
  readonly isAlone?: boolean;
}

/**
 * The document on the storage nodes, which has been copied to cluster.db by the time it is returned.
 * `document` is null until the first one is written. `isOnNodes` is false if cluster.db alone decides: half
 * of the nodes are gone, and no other host has ever changed it.
 */
export interface Kept {
  readonly isOnNodes: boolean;
  readonly document: MembersDocument | null;
}

const NOT_KEPT: Kept = { isOnNodes: false, document: null };

/** Throws DOCUMENT_TOO_FEW, DOCUMENT_BUSY, DOCUMENT_UNREADABLE. */
export function readDocument(access: DocumentAccess): Promise<Kept> {
  return run(access, null);
}

/**
 * Replaces the document by the result of `apply`. Throws as readDocument, DOCUMENT_UNSURE, and what `apply`
 * throws.
 */
export function changeDocument(access: DocumentAccess, apply: Apply): Promise<Kept> {
  return run(access, apply);
}

/** As changeDocument(), for fields that are not about the members. `amend` returns those that change; null: none. */
export function amendDocument(
  access: DocumentAccess,
  amend: (now: MembersDocument | null) => object | null,
): Promise<Kept> {
  return run(access, (now) => {
    const fields = amend(now);
    return fields && { ...sameMembers(access.layout, access.record, now), ...fields };
  });
}

/** Runs `work` with the document of the cluster in `home`, which all its hosts share. Does nothing without a network. */
export async function withDocument(
  home: string,
  work: (access: DocumentAccess) => Promise<void>,
): Promise<void> {
  await Cluster.use(home, async ({ layout, manifest: { cluster } }) => {
    if (!cluster.transport.network) return;
    const record = cluster.firstVolume;
    await withNodes(home, { clientId: 'branches', volumeId: record.volumeId }, (nodes) =>
      work({ layout, record, nodes }),
    );
  });
}

/** As withDocument(), while no other process of this host copies names from or to the document. Throws CLUSTER_BUSY. */
export function withDocumentAlone(
  home: string,
  work: (access: DocumentAccess) => Promise<void>,
): Promise<void> {
  return withDocument(home, (access) => whileNaming(access.layout, () => work(access)));
}

/** Returns a list that commands keep in the document, whose entries all have the text `key`. Throws DOCUMENT_UNREADABLE. */
export function listIn<Entry>(
  document: MembersDocument | null,
  field: 'branches' | 'hostList' | 'apiKeys',
  key: keyof Entry,
): readonly Entry[] {
  const list = (document as Partial<Record<typeof field, unknown>> | null)?.[field] ?? [];
  if (Array.isArray(list) && list.every((entry: Partial<Entry> | null) => typeof entry?.[key] === 'string'))
    return list as Entry[];
  throw new DbError(
    'DOCUMENT_UNREADABLE',
    `the storage nodes keep a list "${field}" that this release cannot read`,
    {
      reaction: 'usage',
      hint: 'Use the release that wrote it, or a newer one.',
    },
  );
}

async function run(access: DocumentAccess, apply: Apply | null): Promise<Kept> {
  const change = new DocumentChange(randomUUID(), apply ?? (() => null));
  let highest = 0;
  for (let attempts = 1; ; attempts++) {
    const attempt = new Attempt(access, change, highest, apply === null);
    const kept = await attempt.run();
    if (kept) return kept;
    if (attempts === ATTEMPTS) throw attempt.failure();
    highest = attempt.highest;
    await sleep(Math.random() * PAUSE_MS * attempts);
  }
}

/** One attempt, among the members that cluster.db names. */
class Attempt {
  /** Why each voter's last request failed, by the voter's name. */
  private readonly problems = new Map<string, string>();
  private readonly quorum: QuorumConfig;
  /** Quorums of the configuration that the change begins. */
  private next: QuorumConfig | null = null;

  constructor(
    private readonly access: DocumentAccess,
    private readonly change: DocumentChange,
    public highest: number,
    private readonly isRead: boolean,
  ) {
    this.quorum = quorumOf(access.record.configuration);
  }

  /** Returns null if the attempt must be repeated. */
  async run(): Promise<Kept | null> {
    const { access, quorum, change } = this;
    const { layout, record } = access;
    const statuses = await this.statuses();
    if (statuses.some(({ placementVersion }) => placementVersion)) record.markSpread();
    const newest = statuses
      .map(({ membership }) => membership.configuration)
      .reduce((a, b) => ((b?.generation ?? 0) > (a?.generation ?? 0) ? b : a), null);
    const able = statuses.map(({ id }) => id);
    if (newest && newest.generation > quorum.generation) {
      adoptDocument(layout, record, {
        configuration: newest,
        retired: [],
        replacing: record.membership.replacing ?? {},
        homes: {},
      });
      return null;
    }
    const stored = await this.ask(able, (client) => client.document(ASK_TIMEOUT_MS));
    const voting = quorum.voters.filter((id) => stored.get(id)?.votes);
    if (voting.length < quorum.electQuorum) {
      if (!this.isRead && this.mayDecideAlone(voting.map((id) => stored.get(id)!))) return NOT_KEPT;
      // A node that lost its state may be about to get it back from the others.
      const isWaiting = quorum.voters.some((id) => stored.get(id)?.votes === false);
      if (this.isRead || !isWaiting) throw this.failure();
      return null;
    }
    if (this.isRead && this.isUnused(stored)) return { isOnNodes: true, document: null };
    for (const { promised } of stored.values()) this.highest = Math.max(this.highest, promised?.number ?? 0);
    const round = new Round({ number: this.highest + 1, by: randomUUID() }, quorum);
    const prepare = round.prepare();
    const prepared = await this.ask(able, (client) => client.prepareDocument(prepare, ASK_TIMEOUT_MS));
    for (const [id, state] of prepared) round.onPrepared(id, state);
    this.highest = round.highest;
    if (!round.isPrepared) return null;

    const { value, next, then } = change.proposal(round.read, quorum);
    if (!value) return { isOnNodes: true, document: null };
    this.next = next;
    const accept = round.accept(value, next);
    const accepted = await this.ask(able, (client) => client.acceptDocument(accept, ASK_TIMEOUT_MS));
    for (const [id, state] of accepted) round.onAccepted(id, state);
    this.highest = round.highest;
    if (!round.isAccepted) return null;
    const document = parseDocument(value.text);
    if (document.placement) record.markSpread();
    // The command stores its own change in the record, because only it knows the details.
    if (then === 'behind' || this.isRead) adoptDocument(layout, record, document);
    return then === 'behind' ? null : { isOnNodes: true, document };
  }

  /**
   * Tells whether this host may change members without the document. Half of the nodes can neither elect a
   * writer nor change the document, yet removing the lost half is the only way to recover. Any value that a
   * quorum has accepted is known to a node of the remaining half, so a single host can safely decide with its
   * cluster.db. With several hosts, two could each do so with a different half. An interrupted change that
   * reached only this half is abandoned (asOf).
   */
  private mayDecideAlone(half: readonly RegisterState[]): boolean {
    const { access, quorum } = this;
    if (2 * half.length < quorum.voters.length) return false;
    const documents = half.flatMap(({ accepted }) => (accepted ? [parseDocument(accepted.value.text)] : []));
    const home = homeOf(access.layout);
    return access.isAlone === true || documents.every(({ hosts }) => hosts.every((host) => host === home));
  }

  /** Builds the error: either too few nodes took part, or other hosts won every attempt. */
  failure(): DbError {
    const missingOf = ({ voters }: QuorumConfig): string[] => voters.filter((id) => this.problems.has(id));
    const lacks = [this.quorum, ...(this.next ? [this.next] : [])].find(
      (quorum) => quorum.voters.length - missingOf(quorum).length < quorum.electQuorum,
    );
    if (!lacks)
      return new DbError(
        'DOCUMENT_BUSY',
        'other hosts are changing the members of the cluster at this moment',
        {
          reaction: 'usage',
          hint: 'Run the command again when they are done.',
        },
      );
    const { voters, electQuorum } = lacks;
    const missing = missingOf(lacks);
    const why = missing.map((id) => `${id} (${this.problems.get(id)})`).join(', ');
    return new DbError(
      'DOCUMENT_TOO_FEW',
      `${electQuorum} of the ${voters.length} storage nodes with a vote must take part in a change of the members; these do not: ${why}`,
      {
        reaction: 'usage',
        hint:
          2 * missing.length === voters.length
            ? 'To take out one of them that is lost for good, add --force, on one host alone.'
            : `Check them with "aurora storage status". If their data is lost for good, not even --force helps; ${wayOutWithoutQuorum(this.access.layout.root)}`,
      },
    );
  }

  /** Sends all nodes the configuration that this attempt uses, and returns their statuses. */
  private async statuses(): Promise<NodeStatus[]> {
    const { configuration, membership } = this.access.record;
    const answers = await this.access.nodes.askAllSettled(async (client) => {
      await client.configure({ configuration, settled: membership.settled }, ASK_TIMEOUT_MS);
      return client.status(ASK_TIMEOUT_MS);
    });
    this.observe(answers);
    return answers.flatMap(({ value }) => value ?? []);
  }

  private async ask(
    able: readonly string[],
    question: (client: StorageClient) => Promise<RegisterState>,
  ): Promise<Map<string, RegisterState>> {
    const answers = await this.access.nodes.askAllSettled(question, ({ id }) => able.includes(id));
    this.observe(answers);
    const states = new Map(answers.flatMap(({ id, value }) => (value ? [[id, value] as const] : [])));
    for (const [id, { votes }] of states)
      if (!votes) this.problems.set(id, 'has lost its state, and has not recovered it from the others yet');
    return states;
  }

  private observe(answers: readonly NodeAnswer<unknown>[]): void {
    for (const { id, problem } of answers) if (problem !== null) this.problems.set(id, problem);
  }

  /** Tells whether no host has ever written a document; nodes then need not promise anything. */
  private isUnused(stored: ReadonlyMap<string, RegisterState>): boolean {
    const { voters, electQuorum, generation } = this.quorum;
    const isBlank = (state: RegisterState | undefined): boolean =>
      state?.votes === true && state.generation === generation && state.promised === null;
    return voters.filter((id) => isBlank(stored.get(id))).length >= electQuorum;
  }
}
