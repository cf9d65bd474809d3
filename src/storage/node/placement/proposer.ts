/**
 * A storage node as a proposer in the home volume's register (engine/register), for the placement in the members'
 * document. Unlike a command (cluster/connections/document.ts), it makes one attempt at a time, and need not learn what became
 * of one that failed: the balancer plans again from whatever was chosen. It never decides without a quorum, so it does
 * not count among the document's `hosts`.
 */
import { randomUUID } from 'node:crypto';
import { DbError } from '../../../base/errors.js';
import type { Placement } from '../../../engine/placement/placement.js';
import { quorumOf, type Configuration } from '../../../engine/quorum/index.js';
import {
  asOf,
  DocumentChange,
  newestPlacement,
  parseDocument,
  Round,
  type Apply,
  type MembersDocument,
  type RegisterState,
} from '../../../engine/register/index.js';
import type { StorageClient } from '../../../net/storage-client.js';
import type { ConnectedPeer } from '../../volume/members/peers.js';
import type { Volume } from '../../volume/volume.js';
import type { KnownPlacement } from './known-placement.js';

const ASK_MS = 2000;

/** A placement that was planned from its predecessor. */
export interface Planned {
  readonly from: Placement;
  readonly next: Placement;
}

/**
 * The change that stores the planned placement unless another has come first. With null it only reads, but writes a
 * first document if there is none: nothing else would replace a value that this node accepted and that was not chosen.
 */
export function placementChange(configuration: Configuration, planned: Planned | null): Apply {
  return (now) => {
    if (!planned) return now ? null : asOf(configuration, null);
    const isNext = newestPlacement(now, planned.from)?.version === planned.from.version;
    return isNext ? { ...asOf(configuration, now), placement: planned.next } : null;
  };
}

/**
 * Whether a node has accepted a placement, or members of a spread cluster, that nobody has announced to it. If that lasts,
 * the proposer has died, and only a read of the document can tell whether the value was chosen. A chosen one was accepted
 * by a quorum, so some node notices.
 */
export function isUnannounced(
  accepted: MembersDocument | null,
  known: Placement | null,
  { generation }: Configuration,
): boolean {
  if (!accepted) return false;
  const hasNewMembers = known !== null && accepted.configuration.generation > generation;
  return hasNewMembers || (accepted.placement?.version ?? 0) > (known?.version ?? 0);
}

/** The peers that are worth asking. */
export function unsuspectedPeers({ peers }: Pick<Volume, 'peers'>): ConnectedPeer[] {
  return peers.connected.filter(({ isSuspected }) => !isSuspected);
}

export class Proposer {
  /** The highest ballot's number that a node has reported. */
  private highest = 0;
  private parsed: { readonly text: string; readonly document: MembersDocument } | null = null;

  constructor(
    private readonly home: Volume,
    private readonly known: KnownPlacement,
  ) {}

  /** The document that this node accepted last, which may not have been chosen. Throws DOCUMENT_UNREADABLE. */
  get accepted(): MembersDocument | null {
    const { text } = this.home.document;
    if (text === null) return null;
    if (text !== this.parsed?.text) this.parsed = { text, document: parseDocument(text) };
    return this.parsed.document;
  }

  /**
   * Applies placementChange(), then adopts and announces the placement that the document has. `configuration`: the
   * members for which it was planned. Returns whether the planned one was chosen. Throws DOCUMENT_*.
   */
  async propose(configuration: Configuration, planned: Planned | null): Promise<boolean> {
    const { document, logService, membership } = this.home;
    const quorum = quorumOf(configuration);
    const name = randomUUID();
    const number = Math.max(this.highest, document.read().promised?.number ?? 0) + 1;
    const round = new Round({ number, by: name }, quorum);
    const prepare = round.prepare();
    await this.gather(
      round,
      () => document.prepare(prepare),
      (client) => client.prepareDocument(prepare, ASK_MS),
      (id, state) => (round.onPrepared(id, state), round.isPrepared),
    );
    const change = new DocumentChange(name, placementChange(configuration, planned));
    const { value, next, then } = change.proposal(round.read, quorum);
    if (!value) return false;
    const accept = round.accept(value, next);
    await this.gather(
      round,
      () => document.accept(accept),
      (client) => client.acceptDocument(accept, ASK_MS),
      (id, state) => (round.onAccepted(id, state), round.isAccepted),
    );
    const chosen = parseDocument(value.text);
    // A command has changed the members, and may have died before it told the nodes. No round works until they know.
    if (then === 'behind') logService.configure(chosen.configuration, membership.status.settled);
    if (chosen.placement) await this.announce(this.known.adopt(chosen.placement));
    return value.changes.includes(name);
  }

  /** Asks this node and its peers, until `count` returns true. Throws DOCUMENT_BUSY, DOCUMENT_TOO_FEW. */
  private async gather(
    round: Round,
    askSelf: () => RegisterState,
    ask: (client: StorageClient) => Promise<RegisterState>,
    count: (id: string, state: RegisterState) => boolean,
  ): Promise<void> {
    const { home } = this;
    if (count(home.config.nodeId, askSelf())) return;
    const isEnough = await new Promise<boolean>((resolve) => {
      const asked = unsuspectedPeers(home).map(async ({ id, client }) => {
        if (count(id, await ask(client))) resolve(true);
      });
      void Promise.allSettled(asked).then(() => resolve(false));
    });
    this.highest = Math.max(this.highest, round.highest);
    if (isEnough) return;
    throw round.highest > round.ballot.number
      ? new DbError('DOCUMENT_BUSY', 'others are changing the members or the placement at this moment')
      : new DbError('DOCUMENT_TOO_FEW', 'too few of the storage nodes with a vote take part');
  }

  /** A peer that misses this learns it by gossip. */
  private async announce(placement: Placement): Promise<void> {
    await Promise.allSettled(
      unsuspectedPeers(this.home).map(({ client }) => client.announcePlacement(placement, ASK_MS)),
    );
  }
}
