/**
 * A machine that shuts down signals all daemons at once. A primary's clean stop needs the storage nodes, for its shutdown
 * checkpoint and its unlogged tables, so a node that gets a signal outlasts that stop.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { KnownCompute } from '../../engine/computes/types.js';

/** A primary that has got its own signal says so within this time. */
const NOTICE_MS = 150;
/** The longest wait for a stop that sends no WAL. */
const STALLED_MS = 10_000;
const POLL_MS = 20;

/** `computes` lists those of all open volumes. */
export async function outlastStoppingPrimaries(computes: () => readonly KnownCompute[]): Promise<void> {
  const begunMs = performance.now();
  let [progress, progressMs] = ['', begunMs];
  for (; ; await sleep(POLL_MS)) {
    const primaries = computes().filter(({ role, connected }) => role === 'primary' && connected);
    const stopping = primaries.filter(({ state }) => state === 'stopping' || state === 'asleep');
    const nowMs = performance.now();
    if (stopping.length === 0 && (primaries.length === 0 || nowMs - begunMs > NOTICE_MS)) return;
    const positions = stopping.map(({ receivedLsn }) => receivedLsn).join();
    if (positions !== progress) [progress, progressMs] = [positions, nowMs];
    if (nowMs - progressMs > STALLED_MS) return;
  }
}
