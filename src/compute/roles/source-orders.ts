/** A compute's answers to orders about the server that its volume follows. Controlled describes each. */
import { DbError } from '../../base/errors.js';
import type { Controlled } from '../control/server.js';
import { assertDemotable, assertPromotable } from '../follow/mode-change.js';
import { checkPromotion } from '../follow/promotion-checks.js';
import type { FollowingRun } from '../follow/run.js';
import { disownLogicalSource, readLogicalSource } from '../replication/logical-source.js';
import { readSource, writeSource } from '../replication/source.js';
import type { RunContext } from '../run/context.js';
import { FollowerRole } from './follower.js';
import { PrimaryRole } from './primary.js';
import type { RoleRun } from './role-run.js';

function notServing(what: string): DbError {
  return new DbError('COMPUTE_NOT_READY', `the compute is not ${what} at this moment`, { reaction: 'retry' });
}

/** The run may end while an order is being checked, so `currentRun` is asked again before the mode changes. */
export function sourceOrders(
  context: RunContext,
  currentRun: () => RoleRun | null,
  changeMode: (to: 'primary' | 'following') => void,
): Pick<Controlled, 'source' | 'logical'> {
  const { followDir } = context.config;
  const restart = async (): Promise<void> => currentRun()?.follower?.restart();
  const followingRun = (): FollowingRun => {
    const run = currentRun();
    if (!(run instanceof FollowerRole)) throw notServing('following');
    return run.following;
  };
  return {
    source: {
      isKnown: async () => (await readSource(followDir)) !== null,
      restart,
      async forget() {
        if (followDir !== null) await writeSource(followDir, null);
        // The command's own host keeps the address until it has cleaned up the source.
        const logical = await readLogicalSource(followDir);
        if (logical && !logical.isStopped) await disownLogicalSource(followDir!);
        await restart();
      },
      async promote(terms, keepsSlot) {
        const following = followingRun();
        await assertPromotable(context, following, terms);
        const notice = await checkPromotion(context, following, terms.force ? 'forced' : 'promotion');
        // The source may have started again while the checks ran.
        await assertPromotable(context, following, terms);
        const { source } = following.follower;
        if (source && keepsSlot) await writeSource(followDir!, { ...source, keepsSlot });
        if (following !== followingRun()) throw notServing('following');
        for (const line of notice) context.log.warn(line);
        changeMode('primary');
        return notice;
      },
      check: async () => checkPromotion(context, followingRun(), 'rehearsal'),
      async demote() {
        const run = currentRun();
        if (!(run instanceof PrimaryRole)) throw notServing('the primary');
        await assertDemotable(context);
        if (run !== currentRun()) throw notServing('the primary');
        changeMode('following');
      },
    },
    logical() {
      const run = currentRun();
      if (!(run instanceof PrimaryRole) || !run.follower) throw notServing('following');
      return run.follower;
    },
  };
}
