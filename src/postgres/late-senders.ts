/**
 * Ends the replication clients that hold up a shutdown. PostgreSQL waits without a limit until each has
 * confirmed the end of the WAL, which some never do. Here WAL and slots are in the volume, so a client
 * continues at the next primary.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { processOf, signalTo, type KnownProcess } from '../base/daemon/signals.js';
import { childrenOf, titleOf } from './children.js';

/** How long a shutdown waits for replication clients, before its checkpoint and again after it. */
const GRACE_MS = 3000;
const POLL_MS = 200;

/** A title has cluster_name, if that is set, before the type of the process. */
const WAL_SENDER = /^postgres: (.*: )?walsender /s;
/** The background writer exits when a shutdown has stopped waiting for sessions. */
const OTHER_WORK = /^postgres: (.*: )?(background writer|checkpointer performing)/s;

/**
 * Runs until the postmaster, which was told to shut down, has exited. `spared`: the WAL sender of the
 * daemon's own stream, which must deliver the shutdown checkpoint.
 */
export async function endLateSenders(
  postmaster: { readonly pid: number; readonly exited: Promise<unknown> },
  spared: () => number | null,
): Promise<void> {
  const exited = postmaster.exited.then(() => false);
  let sinceMs = performance.now();
  while (await Promise.race([exited, sleep(POLL_MS, true)])) {
    const senders: KnownProcess[] = [];
    for (const pid of await childrenOf(postmaster.pid)) {
      const known = processOf(pid);
      const title = await titleOf(pid);
      if (known && WAL_SENDER.test(title)) senders.push(known);
      if (!OTHER_WORK.test(title)) continue;
      sinceMs = performance.now();
      break;
    }
    if (performance.now() - sinceMs < GRACE_MS) continue;
    // As pg_terminate_backend().
    for (const sender of senders) if (sender.pid !== spared()) signalTo(sender, 'SIGTERM');
  }
}
