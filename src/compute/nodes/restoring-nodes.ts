/** Finds out whether storage nodes still get pages from the backups of an instant restore. */
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import type { StorageClient } from '../../net/storage-client.js';
import { enoughAnswers } from '../../base/time/waiting.js';
import type { StorageLinks } from './links.js';

const ASK_MS = 5000;

export class RestoringNodes {
  /** The connections on which a node has answered that it has all its pages. They are not asked again. */
  private readonly complete = new WeakSet<StorageClient>();
  /** The nodes that were part of an instant restore when they last answered. */
  private readonly restoring = new Set<string>();

  constructor(
    private readonly links: Pick<StorageLinks, 'connected' | 'endpoints'>,
    private readonly log: Logger,
  ) {}

  /** It does not wait for a silent minority, and judges a node that is away by its last answer. */
  async exist(): Promise<boolean> {
    const { links, restoring } = this;
    const asked = links.connected().map((node) => this.ask(node));
    await enoughAnswers(asked, Math.floor(asked.length / 2) + 1, 0);
    return links.endpoints.some(({ id }) => restoring.has(id));
  }

  private async ask(node: StorageClient): Promise<void> {
    if (this.complete.has(node)) return;
    try {
      if ((await node.status(ASK_MS)).restoring) this.restoring.add(node.nodeId);
      else {
        this.restoring.delete(node.nodeId);
        this.complete.add(node);
      }
    } catch (err) {
      this.log.debug(
        { node: node.nodeId, err: errorMessage(err) },
        'a storage node did not report its status',
      );
    }
  }
}
