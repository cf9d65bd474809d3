/** Runs long engine work that is divided into steps of a few milliseconds. */
import { setImmediate as turn } from 'node:timers/promises';

/** Calls `onStep` and yields to the event loop between the steps. */
export async function takeSteps<T>(steps: Generator<void, T>, onStep?: () => void): Promise<T> {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
    onStep?.();
    await turn();
  }
}
