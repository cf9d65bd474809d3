/** The check that all storage nodes of a volume support a feature, before a compute uses it. */
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../engine/errors.js';
import {
  FEATURES,
  HEAP_MAPS_FEATURE,
  lacking,
  PLACEMENT_FEATURE,
  type Feature,
  type HeardMember,
} from '../../net/features.js';
import type { StorageClient } from '../../net/storage-client.js';
import { enoughAnswers } from '../../net/time/waiting.js';
import type { StorageLinks } from './links.js';
import { isVoter, type VoterLinks } from './voters.js';

/** A cluster is spread only once all members have these features, and older releases cannot join it. */
const BEFORE_PLACEMENT = FEATURES.slice(0, FEATURES.indexOf(PLACEMENT_FEATURE) + 1);
const ASK_MS = 5000;
/** How long a start waits for the last node. One that does not answer counts as unavailable. */
const GRACE_MS = 500;

/**
 * The features of the volume's storage nodes (net/features.ts), as they have reported them to this compute.
 */
export class MemberFeatures {
  /**
   * The last answer of each node. A node can become an older release only by a new connection, and then it is
   * asked again.
   */
  private readonly heard = new Map<string, { from: StorageClient; status: HeardMember['status'] }>();
  /** The nodes that were part of an instant restore when they last answered. */
  private readonly restoring = new Set<string>();

  constructor(
    private readonly links: VoterLinks &
      Pick<StorageLinks, 'endpoints'> &
      Partial<Pick<StorageLinks, 'holders'>>,
    private readonly log: Logger,
  ) {}

  /**
   * Returns the members that lack `feature` or have never reported it to this compute. If there are none, it
   * may be used. An unavailable node is judged by its last answer. Each connection is asked once.
   */
  async lacking(feature: Feature): Promise<string[]> {
    if (this.links.holders?.isSpread && BEFORE_PLACEMENT.includes(feature)) return this.refusing(feature);
    await Promise.all(this.links.connected().map((node) => this.ask(node)));
    return this.unable(feature);
  }

  /** Returns the members that have answered and lack `feature`. Unavailable nodes are not included. */
  async refusing(feature: Feature): Promise<string[]> {
    const { links } = this;
    const asked = links.connected().flatMap((node) => {
      const answer = this.ask(node);
      return links.holders?.isSpread && !isVoter(links, node.nodeId) ? [] : [answer];
    });
    await enoughAnswers(asked, Math.floor(asked.length / 2) + 1, GRACE_MS);
    return this.unable(feature).filter((id) => this.heard.has(id));
  }

  private unable(feature: Feature): string[] {
    return lacking(
      feature,
      this.links.endpoints.map(({ id }) => ({ id, status: this.heard.get(id)?.status ?? null })),
    );
  }

  /** Whether this node supports `feature`; false while it does not answer. */
  async has(node: StorageClient, feature: Feature): Promise<boolean> {
    await this.ask(node);
    return (
      lacking(feature, [{ id: node.nodeId, status: this.heard.get(node.nodeId)?.status ?? null }]).length ===
      0
    );
  }

  /**
   * Whether a member still gets pages from backups. It does not wait for a silent minority, and judges a node that is
   * away by its last answer.
   */
  async areRestoring(): Promise<boolean> {
    const { links, restoring } = this;
    const asked = links.connected().map((node) => this.ask(node, restoring.has(node.nodeId)));
    await enoughAnswers(asked, Math.floor(asked.length / 2) + 1, 0);
    return links.endpoints.some(({ id }) => restoring.has(id));
  }

  private async ask(node: StorageClient, again = false): Promise<void> {
    if (!again && this.heard.get(node.nodeId)?.from === node) return;
    try {
      const { features, restoring } = await node.status(ASK_MS);
      if (restoring) this.restoring.add(node.nodeId);
      else this.restoring.delete(node.nodeId);
      this.heard.set(node.nodeId, { from: node, status: { features } });
    } catch (err) {
      this.heard.delete(node.nodeId); // it may run another release by now
      this.log.debug(
        { node: node.nodeId, err: errorMessage(err) },
        'a storage node did not report its features',
      );
    }
  }
}

/**
 * Features that PostgreSQL 18's WAL needs from a certain minor release on. Storage nodes without them would
 * stop at its records. 18.4 does not need this one and 18.7 does; releases in between count as the newer. A node that serves
 * another major version has all of these.
 */
const WAL_FEATURES: readonly { readonly since: number; readonly feature: Feature }[] = [
  { since: 5, feature: HEAP_MAPS_FEATURE },
];

/**
 * Refuses to start a PostgreSQL `version` whose WAL a storage node cannot replay. Throws
 * COMPUTE_STORAGE_TOO_OLD. Does not wait for an unavailable node, which may have been upgraded since.
 */
export async function refuseOldStorage(
  version: string,
  members: Pick<MemberFeatures, 'refusing'>,
): Promise<void> {
  const [major, minor = 0] = version.split('.').map(Number);
  for (const { since, feature } of WAL_FEATURES) {
    if (major !== 18 || minor < since) continue;
    const old = await members.refusing(feature);
    if (old.length === 0) continue;
    throw new DbError(
      'COMPUTE_STORAGE_TOO_OLD',
      `PostgreSQL ${version} writes WAL that storage ${old.length > 1 ? 'nodes' : 'node'} ${old.join(', ')} cannot replay`,
      {
        reaction: 'usage',
        hint: 'Update the storage nodes first: restart each from the new release, one after the other. Then start this compute again.',
        details: { feature, nodes: old },
      },
    );
  }
}
