/** A daemon's side of its start: waiting for it, and telling the parent how it went; see cluster/daemons/spare-process.ts. */
import { isOwnPidRecorded, SPARE_VARIABLE } from './pid-file.js';

/**
 * In a spare process, calls `load`, and waits until the start is due. False: the parent has gone without starting it. Any
 * other process may begin at once.
 */
export async function mayBegin(load?: () => Promise<unknown>): Promise<boolean> {
  if (!(SPARE_VARIABLE in process.env)) return true;
  delete process.env[SPARE_VARIABLE];
  const told = new Promise<boolean>((resolve) => {
    process.once('message', () => resolve(true));
    // A message is lost if the channel has closed before there was a listener. The parent has then recorded our pid.
    const onGone = (): void => resolve(isOwnPidRecorded());
    if (process.connected) process.once('disconnect', onGone);
    else onGone();
  });
  await load?.();
  return told;
}

/** The parent may have exited (start --no-wait). The message is then dropped, which is not an error. */
export async function sendToParent(message: object): Promise<void> {
  if (process.connected) await new Promise<void>((resolve) => process.send!(message, () => resolve()));
}
