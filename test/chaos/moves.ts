/** Keeps the groups of a spread cluster moving during a round, so that its faults hit fills and drops. */
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../helpers/cluster.js';
import type { ChaosCluster } from './cluster.js';
import type { Random } from './random.js';

/** The length of each phase. Some are too short for a fill, which is then abandoned. */
const PHASE_MS = { min: 3000, max: 12_000 };

/** Drains a node, takes it back, and begins again with another. */
export class Moves {
  private readonly stopping = new AbortController();
  private running: Promise<void> = Promise.resolve();

  constructor(
    private readonly cluster: ChaosCluster,
    private readonly random: Random,
    private readonly tell: (what: string) => void,
  ) {}

  /** Resolves when a node is copying pages. */
  async start(): Promise<void> {
    this.running = this.run();
    this.running.catch(() => undefined); // stop() reports it
    await eventually('a node copies groups', async () => {
      const { placement } = await this.cluster.base.status();
      return (placement?.bytesLeft ?? 0) > 0;
    });
  }

  /** Leaves the placement as it is: a round that has failed may have no quorum to change it. */
  async stop(): Promise<void> {
    this.stopping.abort();
    await this.running;
  }

  /** Stops, and takes the draining node back. */
  async end(): Promise<void> {
    await this.stop();
    await eventually('no node is draining', () => this.drain([]));
  }

  private async run(): Promise<void> {
    const { cluster, random } = this;
    const { signal } = this.stopping;
    for (let phase = 0; !signal.aborted; phase++) {
      await this.drain(phase % 2 === 0 ? random.shuffle(cluster.nodeIds).slice(0, 1) : []);
      await sleep(random.between(PHASE_MS.min, PHASE_MS.max), undefined, { signal }).catch(() => undefined);
    }
  }

  /** False if a fault keeps the voters from agreeing on it. */
  private async drain(draining: string[]): Promise<boolean> {
    const what = draining.length > 0 ? `node ${draining.join(', ')} is draining` : 'no node is draining';
    const isDone = await this.cluster.tryChange({ draining });
    this.tell(isDone ? what : `not agreed: ${what}`);
    return isDone;
  }
}
