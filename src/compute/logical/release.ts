/** Makes an ordinary volume of one that has followed a database: after a promotion, and at the first start of a branch or restore. */
import { firstLogicalState } from '../../engine/copies/logical-state.js';
import type { RunDirs } from '../dirs.js';
import { allowWrites } from '../primary/read-only.js';
import type { RunContext } from '../run/context.js';
import { RESUME_CHECKS } from './checks.js';
import { Connections } from './sessions/connections.js';
import { isRefusal } from './sessions/session.js';
import type { StateKeeper } from './state-keeper.js';
import { dropSubscription } from './subscription.js';

/** May be repeated. */
export async function release(
  { config, log }: RunContext,
  dirs: RunDirs,
  keeper: StateKeeper,
): Promise<void> {
  const { database, exclusions, atRelease } = keeper.state;
  await new Connections({ main: { ...config, database } }).during(async (connections) => {
    const main = await connections.main();
    await dropSubscription(main);
    for (const statement of atRelease)
      await main.query(statement).catch((err: unknown) => {
        if (!isRefusal(err) || statement === RESUME_CHECKS) throw err;
        log.warn({ statement, err: err.message }, 'a trigger or rule that was left out cannot be enabled');
      });
  });
  const blank = firstLogicalState({ volumeId: null, database, exclusions });
  await keeper.store({
    ...blank,
    troubles: [],
    rights: [],
    missing: [],
    hasSuspendedChecks: false,
    changing: null,
    isReleased: true,
  });
  await allowWrites(dirs);
}
