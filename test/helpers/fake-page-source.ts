/** A page source for tests: serves blocks out of another data directory's files, and counts the requests. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../src/base/errors.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import type { PageSource } from '../../src/compute/pagein/page-agent.js';

export class FakePageSource implements PageSource {
  /** How often each block was asked for, by "path:block". */
  readonly asked = new Map<string, number>();
  readonly files = new Map<string, string>();
  /** Simulated network time of each fetch. */
  delayMs = 0;
  /** Set: every fetch fails with it. */
  failure: Error | null = null;
  /** Set: putFile fails with it. */
  putFailure: Error | null = null;
  fetches = 0;
  /** The most fetches that were in their delay at once. */
  mostDelayed = 0;
  private delayed = 0;

  constructor(private readonly originalDir: string) {}

  async fetch(relPath: string, firstBlock: number, count: number): Promise<Buffer> {
    this.fetches++;
    for (let b = firstBlock; b < firstBlock + count; b++) {
      const key = `${relPath}:${b}`;
      this.asked.set(key, (this.asked.get(key) ?? 0) + 1);
    }
    this.mostDelayed = Math.max(this.mostDelayed, ++this.delayed);
    // The timer must not keep the test run alive when the request was abandoned.
    if (this.delayMs > 0) await sleep(this.delayMs, undefined, { ref: false });
    this.delayed--;
    if (this.failure) throw this.failure;
    await using handle = await fs.open(path.join(this.originalDir, relPath));
    const pages = Buffer.alloc(count * BLCKSZ);
    const { bytesRead } = await handle.read(pages, 0, pages.length, firstBlock * BLCKSZ);
    if (bytesRead !== pages.length)
      throw new DbError('PAGE_NO_RELATION', `${relPath} has no blocks ${firstBlock}+${count}`);
    return pages;
  }

  putFile(name: string, content: Buffer): Promise<void> {
    if (this.putFailure) return Promise.reject(this.putFailure);
    this.files.set(name, content.toString());
    return Promise.resolve();
  }

  /** Blocks of one file (a segment) that were asked for. */
  blocksOf(relPath: string): number {
    return [...this.asked.keys()].filter((key) => key.startsWith(`${relPath}:`)).length;
  }

  /** Blocks asked for more than once. */
  repeated(): string[] {
    return [...this.asked].filter(([, n]) => n > 1).map(([key]) => key);
  }
}
