/** Makes an ordinary volume of one that has followed a database: after a promotion, and at the first start of a branch or restore. */
import { assertComplete, firstLogicalState, type LogicalState } from '../../engine/copies/logical-state.js';
import type { RunDirs } from '../dirs.js';
import { allowWrites } from '../primary/read-only.js';
import type { RunContext } from '../run/context.js';
import { resume } from './copies.js';
import { Connections } from './sessions/connections.js';
import type { StateKeeper } from './state-keeper.js';
import { dropSubscription } from './subscription.js';

/** For a scratch compute, whose subscription cannot connect, and which has no volume to record anything in. */
export function releaseScratch({ config, log }: RunContext, state: LogicalState): Promise<void> {
  assertComplete(state);
  const connections = new Connections({ main: { ...config, database: state.database } });
  return connections.during(async (inner) => resume(await inner.main(), state, log));
}

/** May be repeated. Throws FOLLOW_INCOMPLETE. */
export async function release(
  { config, log }: RunContext,
  dirs: RunDirs,
  keeper: StateKeeper,
): Promise<void> {
  const { database, exclusions } = keeper.state;
  assertComplete(keeper.state);
  await new Connections({ main: { ...config, database } }).during(async (connections) => {
    const main = await connections.main();
    await dropSubscription(main);
    await resume(main, keeper.state, log);
  });
  const blank = firstLogicalState({ volumeId: null, database, exclusions });
  await keeper.store({
    ...blank,
    troubles: [],
    rights: [],
    missing: [],
    hasSuspendedChecks: false,
    guards: [],
    changing: null,
    isReleased: true,
  });
  await allowWrites(dirs);
}
