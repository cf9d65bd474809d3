/** What the parts of the mover (mover.ts) have in common. */
import { setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../../base/errors.js';
import type { GroupMask } from '../../../engine/placement/group-mask.js';
import type { HoldingsAnswer } from '../../../engine/placement/moves.js';
import type { Pace } from '../../../base/time/pace.js';
import type { Disk } from '../../volume/disk.js';
import type { ConnectedPeer } from '../../volume/members/peers.js';
import type { Volume } from '../../volume/volume.js';
import type { Inventory, InventoryParts } from './inventory.js';

export interface MoveParts extends InventoryParts {
  readonly home: Volume;
  readonly inventory: Inventory;
  readonly disk: Pick<Disk, 'short'>;
  readonly pace: Pace;
  /** Fires when the node stops. */
  readonly stop: AbortSignal;
  readonly logger: Logger;
}

/** What a move is waiting for, in words; null: it has made progress. */
export type Waiting = string | null;

/** Long enough for a peer to open a branch. */
export const ASK_MS = 10_000;

/** The other nodes of the cluster that are up and know a placement. */
export function livePeers({ home }: Pick<MoveParts, 'home'>): ConnectedPeer[] {
  return home.peers.connected.filter(({ status, isSuspected }) => !isSuspected && status.moves !== undefined);
}

/** Asks peers which of the groups they hold in a volume. Those that do not answer are left out. */
export async function askHoldings(
  { logger }: Pick<MoveParts, 'logger'>,
  peers: readonly ConnectedPeer[],
  volumeId: string,
  groups: GroupMask,
): Promise<Map<string, HoldingsAnswer>> {
  const answers = new Map<string, HoldingsAnswer>();
  const ask = async ({ id, client }: ConnectedPeer): Promise<void> => {
    try {
      answers.set(id, await client.holdings(volumeId, groups, ASK_MS));
    } catch (err) {
      logger.debug({ peer: id, volumeId }, `no holdings from node ${id}: ${errorMessage(err)}`);
    }
  };
  await Promise.all(peers.map(ask));
  return answers;
}

/** A branch may be closed or dropped during any wait, and its store must not be used then. Throws NODE_STOPPING. */
export function assertOpen({ stop }: Pick<MoveParts, 'stop'>, volume: Volume): void {
  if (stop.aborted || volume.isStopping)
    throw new DbError('NODE_STOPPING', `volume ${volume.id} is being closed`);
}

/** Like takeSteps(), for as long as the volume is open. `pause` is told how long the last step took. */
export async function takeStepsIn<T>(
  parts: Pick<MoveParts, 'stop'>,
  volume: Volume,
  steps: Generator<void, T>,
  pause: (tookMs: number) => Promise<unknown> = () => turn(),
): Promise<T> {
  for (;;) {
    assertOpen(parts, volume);
    const begun = performance.now();
    const step = steps.next();
    if (step.done) return step.value;
    await pause(performance.now() - begun);
  }
}

/** "group 3", "12 groups". */
export function groupsText(groups: readonly number[]): string {
  return groups.length === 1 ? `group ${groups[0]}` : `${groups.length} groups`;
}
