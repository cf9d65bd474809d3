/**
 * Ties a compute's idle mode to that of its storage nodes. Everything that a compute polls for starts with a
 * request to a node or a change on one. So the compute can be in idle mode while all nodes are, and each node
 * reports when it becomes active.
 */
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import type { StorageClient } from '../../net/storage-client.js';
import type { StorageLinks } from './links.js';

/** The interval between two requests to an active node. */
const ASK_MS = 1000;

export class ActivityWatch {
  private readonly closing = new AbortController();

  constructor(
    private readonly links: Pick<StorageLinks, 'pace' | 'connected' | 'on' | 'off'>,
    private readonly log: Logger,
  ) {
    links.pace.allowIdleMode();
    links.on('up', this.onUp);
    for (const client of links.connected()) this.onUp(client);
  }

  close(): void {
    this.closing.abort();
    this.links.off('up', this.onUp);
  }

  private readonly onUp = (client: StorageClient): void => void this.watch(client);

  private async watch(client: StorageClient): Promise<void> {
    const { pace } = this.links;
    pace.markActive();
    while ((await pace.pause(ASK_MS, ASK_MS, this.closing.signal)) && client.isOpen) {
      try {
        await client.awaitActivity();
      } catch (err) {
        this.log.debug({ node: client.nodeId, err: errorMessage(err) }, 'a node did not report its activity');
      }
      pace.markActive(2 * ASK_MS);
    }
  }
}
