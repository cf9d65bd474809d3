/** Polling of storage nodes by a compute: for the volume's configuration, and for a change of main. */
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import type { Cancel } from '../../base/time/clock.js';
import { MainTracker } from '../../net/main-tracker.js';
import type { MainBranchStatus } from '../../net/node-status.js';
import type { StorageClient } from '../../net/storage-client.js';
import type { StorageLinks } from './links.js';
import { askVoters, connectedVoters, type VoterLinks } from './voters.js';

const CONFIGURATION_EVERY_MS = 2000;
const ANSWER_MS = 2000;
/** The polling interval in idle mode. Neither change can happen on a node that is idle. */
const IDLE_MS = 60_000;

/**
 * Keeps a compute that does not write linked to the volume's members. It asks each node that has just
 * connected, and one connected node at intervals, for its configuration. A writer gets changes sooner, with
 * its acknowledgements.
 */
export class ConfigurationWatch {
  private readonly stopAsking: Cancel;
  private turn = 0;

  constructor(
    private readonly links: StorageLinks,
    private readonly log: Logger,
  ) {
    links.on('up', this.onUp);
    this.stopAsking = links.pace.every(CONFIGURATION_EVERY_MS, IDLE_MS, () => {
      const connected = links.connected();
      const client = connected[this.turn++ % connected.length];
      if (client) void this.ask(client);
    });
  }

  close(): void {
    this.stopAsking();
    this.links.off('up', this.onUp);
  }

  /** Asks all connected voters now. */
  async poll(): Promise<void> {
    await askVoters(this.links, (client) => this.ask(client));
  }

  private readonly onUp = (client: StorageClient): void => void this.ask(client);

  private async ask(client: StorageClient): Promise<void> {
    try {
      const { configuration } = await client.configuration(ANSWER_MS);
      if (configuration) this.links.connectTo(configuration);
    } catch (err) {
      this.log.debug(
        { node: client.nodeId, err: errorMessage(err) },
        'a node did not report the configuration',
      );
    }
  }
}

const MAIN_EVERY_MS = 1000;

export interface MainWatchParts {
  readonly links: VoterLinks & Pick<StorageLinks, 'pace' | 'on' | 'off'>;
  /** The volume that the compute serves. */
  readonly volumeId: string;
  readonly log: Logger;
  readQuorum(): number;
  /** Called by each check that finds another main, until close(). */
  onOther(main: MainBranchStatus): void;
}

/**
 * Detects that a restore, perhaps on another host, has made another volume main. A compute in a cluster's
 * directory serves that volume from then on.
 */
export class MainWatch {
  private readonly stopAsking: Cancel;
  private turn = 0;
  private closed = false;

  constructor(private readonly parts: MainWatchParts) {
    const { links } = parts;
    this.stopAsking = links.pace.every(MAIN_EVERY_MS, IDLE_MS, () => {
      const connected = connectedVoters(links);
      const client = connected[this.turn++ % connected.length];
      if (client) this.askOne(client);
    });
    links.on('up', this.askOne);
  }

  close(): void {
    this.closed = true;
    this.stopAsking();
    this.parts.links.off('up', this.askOne);
  }

  /** Asks all voters. */
  async poll(): Promise<void> {
    const { links, volumeId, readQuorum, onOther } = this.parts;
    const tracker = new MainTracker(volumeId, 'agreed');
    await askVoters(links, (client) => this.ask(client, tracker), readQuorum());
    const main = tracker.successor(readQuorum());
    if (main && !this.closed) onOther(main);
  }

  /** Asks one node, and the others only when it names another volume. */
  private readonly askOne = (client: StorageClient): void => {
    const tracker = new MainTracker(this.parts.volumeId, 'agreed');
    void this.ask(client, tracker).then(() => (tracker.successor(1) ? this.poll() : undefined));
  };

  private async ask(client: StorageClient, tracker: MainTracker): Promise<void> {
    try {
      tracker.report(client.nodeId, (await client.status(ANSWER_MS)).mainBranch);
    } catch (err) {
      const { log } = this.parts;
      log.debug({ node: client.nodeId, err: errorMessage(err) }, 'a node did not report the main branch');
    }
  }
}
