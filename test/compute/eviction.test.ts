/** A policy names the blocks to evict, and the default makes up for one that names too few. */
import assert from 'node:assert/strict';
import { Eviction } from '../../src/compute/pagein/eviction.js';
import type { Evicted } from '../../src/compute/pagein/sweeper.js';
import type { Blocks, Victim } from '../../src/engine/policies/types.js';

/** Files of ten blocks, of which the kernel has those in `hot` in memory. */
class Files {
  readonly gone: string[] = [];

  constructor(
    private readonly names: readonly string[],
    private readonly hot = '',
  ) {}

  async files(): Promise<Blocks[]> {
    return this.names.map((file) => ({ file, first: 0, count: 10 }));
  }

  async evict(victims: readonly Victim[], blocks: number): Promise<{ freed: number; done: Evicted[] }> {
    let freed = 0;
    const done: Evicted[] = [];
    for (const { file, first, count, onlyCold } of victims) {
      if (freed >= blocks) break;
      let block = first;
      for (; block < first + count && freed < blocks; block++)
        if (!this.gone.includes(`${file}${block}`) && !(onlyCold && this.hot.includes(file))) {
          this.gone.push(`${file}${block}`);
          freed++;
        }
      done.push({ file, first, count: block - first, stayed: 0 });
    }
    return { freed, done };
  }
}

describe('eviction', () => {
  it('by default continues where it stopped, takes cold blocks first, and in the end all', async () => {
    const [eviction, files] = [new Eviction(), new Files(['a', 'b', 'c'], 'b')];
    assert.equal(await eviction.free(files, 8, 0), 8);
    files.gone.length = 0; // they are read again
    assert.equal(await eviction.free(files, 4, 0), 4);
    assert.deepEqual(files.gone, ['a8', 'a9', 'c0', 'c1']);
    assert.equal(await eviction.free(files, 100, 0), 26);
    assert.equal(eviction.blocksByDefault, 0);
  });

  it('asks a policy again while it helps, and leaves to the default only what exceeds the limit', async () => {
    let next = 9;
    const told: string[] = [];
    const eviction = new Eviction((fallback) => ({
      ...fallback,
      evict: () => [{ file: 'b', first: Math.max(7, next--), count: 1 }],
      onEvicted: (done) => void told.push(...done.map(({ file, first }) => `${file}${first}`)),
    }));
    const files = new Files(['a', 'b']);
    assert.equal(await eviction.free(files, 9, 5), 5);
    assert.equal(await eviction.free(files, 4, 0), 0);
    assert.deepEqual(files.gone, ['b9', 'b8', 'b7', 'a0', 'a1']);
    assert.deepEqual(told.slice(0, 4), ['b9', 'b8', 'b7', 'b7']);
    assert.equal(eviction.blocksByDefault, 2);
  });
});
