/** Measures a node's part in a traced read, from the moment when it takes up the request. */
import type { PageStore } from '../../../engine/pages/store.js';
import type { NodeTimes } from '../../../net/storage-client.js';

const U32_MAX = 2 ** 32 - 1;

export const micros = (ms: number): number => Math.min(U32_MAX, Math.max(0, Math.round(ms * 1000)));

export class ReadCost {
  private readonly begunMs = performance.now();
  private walMs = 0;
  private buildMs = 0;
  private deltas = 0;

  /** The node has applied the WAL that the read had to wait for. */
  applied(): void {
    this.walMs = performance.now() - this.begunMs;
  }

  /** Counts the time until a read thread has read the pages' rows. */
  async fetching(fetched: Promise<unknown>): Promise<void> {
    const begunMs = performance.now();
    await fetched;
    this.buildMs += performance.now() - begunMs;
  }

  /** Runs one step of building the pages. */
  building<T>({ parts: { counters } }: PageStore, build: () => T): T {
    const [begunMs, deltas] = [performance.now(), counters.deltasApplied];
    const built = build();
    this.buildMs += performance.now() - begunMs;
    this.deltas += counters.deltasApplied - deltas;
    return built;
  }

  /** Call it when the pages are complete. */
  times(): NodeTimes {
    const { walMs, buildMs, deltas } = this;
    const queueMs = performance.now() - this.begunMs - walMs - buildMs;
    return { walUs: micros(walMs), queueUs: micros(queueMs), buildUs: micros(buildMs), deltas };
  }
}
