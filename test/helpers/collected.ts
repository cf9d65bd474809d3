/** Counts objects that nothing refers to any more. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import v8 from 'node:v8';
import vm from 'node:vm';

export async function countCollected(references: readonly WeakRef<object>[]): Promise<number> {
  await nextTurn(); // a new reference keeps its target until the turn ends
  v8.setFlagsFromString('--expose-gc');
  (vm.runInNewContext('gc') as () => void)();
  return references.filter((reference) => reference.deref() === undefined).length;
}
