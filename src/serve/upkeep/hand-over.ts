/**
 * Moves the primaries of main and of the branches away from a host that is about to stop. Its computes are first told
 * that it is leaving: no other host then chooses them, and if a switchover is not possible, a replica takes over after
 * the stop, as it would after a crash.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ComputeStatus } from '../../compute/control/status.js';
import { leavingStep } from '../../engine/computes/leaving.js';
import { primaryOf } from '../../engine/computes/policy.js';
import { followedBy, type KnownCompute } from '../../engine/computes/types.js';
import { errorMessage, isDbError } from '../../base/errors.js';
import { inParallel } from '../../base/time/in-parallel.js';
import { untilStopped } from '../../base/time/waiting.js';
import type { Say } from '../output.js';
import { HostComputes, servedHere } from '../../cluster/computes/host-computes.js';
import { describeHost } from '../../cluster/hosts/record/host-list.js';

const POLL_MS = 100;
/** Time for computes that were woken to send their first heartbeats. */
const WAKING_MS = 10_000;
/** More switchovers at once would only make each one slower. */
const BRANCHES_AT_ONCE = 4;

/** Returns when all is done that can be, or when `enough` fires. A failure is only reported. */
export async function handOverAll(home: string, enough: AbortSignal, say: Say): Promise<void> {
  if (!describeHost(home).network) return;
  await inParallel(servedHere(home), BRANCHES_AT_ONCE, () => async ({ root, name }) => {
    const sayOf = (line: string): void => say(`${name === null ? 'main' : `branch "${name}"`}: ${line}`);
    await HostComputes.use(root, (host) => handOver(host, enough, sayOf)).catch((err: unknown) =>
      sayOf(`could not hand over: ${enough.aborted ? 'there is no more time' : errorMessage(err)}`),
    );
  });
}

async function handOver(host: HostComputes, enough: AbortSignal, say: Say): Promise<void> {
  // Without the source, a replica that took over from a follower would end the following.
  await leave(host, (status) => !status.follow);
  const patientUntilMs = (await untilStopped(host.wakePrimary(), enough)) ? performance.now() + WAKING_MS : 0;
  if (patientUntilMs > 0) await leave(host, (status) => !status.follow);
  let asked: string | null = null;
  let refusal = '';
  for (; ; await untilStopped(sleep(POLL_MS), enough)) {
    const known = await untilStopped(host.heartbeats(), enough);
    if (known === null) return say('too few storage nodes run for a switchover');
    const step = leavingStep(await withoutUnable(host, known), host.own);
    // The last heartbeats may still be those from before the sleep.
    if (asked === null && step.kind !== 'hand-over' && performance.now() < patientUntilMs) continue;
    if (step.kind === 'done')
      return asked === null ? undefined : say(`the primary is "${primaryOf(known)?.name}" now`);
    if (step.kind === 'alone') {
      if (known.some(({ name }) => !host.own.includes(name))) say('no compute of another host can take over');
      return;
    }
    if (step.kind !== 'hand-over') continue;
    if (asked !== step.successor) say(`handing over to "${step.successor}"`);
    asked = step.successor;
    try {
      await leave(host, () => true);
      await host.ask(step.primary, 'POST', `/handover?to=${step.successor}`);
    } catch (err) {
      // The heartbeats were out of date. The next ones show what has changed.
      if (!isDbError(err)) throw err;
      if (err.message !== refusal && err.code !== 'COMPUTE_NOT_READY') say(err.message);
      refusal = err.message;
    }
  }
}

async function leave(host: HostComputes, isWanted: (status: ComputeStatus) => boolean): Promise<void> {
  const told = host.own.map(async (name) => {
    try {
      if (isWanted(await host.ask<ComputeStatus>(name, 'GET', '/status')))
        await host.ask(name, 'POST', '/leave');
    } catch (err) {
      // It is asleep or has ended. Neither prevents a switchover.
      if (!isDbError(err)) throw err;
    }
  });
  await Promise.all(told);
}

/** Takes out the computes of other hosts that could not continue what a follower of this host does. */
async function withoutUnable(
  host: HostComputes,
  known: readonly KnownCompute[],
): Promise<readonly KnownCompute[]> {
  const primary = primaryOf(known);
  if (!primary || !host.own.includes(primary.name) || followedBy(primary) === null) return known;
  const able = await Promise.all(known.map(({ name }) => host.own.includes(name) || host.knowsSource(name)));
  return known.filter((_, i) => able[i]);
}
