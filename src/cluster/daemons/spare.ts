/** The process that bin/spare.js has started for the compute that this command is about to start, if it has. */
import type { ChildProcess } from 'node:child_process';
import { realPath } from '../directory/place.js';

interface Spare {
  /** The number of the session that it was started for. */
  readonly port?: number;
  /** The branch that it was started for. */
  volumeId?: string | undefined;
  /** The configuration that it will read. */
  readonly config: string;
  readonly child: ChildProcess;
}

const PLACE = Symbol.for('openaurora.spare');

const spare = (): Spare | undefined => (globalThis as { [PLACE]?: Spare })[PLACE];

/** Gives the session number that the spare process can serve; null without one. */
export function sparePort(): number | null {
  return spare()?.port ?? null;
}

/** Gives, once, the volume id that a new branch needs in order to use the spare process; null without one. */
export function spareVolume(): string | null {
  const found = spare();
  const volumeId = found?.volumeId ?? null;
  if (found) found.volumeId = undefined;
  return volumeId;
}

/** Starts the spare process with that configuration, log and pid file. Null: no spare process fits. */
export function takeSpare(config: string, log: string, pidFile: string): ChildProcess | null {
  const found = spare();
  if (!found?.child.connected || realPath(found.config) !== realPath(config)) return null;
  delete (globalThis as { [PLACE]?: Spare })[PLACE];
  found.child.send({ log, pidFile });
  return found.child;
}
