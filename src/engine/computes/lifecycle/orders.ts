/** Orders to a compute: stop, sleep, promote, switch over, leave a full disk, change the mode, switch to a new main. */
import { DbError } from '../../../base/errors.js';
import type { Draft } from './draft.js';
import { endStandby, SWITCHOVER_STOP_MS } from './replica.js';
import type { Lifecycle, Order, ShutdownMode } from './types.js';

const STRENGTH: Readonly<Record<ShutdownMode, number>> = { smart: 0, fast: 1, immediate: 2 };

/** Returns why the order cannot be followed in this state; null if it can. */
export function refusalOf(state: Lifecycle, order: Order): DbError | null {
  const { name } = state.settings;
  switch (order.type) {
    case 'promote':
      if (state.role === 'replica') return null;
      return new DbError('USAGE_ROLE', `compute "${name}" is the primary already`);
    case 'switchover':
    case 'change-mode':
      if (state.role === 'primary') return unlessServing(state);
      return new DbError('USAGE_ROLE', `compute "${name}" is not the primary`);
    case 'successor-checked':
      // The check took time, in which the run may have ended.
      if (order.isRunning) return unlessServing(state);
      return new DbError('USAGE_SUCCESSOR', `compute "${order.successor}" is not a running replica`);
    default:
      return null;
  }
}

function unlessServing({ settings, role, hasRun, phase }: Lifecycle): DbError | null {
  if (role === 'primary' && hasRun && phase === 'running') return null;
  return new DbError('COMPUTE_NOT_READY', `compute "${settings.name}" is not running`, { reaction: 'usage' });
}

/** Obeys an order that was not refused. It never changes the step, but its effects may end the step. */
export function obey(draft: Draft, order: Order): void {
  const { state } = draft;
  switch (order.type) {
    case 'stop':
      state.switchesMain = false;
      return shutDown(draft, order.mode, null);
    case 'leave':
      state.isLeaving = true;
      return draft.emit({ type: 'heartbeat' });
    case 'sleep':
      return shutDown(draft, 'fast', order.at);
    case 'main-changed':
      if (draft.isStopping) return;
      draft.log('warn', { volumeId: order.volumeId }, 'main has changed; switching to the new volume');
      state.switchesMain = true;
      return shutDown(draft, 'fast', null);
    case 'promote':
      if (state.promotion !== null) return;
      state.promotion = order.why;
      draft.emit({ type: 'cancel-replica-start' });
      if (state.step.kind === 'serve-replica') endStandby(draft, order.isSwitchover);
      return;
    case 'switchover':
      return;
    case 'successor-checked':
      draft.log('info', { successor: order.successor }, 'handing over');
      state.successor = order.successor;
      state.phase = 'handing-over';
      return draft.emit({ type: 'stop-run', mode: 'fast' });
    case 'change-mode':
      draft.log('warn', { mode: order.to }, 'changing the mode of the volume');
      state.nextMode = order.to;
      state.phase = 'handing-over';
      // A primary needs its shutdown checkpoint, while a follower's standby has only its cache to lose.
      return draft.emit({
        type: 'stop-run',
        mode: 'fast',
        ...(order.to === 'primary' && { withinMs: SWITCHOVER_STOP_MS }),
      });
    case 'disk-full': {
      const { successor } = order;
      if (state.role !== 'primary' || state.phase !== 'running' || successor === null) return;
      draft.log('warn', { successor }, 'the disk is full; handing over to a replica with free space');
      return draft.emit({ type: 'request-switchover', successor });
    }
  }
}

function shutDown(draft: Draft, mode: ShutdownMode, asleepSince: string | null): void {
  const { state } = draft;
  const sleeps = asleepSince !== null;
  draft.log('info', { mode }, sleeps ? 'going to sleep' : 'stopping');
  if (state.stopMode === null || STRENGTH[mode] > STRENGTH[state.stopMode]) state.stopMode = mode;
  state.phase = sleeps ? 'asleep' : 'stopping';
  state.asleepSince = asleepSince;
  if (state.role === 'primary') {
    draft.resign();
    draft.emit({ type: 'broadcast' });
  } else if (sleeps) draft.emit({ type: 'heartbeat' });
  draft.emit({ type: 'cancel-steps' });
  if (state.hasRun) draft.emit({ type: 'stop-run', mode });
}
