/** Notices a policy that holds on to memory, by the growth of the process's heap and buffers. */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** The heap is measured this often while policies are called. */
const CHECK_MS = 5;
const MIB = 2 ** 20;

function usedBytes(): number {
  const { used_heap_size: heap, external_memory: buffers } = getHeapStatistics();
  return heap + buffers;
}

/** It blocks the event loop, but happens only beyond the limit. The second pass accounts for freed buffers. */
function collectGarbage(): void {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  collect();
  collect();
}

export class MemoryLimit {
  private readonly before = usedBytes();
  /** Garbage counts until it is collected, so growth beyond this is only a reason to look closer. */
  private suspectBytes: number;
  private checkAtMs = 0;

  constructor(private readonly limitBytes: number) {
    this.suspectBytes = limitBytes;
  }

  /** Describes the growth if it is beyond the limit; otherwise returns null. */
  excess(): string | null {
    const nowMs = performance.now();
    if (nowMs < this.checkAtMs) return null;
    this.checkAtMs = nowMs + CHECK_MS;
    if (usedBytes() - this.before <= this.suspectBytes) return null;
    collectGarbage();
    const grown = usedBytes() - this.before;
    this.suspectBytes = Math.max(this.limitBytes, grown + this.limitBytes / 4);
    if (grown <= this.limitBytes) return null;
    return `the daemon's memory has grown by ${Math.round(grown / MIB)} MiB since the policies were loaded, and policies.memoryBytes allows ${Math.round(this.limitBytes / MIB)} MiB`;
  }
}
