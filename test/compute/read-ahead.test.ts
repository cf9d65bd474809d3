/** How far scans are read ahead, on a simulated network whose time passes only while readers wait. */
import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { ReadAhead } from '../../src/compute/pagein/readahead.js';

const BLOCK = 8192;
const FILE_BLOCKS = 20_000;
/** Every fetch returns a part of this, so the offset of a buffer identifies its blocks. It is never touched. */
const PAGES = Buffer.allocUnsafeSlow(FILE_BLOCKS * BLOCK);

class Network {
  nowMs = 0;
  /** The most blocks under way at once, since it was last reset. */
  mostBlocks = 0;
  fetches = 0;
  readonly ahead = new ReadAhead(
    (_path, first, count) => this.fetch(first, count),
    {
      remoteRun: (_path, first, count) =>
        first < FILE_BLOCKS ? { first, count: Math.min(count, FILE_BLOCKS - first) } : null,
    },
    { now: () => this.nowMs },
  );
  private readonly flying: { dueMs: number; count: number; arrive(): void }[] = [];
  private freeMs = 0;

  constructor(
    private readonly roundTripMs: number,
    private readonly msPerBlock = 0,
  ) {}

  /** Reads `count` blocks at every `step`, below `end`. */
  async scan(path: string, first: number, end: number, count = 16, step = count): Promise<void> {
    for (let at = first; at < end; at += step) {
      let offset = PAGES.byteOffset + at * BLOCK;
      for (const part of await this.ahead.read(path, at, count)) {
        assert.equal(part.byteOffset, offset);
        offset += part.length;
      }
      assert.equal(offset, PAGES.byteOffset + (at + count) * BLOCK);
    }
  }

  /** Reads single blocks at every `step`, from `last` down to `first`. */
  async backwards(path: string, last: number, first: number, step = 1): Promise<void> {
    for (let at = last; at >= first; at -= step) await this.scan(path, at, at + 1, 1);
  }

  async run(...readers: Promise<void>[]): Promise<void> {
    const all = Promise.all(readers).then(() => true);
    while (!(await Promise.race([all, turn(false)]))) {
      const next = this.flying.shift();
      assert.ok(next, 'a reader waits, and nothing is being fetched');
      this.nowMs = next.dueMs;
      next.arrive();
    }
  }

  private fetch(first: number, count: number): Promise<Buffer> {
    return new Promise((resolve) => {
      this.fetches++;
      this.freeMs = Math.max(this.freeMs, this.nowMs) + count * this.msPerBlock;
      const arrive = (): void => resolve(PAGES.subarray(first * BLOCK, (first + count) * BLOCK));
      this.flying.push({ dueMs: this.freeMs + this.roundTripMs, count, arrive });
      this.mostBlocks = Math.max(
        this.mostBlocks,
        this.flying.reduce((sum, one) => sum + one.count, 0),
      );
    });
  }
}

