/** Runs long engine work that is divided into steps of a few milliseconds. */
import { setImmediate as turn } from 'node:timers/promises';

/** Yields to the event loop between the steps. */
export async function takeSteps<T>(steps: Generator<void, T>): Promise<T> {
  for (;;) {
    const step = steps.next();
    if (step.done) return step.value;
    await turn();
  }
}
