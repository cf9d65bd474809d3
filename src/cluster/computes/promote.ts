/**
 * Promotes a replica to primary: by a switchover if the primary is running, and immediately if it is gone.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ComputeStatus } from '../../compute/control/status.js';
import { DbError, errorMessage, ignoring, isDbError } from '../../base/errors.js';
import { withCluster, type Context } from '../operation/context.js';
import type { OperationRequest } from '../operation/operation.js';
import { assertNoConflict } from './reload.js';
import { wakeComputes } from './sleep.js';
import { computeNamed, withComputes, type AnyCompute, type Computes } from '../status/all-computes.js';

const ASK_MS = 3000;
const POLL_MS = 50;

type Ask = (name: string, method: 'GET' | 'POST', path: string) => Promise<ComputeStatus>;

export interface PromoteOptions extends OperationRequest {
  name: string;
  /** Do not ask the primary. */
  force?: boolean;
  /** Refuses a switchover that would cost the replica its own replication slots. */
  keepsSlots?: boolean;
  /** Is called if the primary runs, whose unlogged relations the replica will then lack. */
  onSwitchover?: () => void;
}

/**
 * Makes a replica the primary. If the primary answers, this is a switchover; otherwise the replica takes
 * over. Either continues if this process exits. Throws CLUSTER_NO_COMPUTE, CLUSTER_NOT_RUNNING, USAGE_ROLE,
 * USAGE_SUCCESSOR, COMPUTE_SETTINGS_CONFLICT, CLUSTER_NOT_PROMOTED, CLUSTER_TIMEOUT.
 */
export async function promote(options: PromoteOptions): Promise<{ port: number; tookMs: number }> {
  return withCluster(options, (context) =>
    withComputes(context, async (computes, all) => {
      const needed = [...all, ...computes.lost(all)].filter(
        ({ name, role }) => name === options.name || (role === 'primary' && !options.force),
      );
      const hasWoken = await wakeComputes(context, computes, needed);
      return promoteOneOf(context, computes, hasWoken ? await computes.list() : all, options);
    }),
  );
}

async function promoteOneOf(
  { manifest, timeoutMs, progress }: Context,
  computes: Computes,
  all: readonly AnyCompute[],
  options: PromoteOptions,
): Promise<{ port: number; tookMs: number }> {
  const begun = performance.now();
  const target = computeNamed(all, options.name);
  const ask: Ask = (name, method, path) =>
    computes.ask<ComputeStatus>(computeNamed(all, name), method, path, ASK_MS);
  const running = async (name: string): Promise<boolean> =>
    (await computes.list()).some((compute) => compute.name === name && compute.isRunning);
  if (!target.isRunning)
    throw new DbError('CLUSTER_NOT_RUNNING', `compute "${target.name}" is not running`, {
      hint: `Start it with: aurora compute start ${target.name}`,
    });
  const { role, slots = [], slotNames = [] } = await ask(target.name, 'GET', '/status');
  if (role === 'primary') throw new DbError('USAGE_ROLE', `compute "${target.name}" is the primary already`);
  const primary = all.find((compute) => compute.role === 'primary' && compute.name !== target.name);
  const lostSlots = slotNames
    .filter((name) => !slots.some((slot) => slot.name === name && (slot.temporary || slot.lost !== null)))
    .map((name) => `"${name}"`);
  if (lostSlots.length > 0) {
    const loss = `a promotion drops the replication slots of compute "${target.name}": ${lostSlots.join(', ')}`;
    if (options.keepsSlots && primary?.isRunning && !options.force)
      throw new DbError('USAGE_SUCCESSOR', loss, {
        hint: 'Promote another replica, or move their consumers to slots on the primary, which survive a switchover, and drop these. If the primary does not work, give --force.',
      });
    progress(`warning: ${loss}`);
  }
  if (primary?.isRunning && !options.force) await assertNoConflict(computes, primary, target, progress);
  if (primary?.isRunning) options.onSwitchover?.();
  let asked = false;
  if (!options.force && primary?.isRunning) {
    try {
      await requestSwitchover(primary.name, target.name, ask, timeoutMs);
      asked = true;
      progress(`the primary "${primary.name}" stops and hands over`);
    } catch (err) {
      // If the primary refuses, report its reason. If it does not answer, continue: that is what this command
      // is for.
      if (!isDbError(err) || !['NET_TIMEOUT', 'NET_CONTROL'].includes(err.code)) throw err;
      progress(`the primary "${primary.name}" does not answer (${errorMessage(err)}): it is overruled`);
    }
  }
  if (!asked) await ask(target.name, 'POST', '/promote');
  const deadline = Date.now() + timeoutMs;
  const others = all.filter((compute) => compute.name !== target.name).map(({ name }) => name);
  for (;;) {
    const status = await ask(target.name, 'GET', '/status').catch(() => null);
    if (isWriter(status)) break;
    const lost = !(await running(target.name));
    const writer = asked || lost ? await writerAmong(others, ask) : null;
    const late = Date.now() > deadline;
    const haveAllEnded = lost && !(await computes.list()).some(({ isRunning }) => isRunning);
    if (writer !== null || haveAllEnded || (lost && late)) {
      if (writer !== null) manifest.setPrimary(writer);
      throw notPromoted(target.name, { lost, writer, problem: status?.problem ?? null });
    }
    if (late)
      throw new DbError(
        'CLUSTER_TIMEOUT',
        `compute "${target.name}" is not the primary yet: ${status?.problem ?? 'it reports no reason'}`,
        {
          hint: `It may still become the primary; check with: aurora status`,
        },
      );
    if (asked && !(await running(primary!.name)) && status?.role === 'replica') {
      // The primary may have died before notifying its successor, in which case this command has to do that.
      asked = false;
      progress(`the primary "${primary!.name}" has ended without handing over`);
      await ask(target.name, 'POST', '/promote').catch(ignoring('USAGE_ROLE')); // it has taken over by itself
    }
    await sleep(POLL_MS);
  }
  manifest.setPrimary(target.name);
  return { port: target.port, tookMs: performance.now() - begun };
}