describe('read-ahead', () => {
  it('brings a long scan hundreds of blocks in each round trip', async () => {
    const net = new Network(5);
    await net.run(net.scan('a', 0, FILE_BLOCKS));
    assert.ok(net.nowMs / 5 < FILE_BLOCKS / 400, `${net.nowMs / 5} round trips`);
    const { blocksFetched, blocksPrefetched } = net.ahead.counters;
    assert.equal(blocksFetched + blocksPrefetched, FILE_BLOCKS);
  });

  it('ends each fetch at the border of a stripe', async () => {
    const fetch = (_path: string, first: number, count: number): Promise<Buffer> => {
      if (first % 512 > (first + count - 1) % 512) crossing.push(first);
      return Promise.resolve(PAGES.subarray(first * BLOCK, (first + count) * BLOCK));
    };
    const crossing: number[] = [];
    const maps = { remoteRun: (_path: string, first: number, count: number) => ({ first, count }) };
    const ahead = new ReadAhead(fetch, maps, { stripeBlocks: () => 512 });
    for (let at = 3; at < 5000; at += 10) await ahead.read('a', at, 10);
    assert.deepEqual(crossing, []);
    assert.ok(ahead.counters.prefetchHits > 4900);
  });

  for (const share of [16, 64, 2000])
    it(`does the same for parallel workers that take ${share} blocks at a time`, async () => {
      const net = new Network(5);
      let next = 0;
      const worker = async (): Promise<void> => {
        while (next < FILE_BLOCKS) await net.scan('a', next, Math.min(FILE_BLOCKS, (next += share)));
      };
      await net.run(worker(), worker(), worker());
      assert.ok(net.nowMs / 5 < FILE_BLOCKS / 300, `${net.nowMs / 5} round trips`);
    });

  it('fetches at most half as much again for a scan that stops', async () => {
    const net = new Network(5);
    await net.run(net.scan('a', 0, 800));
    const { blocksFetched, blocksPrefetched } = net.ahead.counters;
    assert.ok(blocksFetched + blocksPrefetched <= 1200, JSON.stringify(net.ahead.counters));
  });

  it('shares its memory among many scans, so that none loses its blocks', async () => {
    const net = new Network(5);
    await net.run(...Array.from({ length: 12 }, (_, i) => net.scan(`file ${i}`, 0, 4000)));
    assert.equal(net.ahead.counters.prefetchDropped, 0);
  });

  it('keeps little under way on a slow network', async () => {
    const net = new Network(1, 2);
    await net.run(net.scan('a', 0, 2000));
    net.mostBlocks = 0;
    await net.run(net.scan('a', 2000, 4000));
    assert.ok(net.mostBlocks <= 96, `${net.mostBlocks} blocks at once`);
  });

  it('stops following a reader that skips most blocks', async () => {
    const net = new Network(5);
    await net.run(net.scan('a', 0, 64));
    await net.run(net.scan('a', 64, FILE_BLOCKS, 1, 40));
    assert.ok(net.ahead.counters.blocksPrefetched < 1000, JSON.stringify(net.ahead.counters));
  });

  it('is ahead of a scan again right after it has forgotten everything', async () => {
    const net = new Network(5);
    await net.run(net.scan('a', 0, 4000));
    net.ahead.forget();
    assert.equal(net.ahead.size, 0);
    const before = net.ahead.counters.blocksFetched;
    await net.run(net.scan('a', 4000, 6000));
    assert.equal(net.ahead.counters.blocksFetched - before, 16);
  });

  it('follows a backward scan to the first block, and fetches each block once', async () => {
    const short = new Network(5);
    await short.run(short.backwards('a', 399, 0));
    assert.ok(short.fetches <= 25, `${short.fetches} fetches`);
    const { blocksFetched, blocksPrefetched } = short.ahead.counters;
    assert.equal(blocksFetched + blocksPrefetched, 400);
    const long = new Network(5);
    await long.run(long.backwards('a', FILE_BLOCKS - 1, 0));
    assert.ok(long.nowMs / 5 < FILE_BLOCKS / 300, `${long.nowMs / 5} round trips`);
  });

  it('follows a backward scan that has begun to take neighbours', async () => {
    const net = new Network(5);
    const scan = async (): Promise<void> => {
      await net.backwards('a', 4063, 4000);
      for (let at = 4000 - 32; at >= 0; at -= 32) assert.ok(await net.ahead.readGroup('a', at, 32));
    };
    await net.run(scan());
    assert.equal(net.ahead.counters.blocksFetched, 2);
  });

  it('shares its memory among scans in both directions', async () => {
    const net = new Network(5);
    const both = (i: number): Promise<void>[] => [
      net.scan(`f${i}`, 0, 4000, 1),
      net.backwards(`b${i}`, 3999, 0),
    ];
    await net.run(...[0, 1, 2, 3, 4, 5].flatMap(both));
    assert.equal(net.ahead.counters.prefetchDropped, 0);
  });

  it("takes neither backward strides nor the prewarmer's runs for a scan", async () => {
    const net = new Network(5);
    const prewarm = async (): Promise<void> => {
      for (let at = 6400; at >= 0; at -= 64) await net.scan('b', at, at + 64, 64);
    };
    await net.run(net.backwards('a', 1000, 0, 2), prewarm());
    assert.equal(net.ahead.counters.blocksPrefetched, 0);
  });

  it('joins hints for consecutive blocks, and fetches just the blocks of scattered ones', async () => {
    const net = new Network(5);
    for (let at = 0; at < 400; at++) net.ahead.prefetch('a', at, 1);
    await net.run(net.scan('a', 0, 400, 400));
    assert.ok(net.fetches <= 25, `${net.fetches} fetches`);
    assert.deepEqual([net.ahead.counters.blocksFetched, net.ahead.counters.blocksPrefetched], [0, 416]);
    for (let at = 0; at < 100; at += 2) net.ahead.prefetch('b', at, 1);
    assert.equal(net.ahead.counters.blocksPrefetched, 416 + 50);
  });

  it('limits the fetches for a flood of hints, and serves a reader before the rest', async () => {
    const net = new Network(5);
    for (let at = 0; at < FILE_BLOCKS; at += 2) net.ahead.prefetch('a', at, 1);
    assert.equal(net.fetches, 128);
    assert.ok(net.ahead.size <= 4096);
    await net.run(net.scan('a', FILE_BLOCKS - 2, FILE_BLOCKS - 1, 1));
    assert.equal(net.nowMs, 10);
  });
});
