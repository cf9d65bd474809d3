/** Work on many items, of which only a few may be in progress at once. */

/**
 * Takes the items in order. `newWorker` is called at most `workers` times, and returns that worker's way to do one
 * item. Rejects with the first failure, while the other workers continue.
 */
export async function inParallel<T>(
  items: readonly T[],
  workers: number,
  newWorker: () => (item: T) => Promise<void>,
): Promise<void> {
  const queue = items.values();
  const run = async (): Promise<void> => {
    const work = newWorker();
    for (const item of queue) await work(item);
  };
  await Promise.all(Array.from({ length: Math.min(workers, items.length) }, run));
}
