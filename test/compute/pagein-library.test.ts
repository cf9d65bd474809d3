/**
 * The page-in library call by call, without PostgreSQL: a small driver makes the calls
 * that PostgreSQL makes, on files of which nothing is there at first. Block b of each
 * file holds bytes of value b + 1 in storage, so every answer shows where it came from.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import {
  existsSync,
  promises as fs,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { defaultReadAhead } from '../../src/engine/policies/read-ahead.js';
import { DbError } from '../../src/base/errors.js';
import { PageAgent } from '../../src/compute/pagein/page-agent.js';
import { pageinEnvironment } from '../../src/compute/pagein/build.js';
import { MapFiles, RemoteFiles } from '../../src/compute/pagein/files.js';
import { stampAt, STAMPED_MAP_BYTES } from '../../src/compute/pagein/stamps.js';
import { flipBit, overwrite } from '../helpers/damage-file.js';
import { testedLibrary } from '../helpers/cold-postgres.js';
import { FakePageSource } from '../helpers/fake-page-source.js';
import { compileDriver, Driver } from '../helpers/pagein-driver.js';
import { SmallDisk } from '../helpers/small-disk.js';
import { useDirectory } from '../helpers/fixture.js';

const BLOCK = 8192;
const FILE = 'base/5/100';
const BLOCKS = 300;

describe('the page-in library', function () {
  const temp = useDirectory('for each test');
  let program: string;
  let library: string;
  let source: FakePageSource;
  let agent: PageAgent;
  const drivers: Driver[] = [];

  before(async function () {
    if (process.platform !== 'linux') this.skip();
    library = await testedLibrary();
    program = await compileDriver();
  });

  after(() => {
    if (program) rmSync(path.dirname(program), { recursive: true, force: true });
  });

  beforeEach(async () => {
    const original = temp.path('storage');
    await fs.mkdir(path.join(original, 'base/5'), { recursive: true });
    await fs.writeFile(
      path.join(original, FILE),
      Buffer.concat(Array.from({ length: BLOCKS }, (_, b) => Buffer.alloc(BLOCK, (b % 255) + 1))),
    );
    source = new FakePageSource(original);
    new RemoteFiles(temp.path('data'), temp.path('maps'), null).create(FILE, BLOCKS, {
      hasStamps: true,
    });
    agent = await startAgent();
  });

  afterEach(async () => {
    for (const driver of drivers.splice(0)) {
      driver.child.kill('SIGKILL');
      await driver.end();
    }
    await agent.close();
  });

  async function startAgent(): Promise<PageAgent> {
    const started = new PageAgent(source, {
      socketPath: temp.path('agent'),
      maps: new MapFiles(temp.path('maps')),
      readAhead: { policy: defaultReadAhead({ windowBlocks: 0 }) },
    });
    await started.start();
    return started;
  }

  function drive(timeoutMs = 10_000): Driver {
    const env = pageinEnvironment({
      library,
      dataDir: temp.path('data'),
      mapsDir: temp.path('maps'),
      agentSocket: temp.path('agent'),
      timeoutMs,
    });
    const driver = new Driver(spawn(program, { cwd: temp.path('data'), env: { ...process.env, ...env } }));
    drivers.push(driver);
    return driver;
  }

  const map = (): Buffer => readFileSync(temp.path('maps', FILE)).subarray(0, BLOCKS);
  const dataFile = (): string => temp.path('data', FILE);

  it('fetches what a read touches, and nothing else', async () => {
    const d = drive();
    const fd = await d.call(`open ${FILE} r`);
    assert.equal(await d.call(`pread ${fd} 8192 ${7 * BLOCK}`), '8192 8x8192');
    assert.equal(await d.call(`pread ${fd} 8192 ${7 * BLOCK}`), '8192 8x8192');
    assert.equal(source.asked.size, 1);
    assert.equal(await d.call(`preadv ${fd} ${3 * BLOCK} ${6 * BLOCK}`), '24576 7x8192 8x8192 9x8192');
    assert.equal(source.asked.get(`${FILE}:7`), 1, 'the block in the middle was here already');
    assert.equal(await d.call(`pread ${fd} 100 ${20 * BLOCK - 50}`), '100 20x50 21x50');
    assert.equal(await d.call(`pread ${fd} 8192 ${BLOCKS * BLOCK}`), '0');
    assert.deepEqual([...source.asked.keys()].length, 5);
    assert.equal(map().filter((b) => b === 2).length, 5);
  });

  it('does not extend a file that something else has cut short', async () => {
    const d = drive();
    const fd = await d.call(`open ${FILE} w`);
    await d.call(`pwrite ${fd} 8192 ${10 * BLOCK} 77`);
    truncateSync(dataFile(), 10 * BLOCK);
    assert.equal(await d.call(`pwrite ${fd} 8192 ${10 * BLOCK} 0`), '-1 EIO');
    assert.equal(await d.call(`fallocate ${fd} 8192 ${10 * BLOCK}`), String(os.constants.errno.EIO));
    assert.equal(agent.counters.repairsFailed, 2);
  });

  it('repairs a damaged page of a visibility map that has no bits', async () => {
    const file = `${FILE}_vm`;
    new RemoteFiles(temp.path('data'), temp.path('maps'), null).create(file, 1, {
      hasStamps: true,
    });
    const d = drive();
    const fd = await d.call(`open ${file} w`);
    for (const write of ['8192 0 0', '8 12 1']) await d.call(`pwrite ${fd} ${write}`);
    flipBit(temp.path('data', file), 100);
    assert.equal(await d.call(`pread ${fd} 8192 0`), '8192 0x8192');
  });

  it('reads, and fails a write with ENOSPC, when the maps are on a full tmpfs', async function () {
    truncateSync(temp.path('maps', FILE), 0);
    const disk = await SmallDisk.create(temp.path('maps'), temp.dir, 1);
    try {
      if (!disk.isInMemory) this.skip();
      // The copy into the new file system would have filled the map's hole.
      truncateSync(temp.path('maps', FILE), STAMPED_MAP_BYTES);
      disk.fill();
      const d = drive();
      const fd = await d.call(`open ${FILE} w`);
      assert.equal(await d.call(`pread ${fd} 8192 ${7 * BLOCK}`), '8192 8x8192');
      assert.equal(await d.call(`pwrite ${fd} 8192 ${7 * BLOCK} 99`), '-1 No space left on device');
      disk.empty();
      assert.equal(await d.call(`pwrite ${fd} 8192 ${7 * BLOCK} 99`), '8192');
      assert.equal(await d.call(`pread ${fd} 8192 ${7 * BLOCK}`), '8192 99x8192');
    } finally {
      disk.destroy();
    }
  });

  it('splits a long read into requests of 128 blocks', async () => {
    const d = drive();
    const fd = await d.call(`open ./${FILE} r`);
    assert.match(await d.call(`read ${fd} ${BLOCKS * BLOCK}`), /^2457600 1x8192 2x8192 /);
    assert.equal(agent.counters.requests, 3);
    assert.equal(agent.counters.blocksServed, BLOCKS);
  });

  it('knows absolute paths, and leaves files outside its directories alone', async () => {
    const d = drive();
    const fd = await d.call(`open ${dataFile()} r`);
    assert.equal(await d.call(`pread ${fd} 8192 0`), '8192 1x8192');
    writeFileSync(temp.path('data', 'other'), 'x'.repeat(10));
    assert.equal(await d.call(`pread ${await d.call('open other r')} 100 0`), '10 120x10');
  });

  it('does not fetch what is overwritten whole, and completes what is overwritten in part', async () => {
    const d = drive();
    const fd = await d.call(`open ${FILE} w`);
    assert.equal(await d.call(`pwrite ${fd} 8192 ${4 * BLOCK} 200`), '8192');
    assert.equal(source.asked.size, 0);
    assert.equal(await d.call(`pread ${fd} 8192 ${4 * BLOCK}`), '8192 200x8192');
    assert.equal(await d.call(`pwritev ${fd} ${2 * BLOCK} ${10 * BLOCK + 100} 201`), '16384');
    assert.deepEqual([...source.asked.keys()], [`${FILE}:10`, `${FILE}:12`]);
    assert.equal(
      await d.call(`pread ${fd} ${3 * BLOCK} ${10 * BLOCK}`),
      `24576 11x100 201x16384 13x${BLOCK - 100}`,
    );
    assert.equal(await d.call(`write ${fd} 10 0 202`), '10');
    assert.equal(await d.call(`pread ${fd} 8192 0`), `8192 202x10 1x${BLOCK - 10}`);
  });

  it('never brings back what was truncated', async () => {
    const d = drive();
    const fd = await d.call(`open ${FILE} w`);
    assert.equal(await d.call(`ftruncate ${fd} ${10 * BLOCK + 5}`), '0');
    assert.equal(await d.call(`ftruncate ${fd} ${20 * BLOCK}`), '0');
    assert.equal(await d.call(`fallocate ${fd} ${10 * BLOCK} ${20 * BLOCK}`), '0');
    assert.equal(await d.call(`pread ${fd} ${2 * BLOCK} ${10 * BLOCK}`), `16384 11x5 0x${2 * BLOCK - 5}`);
    assert.equal(await d.call(`pread ${fd} 8192 ${29 * BLOCK}`), '8192 0x8192');
    assert.equal(await d.call(`pread ${fd} 8192 ${9 * BLOCK}`), '8192 10x8192');
    assert.equal(await d.call(`truncate ${FILE} 0`), '0');
    assert.equal(await d.call(`pwrite ${fd} 8192 0 77`), '8192');
    assert.equal(await d.call(`pread ${fd} 8192 0`), '8192 77x8192');
    assert.equal(source.asked.size, 2);
  });

  it('keeps writes beyond a map without stamps local', async () => {
    truncateSync(temp.path('maps', FILE), BLOCKS);
    const d = drive();
    const fd = await d.call(`open ${FILE} w`);
    assert.equal(await d.call(`pwrite ${fd} ${3 * BLOCK} ${(BLOCKS - 1) * BLOCK} 9`), '24576');
    assert.equal(await d.call(`pread ${fd} ${9 * BLOCK} ${(BLOCKS - 1) * BLOCK}`), '24576 9x24576');
    assert.equal(source.asked.size, 0);
    assert.equal(statSync(temp.path('maps', FILE)).size, BLOCKS);
  });

  it('extends a map for the stamps of later blocks, also for a process that has it open', async () => {
    const [writer, reader] = [drive(), drive()];
    const [a, b] = [await writer.call(`open ${FILE} w`), await reader.call(`open ${FILE} r`)];
    assert.equal(await writer.call(`pwrite ${a} 8192 ${4095 * BLOCK} 8`), '8192');
    assert.equal(statSync(temp.path('maps', FILE)).size, STAMPED_MAP_BYTES);
    assert.equal(await writer.call(`pwrite ${a} 8192 ${4096 * BLOCK} 9`), '8192');
    assert.equal(await reader.call(`pread ${b} ${3 * BLOCK} ${4094 * BLOCK}`), '24576 0x8192 8x8192 9x8192');
    overwrite(dataFile(), 4096 * BLOCK, Buffer.of(1));
    assert.equal(await reader.call(`pread ${b} 8192 ${4096 * BLOCK}`), '-1 EIO');
  });

  it('forgets the map with the file: a new file of the same name is local', async () => {
    const d = drive();
    const old = await d.call(`open ${FILE} w`);
    assert.equal(await d.call(`unlink ${FILE}`), '0');
    assert.equal(existsSync(temp.path('maps', FILE)), false);
    const fd = await d.call(`open ${FILE} wcx`);
    assert.equal(await d.call(`pwrite ${fd} 8192 8192 5`), '8192');
    assert.equal(await d.call(`pread ${fd} ${2 * BLOCK} 0`), '16384 0x8192 5x8192');
    assert.equal(
      await d.call(`pread ${old} 8192 0`),
      '8192 0x8192',
      'of the dropped file nothing is asked any more',
    );
    assert.equal(source.asked.size, 0);
  });

  it('does not adopt the map that an older file left behind', async () => {
    rmSync(dataFile());
    const d = drive();
    const fd = await d.call(`open ${FILE} wc`);
    await d.call(`pwrite ${fd} 8192 8192 5`);
    assert.equal(await d.call(`pread ${fd} ${2 * BLOCK} 0`), '16384 0x8192 5x8192');
    assert.equal(existsSync(temp.path('maps', FILE)), false);
  });

  it('empties the map for O_TRUNC, but not for O_CREAT alone', async () => {
    const d = drive();
    assert.equal(await d.call(`pread ${await d.call(`open ${FILE} wc`)} 8192 0`), '8192 1x8192');
    const fd = await d.call(`open ${FILE} wct`);
    await d.call(`pwrite ${fd} 8192 ${5 * BLOCK} 66`);
    assert.equal(await d.call(`pread ${fd} ${2 * BLOCK} ${4 * BLOCK}`), '16384 0x8192 66x8192');
  });

  it('fetches a whole file before its name changes', async () => {
    const d = drive();
    await d.call(`pwrite ${await d.call(`open ${FILE} w`)} 8192 8192 44`);
    assert.equal(await d.call(`rename ${FILE} base/5/200`), '0');
    assert.equal(existsSync(temp.path('maps', FILE)), false);
    const fd = await d.call('open base/5/200 r');
    assert.equal(await d.call(`pread ${fd} ${3 * BLOCK} 0`), '24576 1x8192 44x8192 3x8192');
    assert.equal(source.asked.size, BLOCKS - 1);
    new RemoteFiles(temp.path('data'), temp.path('maps'), null).create('base/6/1', 1);
    assert.match(await d.call('rename base/6 base/7'), /^-1 /);
  });

  it('shows whole files to copy_file_range, a stream and a duplicate of a descriptor', async () => {
    const d = drive();
    const from = await d.call(`open ${FILE} r`);
    const to = await d.call('open base/5/300 wcx');
    assert.equal(await d.call(`copy ${from} ${to} ${1 << 30}`), String(BLOCKS * BLOCK));
    assert.deepEqual(readFileSync(temp.path('data/base/5/300')), readFileSync(temp.path('storage', FILE)));
    assert.match(await d.call(`fopen ${FILE}`), /^2457600 1x8192 2x8192 /);
    const other = await d.call('open base/5/300 r');
    assert.equal(await d.call(`dup2 ${from} ${other}`), other);
    await d.call(`close ${from}`);
    assert.equal(await d.call(`pread ${other} 8192 8192`), '8192 2x8192');
  });

  it('fetches blocks once for many processes that want them', async () => {
    source.delayMs = 20;
    const all = await Promise.all(
      Array.from({ length: 8 }, async (_, i) => {
        const d = drive();
        const fd = await d.call(`open ${FILE} r`);
        return d.call(`pread ${fd} ${40 * BLOCK} ${(i % 3) * 10 * BLOCK}`);
      }),
    );
    for (const [i, answer] of all.entries()) {
      const first = (i % 3) * 10 + 1;
      const expected = Array.from({ length: 40 }, (_, b) => `${first + b}x8192`).join(' ');
      assert.equal(answer, `${40 * BLOCK} ${expected}`);
    }
    assert.deepEqual(source.repeated(), []);
    assert.equal(source.asked.size, 60);
  });

  it('makes a writer wait for the fill under way, and keeps its page', async () => {
    source.delayMs = 150;
    const [reader, writer] = [drive(), drive()];
    const [a, b] = [await reader.call(`open ${FILE} r`), await writer.call(`open ${FILE} w`)];
    const slow = reader.call(`pread ${a} ${3 * BLOCK} 0`);
    while (source.fetches === 0) await sleep(5);
    assert.equal(await writer.call(`pwrite ${b} 8192 8192 99`), '8192');
    await slow;
    assert.equal(await reader.call(`pread ${a} ${3 * BLOCK} 0`), '24576 1x8192 99x8192 3x8192');
  });

  it('does not wait for a process that died while it fetched', async () => {
    source.delayMs = 60_000;
    const victim = drive();
    const fd = await victim.call(`open ${FILE} r`);
    void victim.call(`pread ${fd} 8192 0`).catch(() => undefined);
    while (source.fetches === 0) await sleep(5);
    source.delayMs = 0;
    const heir = drive();
    const answer = heir.call(`pread ${await heir.call(`open ${FILE} r`)} 8192 0`);
    await sleep(50);
    assert.equal(source.fetches, 1, 'the heir waits for the lock');
    victim.child.kill('SIGKILL');
    assert.equal(await answer, '8192 1x8192');
  });

  it('survives a restart of the agent', async () => {
    const d = drive();
    const fd = await d.call(`open ${FILE} r`);
    await d.call(`pread ${fd} 8192 0`);
    await agent.close();
    const answer = d.call(`pread ${fd} 8192 8192`);
    await sleep(100);
    agent = await startAgent();
    assert.equal(await answer, '8192 2x8192');
  });

  it('tries again when the agent answers RETRY, and gives up at once on a final error', async () => {
    const d = drive();
    const fd = await d.call(`open ${FILE} r`);
    source.failure = new DbError('NET_CLOSED', 'no storage node answers', { reaction: 'retry' });
    const answer = d.call(`pread ${fd} 8192 0`);
    while (source.fetches < 3) await sleep(5);
    source.failure = null;
    assert.equal(await answer, '8192 1x8192');
    source.failure = new DbError('PAGE_BAD_VALUE', 'page is damaged everywhere');
    assert.equal(await d.call(`pread ${fd} 8192 8192`), '-1 EIO');
    assert.match(d.said, /openaurora pagein: base\/5\/100: blocks 1\.\.1: page is damaged everywhere\n/);
    source.failure = null;
    assert.equal(await d.call(`pread ${fd} 8192 8192`), '8192 2x8192', 'the block is still remote');
  });

  it('fails with EIO after the timeout without an agent, also in processes that wait', async () => {
    await agent.close();
    const begin = Date.now();
    const answers = await Promise.all(
      [drive(400), drive(400), drive(400)].map(async (d) => {
        const fd = await d.call(`open ${FILE} w`);
        return [await d.call(`pread ${fd} 8192 0`), await d.call(`pwrite ${fd} 10 8192 1`), d.said];
      }),
    );
    for (const [read, write, said] of answers) {
      assert.equal(read, '-1 EIO');
      assert.equal(write, '-1 EIO');
      assert.match(said!, /base\/5\/100: blocks 0\.\.0: page agent \S+: connect: No such file or directory/);
      assert.ok(said!.match(/page agent/g)!.length <= 2, `a call waited more than once: ${said}`);
    }
    const took = Date.now() - begin;
    // The default timeout, twice, would outlast this test.
    assert.ok(took >= 800, `took ${took} ms`);
    assert.ok(map().every((b) => b === 0));
  });

  it('sends the agent a hint before blocks are wanted', async () => {
    await agent.close();
    agent = new PageAgent(source, {
      socketPath: temp.path('agent'),
      maps: new MapFiles(temp.path('maps')),
    });
    await agent.start();
    const d = drive();
    const fd = await d.call(`open ${FILE} r`);
    assert.equal(await d.call(`willneed ${fd} ${4 * BLOCK} ${8 * BLOCK}`), '0');
    while (agent.counters.blocksPrefetched < 4) await sleep(5);
    assert.equal(await d.call(`pread ${fd} ${2 * BLOCK} ${9 * BLOCK}`), '16384 10x8192 11x8192');
    assert.equal(agent.counters.prefetchHits, 2);
    assert.equal(agent.counters.blocksFetched, 0);
  });

  describe('with a damaged block', () => {
    let d: Driver;
    let fd: string;
    const counts = (): number[] => [agent.counters.blocksRepaired, agent.counters.repairsFailed];
    const FIRST_THREE = '24576 1x8192 2x8192 3x8192';

    beforeEach(async () => {
      d = drive();
      fd = await d.call(`open ${FILE} w`);
      assert.equal(await d.call(`pread ${fd} ${3 * BLOCK} 0`), FIRST_THREE);
    });

    it('fetches it again, once, whatever the damage is', async () => {
      const mapFile = temp.path('maps', FILE);
      const damages = [
        ...[0, 2048, 4097, 8191].map((at) => () => flipBit(dataFile(), BLOCK + at)),
        () => overwrite(dataFile(), BLOCK, Buffer.alloc(BLOCK)),
        () => overwrite(dataFile(), BLOCK, Buffer.alloc(BLOCK, 1)),
        () => flipBit(mapFile, stampAt(1) + 2),
        () => flipBit(mapFile, stampAt(1) + 8),
        () => overwrite(mapFile, stampAt(1), Buffer.alloc(16)),
      ];
      const readOnly = await d.call(`open ${FILE} r`);
      for (const [i, damage] of damages.entries()) {
        damage();
        assert.equal(await d.call(`pread ${readOnly} ${3 * BLOCK} 0`), FIRST_THREE);
        assert.equal(await d.call(`pread ${fd} ${3 * BLOCK} 0`), FIRST_THREE);
        assert.deepEqual(counts(), [i + 1, 0]);
      }
    });

    it('repairs it for a read or write of a part, and beside absent blocks', async () => {
      for (const [call, answer] of [
        [`pread ${fd} 10 ${2 * BLOCK + 95}`, '10 3x10'],
        [`preadv ${fd} ${2 * BLOCK} ${2 * BLOCK}`, '16384 3x8192 4x8192'],
        [`pwrite ${fd} 10 ${2 * BLOCK} 9`, '10'],
      ] as const) {
        flipBit(dataFile(), 2 * BLOCK + 100);
        assert.equal(await d.call(call), answer);
      }
      assert.equal(await d.call(`pread ${fd} 8192 ${2 * BLOCK}`), '8192 9x10 3x8182');
      assert.deepEqual(counts(), [3, 0]);
    });

    it('fails while storage lacks the last write, even if only that write was lost', async () => {
      await d.call(`pwrite ${fd} 8192 8192 9`);
      overwrite(dataFile(), BLOCK, Buffer.alloc(BLOCK, 2));
      assert.equal(await d.call(`pread ${fd} 8192 8192`), '-1 EIO');
      await d.call(`pwrite ${fd} 8192 8192 10`);
      assert.equal(await d.call(`pread ${fd} 8192 8192`), '8192 10x8192');
      assert.deepEqual(counts(), [0, 1]);
    });

    it('restores the zeros of added blocks and of gaps, also after a truncation', async () => {
      await d.call(`ftruncate ${fd} 0`);
      await d.call(`fallocate ${fd} 8192 0`);
      await d.call(`pwrite ${fd} 8192 ${2 * BLOCK} 9`);
      for (const at of [5, BLOCK + 5]) flipBit(dataFile(), at);
      assert.equal(await d.call(`pread ${fd} ${3 * BLOCK} 0`), '24576 0x16384 9x8192');
      assert.deepEqual(counts(), [2, 0]);
    });

    it('does not take a write in progress for one, as a base backup meets it', async () => {
      const writer = drive();
      const own = await writer.call(`open ${FILE} w`);
      const repeat = async (step: (i: number) => Promise<unknown>): Promise<void> => {
        for (let i = 0; i < 200; i++) await step(i);
      };
      await Promise.all([
        repeat((i) => writer.call(`pwrite ${own} ${128 * BLOCK} 0 ${i}`)),
        repeat(async () => {
          const [size, ...runs] = (await d.call(`pread ${fd} ${128 * BLOCK} 0`)).split(' ');
          assert.equal(Number(size), 128 * BLOCK);
          for (const run of runs) assert.equal(Number(run.split('x')[1]) % BLOCK, 0);
        }),
      ]);
      assert.deepEqual(counts(), [0, 0]);
    });
  });

  describe('where random reads are dense', () => {
    const LARGE = 'base/5/200';
    const LARGE_BLOCKS = 1030;
    let d: Driver;
    let fd: string;
    let isFull: boolean;
    let damaged: number;
    /** Runs while the damaged block is being fetched alone. */
    let meanwhile: () => Promise<void>;
    const marks = (first: number, end: number): string =>
      readFileSync(temp.path('maps', LARGE)).subarray(first, end).join('');
    const read = async (block: number, value = (block % 255) + 1): Promise<void> =>
      assert.equal(await d.call(`pread ${fd} 8192 ${block * BLOCK}`), `8192 ${value}x8192`);

    /** Reads one block less than an eighth of blocks [first, first + 512), all in their first half. */
    async function readSome(first: number): Promise<void> {
      for (let i = 63; i > 0; i--) await read(first + 4 * i);
    }

    beforeEach(async () => {
      [isFull, damaged] = [false, -1];
      meanwhile = () => Promise.resolve();
      await fs.writeFile(
        temp.path('storage', LARGE),
        Buffer.concat(Array.from({ length: LARGE_BLOCKS }, (_, b) => Buffer.alloc(BLOCK, (b % 255) + 1))),
      );
      // As for a main fork, the map is longer than the file.
      new RemoteFiles(temp.path('data'), temp.path('maps')).create(LARGE, LARGE_BLOCKS, {
        hasStamps: true,
      });
      await agent.close();
      agent = new PageAgent(
        {
          fetch: async (file, first, count) => {
            if (damaged < first || first + count <= damaged) return source.fetch(file, first, count);
            if (count === 1) await meanwhile();
            throw new DbError('NODE_NONE_READABLE', 'damaged', { details: { isLasting: true } });
          },
          putFile: (name, content) => source.putFile(name, content),
          keeps: (_file, _first, _count, isScan) => !(isFull && isScan),
        },
        { socketPath: temp.path('agent'), maps: new MapFiles(temp.path('maps')) },
      );
      await agent.start();
      d = drive();
      fd = await d.call(`open ${LARGE} w`);
      await readSome(0);
      await read(500);
      assert.equal(source.blocksOf(LARGE), 64);
    });

    it('fetches the neighbours of a block too, in one request', async () => {
      await read(42);
      assert.equal(source.fetches, 65);
      assert.equal(marks(31, 66), `0${'2'.repeat(33)}0`);
      for (let block = 32; block < 64; block++) await read(block);
      await read(700);
      assert.equal(source.fetches, 66);
      assert.equal(marks(699, 702), '020', 'another region');
    });

    it('leaves changed blocks alone, and stops at the end of the file', async () => {
      for (const block of [322, 330])
        assert.equal(await d.call(`pwrite ${fd} 8192 ${block * BLOCK} 7`), '8192');
      await read(326);
      assert.equal(marks(320, 333), '0032222222300');
      await read(322, 7);
      await read(330, 7);
      await readSome(520);
      await read(900);
      await read(1027);
      assert.equal(marks(1023, 1032), '022222200');
      assert.equal((await fs.stat(temp.path('data', LARGE))).size, LARGE_BLOCKS * BLOCK);
    });

    it('does not fail a read because of a neighbour', async () => {
      damaged = 330;
      await read(326);
      assert.equal(marks(325, 328), '020');
      assert.deepEqual(
        [agent.unreadable, agent.counters.errors, agent.counters.prefetchErrors],
        [null, 0, 1],
      );
    });

    it('does not keep the neighbours locked while it waits for the block alone', async () => {
      const other = drive();
      const own = await other.call(`open ${LARGE} w`);
      let answer = 'none yet';
      damaged = 326;
      meanwhile = async () => void (answer = await other.call(`pread ${own} 8192 ${330 * BLOCK}`));
      await d.call(`pread ${fd} 8192 ${damaged * BLOCK}`);
      assert.equal(answer, '8192 76x8192');
    });

    it('fetches no neighbours while the cache is short of space', async () => {
      isFull = true;
      await read(326);
      assert.equal(source.blocksOf(LARGE), 65);
    });
  });

  it('hands settings to the volume before the file has them', async () => {
    const d = drive();
    const [tmp, conf] = ['postgresql.auto.conf.tmp', 'postgresql.auto.conf'].map((f) => temp.path('data', f));
    writeFileSync(tmp!, "work_mem = '64MB'\n");
    source.putFailure = new DbError('QUORUM_LOST', 'no quorum', { reaction: 'usage' });
    assert.equal(await d.call('rename postgresql.auto.conf.tmp postgresql.auto.conf'), '-1 EIO');
    assert.equal(existsSync(conf!), false);
    source.putFailure = null;
    assert.equal(await d.call(`rename ${tmp} ${conf}`), '0');
    assert.equal(source.files.get('postgresql.auto.conf'), "work_mem = '64MB'\n");
    assert.equal(readFileSync(conf!, 'utf8'), "work_mem = '64MB'\n");
  });

  it('records writes to free space maps and init forks, and to nothing else', async () => {
    const d = drive();
    const warnings = temp.path('maps', 'written');
    const writeTo = async (file: string): Promise<void> => {
      const fd = await d.call(`open ${file} wc`);
      assert.equal(await d.call(`pwrite ${fd} ${2 * BLOCK} ${3 * BLOCK} 7`), String(2 * BLOCK));
      assert.equal(await d.call(`close ${fd}`), '0');
    };
    await writeTo('base/5/200_fsm'); // no file of notes exists yet
    assert.equal(existsSync(warnings), false);
    writeFileSync(warnings, '');
    for (const file of ['200_fsm', '200_init', '200_fsm.1', '200_vm', '200', 't3_200_fsm'])
      await writeTo(`base/5/${file}`);
    const noted = ['200_fsm', '200_init', '200_fsm.1'].map((file) => `base/5/${file} 3 2\n`);
    assert.equal(readFileSync(warnings, 'utf8'), noted.join(''));
  });
});
