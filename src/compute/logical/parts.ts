/** What the follower gives to each link with the source. */
import type { Lsn } from '../../engine/lsn.js';
import type { LogicalSource } from '../replication/logical-source.js';
import type { RunContext } from '../run/context.js';
import type { Connections } from './sessions/connections.js';
import type { Commit } from './relay.js';
import type { Retries } from './retries.js';
import type { StateKeeper } from './state-keeper.js';
import type { WorkerSocket } from './subscription.js';

/** What earlier links of this process have seen of the slot; null if nothing. */
export interface SlotHistory {
  position: Lsn | null;
  lastCommit: Commit | null;
}

export interface LinkParts {
  readonly context: RunContext;
  readonly from: LogicalSource;
  readonly connections: Connections;
  readonly keeper: StateKeeper;
  readonly workers: WorkerSocket;
  readonly history: SlotHistory;
  readonly retries: Retries;
  /** Says what it is doing. `isWaiting`: that should take only a moment. */
  readonly onActivity: (text: string, isWaiting?: boolean) => void;
  /** The stream has advanced, or has nothing to bring. */
  readonly onProgress: () => void;
}