/**
 * Asks the primary to hand over. Both computes must be running for that, so the request is repeated while one
 * of them is starting, as it is when a client or the other compute has just woken it.
 */
async function requestSwitchover(primary: string, to: string, ask: Ask, timeoutMs: number): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  const isStarting = async (name: string): Promise<boolean> => {
    const { state, problem } = await ask(name, 'GET', '/status');
    return state === 'starting' && problem === null;
  };
  // A start may end right after a refusal, so a refusal is final only if nothing was starting before it.
  for (let wasStarting = true; ; await sleep(POLL_MS)) {
    try {
      await ask(primary, 'POST', `/handover?to=${to}`);
      return;
    } catch (err) {
      const mayPass = isDbError(err, 'COMPUTE_NOT_READY') || isDbError(err, 'USAGE_SUCCESSOR');
      if (!mayPass || !wasStarting || performance.now() > deadline) throw err;
      // A compute that does not answer is not waited for. The next request reports it.
      const starts = await Promise.all([primary, to].map((name) => isStarting(name).catch(() => false)));
      wasStarting = starts.includes(true);
    }
  }
}

export function isWriter(status: ComputeStatus | null): boolean {
  return status?.role === 'primary' && ['running', 'throttled'].includes(status.state);
}

/** Finds the compute that reports itself as the running primary. */
async function writerAmong(names: readonly string[], ask: Ask): Promise<string | null> {
  const statuses = await Promise.all(names.map((name) => ask(name, 'GET', '/status').catch(() => null)));
  return names.find((_, i) => isWriter(statuses[i]!)) ?? null;
}

/**
 * Builds the error for a failed promotion: either another compute is the primary, or the user has to choose
 * one.
 */
function notPromoted(
  name: string,
  { lost, writer, problem }: { lost: boolean; writer: string | null; problem: string | null },
): DbError {
  const what = lost
    ? `compute "${name}" ended before it was the primary`
    : `compute "${name}" did not become the primary${problem === null ? '' : ` (${problem})`}`;
  return new DbError(
    'CLUSTER_NOT_PROMOTED',
    `${what}; ${writer === null ? 'no compute is the primary now' : `"${writer}" is the primary`}`,
    {
      hint:
        writer === null
          ? 'Promote a running compute: aurora promote NAME (aurora status shows them), or start one: aurora compute start NAME'
          : `${lost ? `Check its log and start it: aurora compute start ${name}. Then try again` : 'Try again'}: aurora promote ${name}`,
    },
  );
}
