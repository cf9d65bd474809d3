/**
 * The disk cache without PostgreSQL: processes with threads read, write, add and cut off blocks at random,
 * while the real sweeper evicts what it may, and a storage that has pages as of each LSN, no newer, fetches
 * them again. Each page that is read must be the last one that was written. SEED=n repeats a run, CACHE_MS=n
 * makes it longer.
 */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  mkdirSync,
  openSync,
  promises as fs,
  readSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { Lsn } from '../../src/engine/lsn.js';
import { Pace } from '../../src/base/time/pace.js';
import { pageinEnvironment } from '../../src/compute/pagein/build.js';
import { DiskCache, type CachedVolume } from '../../src/compute/pagein/disk-cache.js';
import { PageAgent, type PageSource } from '../../src/compute/pagein/page-agent.js';
import { MapFiles, RemoteFiles } from '../../src/compute/pagein/files.js';
import type { Progress } from '../../src/compute/pagein/sweeper.js';
import type { PgInstall } from '../../src/postgres/install.js';
import { testedLibrary } from '../helpers/cold-postgres.js';
import { useDirectory } from '../helpers/fixture.js';

const run = promisify(execFile);
const FILE = 'base/5/20000';
const BLOCK = 8192;
const BLOCKS = 1500;
/** As in pagein-cache-driver.c. */
const BLOCKS_MAX = 4096;
const FIRST_LSN = 0x2000000;
const TRUNCATION = 0xffffffff;
const ENTRY = 16;
const LOG_AT = 16 + 4 * BLOCKS_MAX;

const SEED = Number(process.env['SEED'] ?? 1);
const CACHE_MS = Number(process.env['CACHE_MS'] ?? 3000);

/** Pages made of the drivers' WAL, as of the LSN that the cache asks for. */
class LoggedStorage implements PageSource, CachedVolume {
  private readonly versions = new Uint32Array(BLOCKS_MAX);
  private length = BLOCKS;
  private taken = 0;
  fetched = 0;
  agent: PageAgent | null = null;

  constructor(private readonly model: number) {
    this.versions.fill(1, 0, BLOCKS);
  }

  /** Waits for what was begun before: then it is in the WAL to its end. */
  async progress(): Promise<Progress> {
    const length = Number(this.read(0, 8).readBigUInt64LE());
    for (let i = this.taken; i < length; i++)
      while (this.read(LOG_AT + i * ENTRY, ENTRY).readUInt32LE(8) === 0) await sleep(1);
    return { lsn: (FIRST_LSN + length) as Lsn, oldestXid: 0 };
  }

  applied(): Promise<void> {
    return Promise.resolve();
  }

  size(): Promise<number> {
    return Promise.resolve(this.length);
  }

  moveTo(lsn: Lsn): void {
    const end = lsn - FIRST_LSN;
    const log = this.read(LOG_AT + this.taken * ENTRY, (end - this.taken) * ENTRY);
    for (let at = 0; at < log.length; at += ENTRY) {
      const [block, version] = [log.readUInt32LE(at), log.readUInt32LE(at + 4)];
      if (version === TRUNCATION) {
        this.length = block;
        this.versions.fill(0, block);
      } else {
        this.length = Math.max(this.length, block + 1);
        this.versions[block] = version;
      }
    }
    this.taken = end;
    this.agent!.forget();
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  async fetch(_file: string, first: number, count: number): Promise<Buffer> {
    assert.ok(first + count <= this.length, `storage has no blocks ${first}+${count}`);
    const pages = Buffer.alloc(count * BLOCK);
    for (let i = 0; i < count; i++)
      writePage(pages.subarray(i * BLOCK), first + i, this.versions[first + i]!);
    this.fetched += count;
    if (this.fetched % 3 === 0) await sleep(1);
    return pages;
  }

  putFile(): Promise<void> {
    return Promise.reject(new Error('not here'));
  }

  private read(at: number, size: number): Buffer {
    const bytes = Buffer.alloc(size);
    readSync(this.model, bytes, 0, size, at);
    return bytes;
  }
}

function writePage(page: Buffer, block: number, version: number): void {
  if (version === 0) return;
  page.writeUInt32LE(FIRST_LSN, 4);
  page.writeUInt16LE(100, 14);
  page.writeUInt16LE(BLOCK, 16);
  for (let at = 24; at < BLOCK; at += 8) {
    page.writeUInt32LE(version, at);
    page.writeUInt32LE(block + 1, at + 4);
  }
}

describe('disk cache', function () {
  this.timeout(60_000 + 4 * CACHE_MS);
  const temp = useDirectory();
  let program: string;
  let delays: string;

  before(async function () {
    if (process.platform !== 'linux') this.skip();
    program = temp.path('driver');
    await run('cc', [
      '-O2',
      '-pthread',
      '-o',
      program,
      path.join(import.meta.dirname, 'pagein-cache-driver.c'),
    ]);
    delays = temp.path('delays.so');
    await run('cc', [
      '-O2',
      '-shared',
      '-fPIC',
      '-o',
      delays,
      path.join(import.meta.dirname, 'pagein-delays.c'),
      '-ldl',
    ]);
    await fs.mkdir(temp.path('bin'));
    symlinkSync(program, temp.path('bin', 'postgres'));
  });

  async function workOn(
    name: string,
    seed: number,
    disturb: (cache: DiskCache) => Promise<void>,
  ): Promise<DiskCache> {
    const dir = temp.path(name);
    mkdirSync(dir);
    const [dataDir, mapsDir, model] = ['data', 'maps', 'model'].map((one) => path.join(dir, one)) as [
      string,
      string,
      string,
    ];
    new RemoteFiles(dataDir, mapsDir).create(FILE, BLOCKS, { hasStamps: true });
    const head = Buffer.alloc(LOG_AT);
    head.writeUInt32LE(BLOCKS, 8);
    for (let b = 0; b < BLOCKS; b++) head.writeUInt32LE(1, 16 + 4 * b);
    writeFileSync(model, head);
    const pagein = {
      library: await testedLibrary(),
      dataDir,
      mapsDir,
      agentSocket: path.join(dir, 'agent'),
      timeoutMs: 20_000,
    };
    await run(program, [path.join(dataDir, FILE), model, '0', '0', '0']);
    const fd = openSync(model, 'r');
    const storage = new LoggedStorage(fd);
    const warned: unknown[] = [];
    const log = { warn: (...words: unknown[]) => warned.push(words) } as never;
    const install = { bindir: temp.path('bin'), runAs: null } as unknown as PgInstall;
    const cache = new DiskCache({
      install,
      pagein,
      source: storage,
      limitBytes: 400 * BLOCK,
      idleMs: 0,
      pace: new Pace(),
      log,
    });
    const agent = new PageAgent(cache, {
      socketPath: pagein.agentSocket,
      maps: new MapFiles(mapsDir, dataDir),
    });
    storage.agent = agent;
    await agent.start();
    cache.start(storage);
    const own = pageinEnvironment({ ...pagein, sweeps: cache.sweeps });
    const env = { ...process.env, ...own, LD_PRELOAD: `${pagein.library}:${delays}` };
    const drivers = [1, 2, 3].map((i) =>
      spawn(program, [path.join(dataDir, FILE), model, String(seed * 10 + i), '8', String(CACHE_MS)], {
        env,
        stdio: ['ignore', 'pipe', 'pipe'],
      }),
    );
    const over = Promise.all(
      drivers.map(async (driver) => {
        const said: Buffer[] = [];
        driver.stdout.on('data', (chunk: Buffer) => said.push(chunk));
        driver.stderr.on('data', (chunk: Buffer) => said.push(chunk));
        const [code] = (await once(driver, 'close')) as [number];
        const words = Buffer.concat(said).toString();
        assert.equal(code, 0, `SEED=${seed}: ${words}`);
        return Number(words);
      }),
    );
    try {
      await Promise.all([over, disturb(cache)]);
      const done = (await over).reduce((sum, n) => sum + n, 0);
      const { blocksRepaired, repairsFailed } = agent.counters;
      assert.deepEqual([blocksRepaired, repairsFailed], [0, 0], 'no race looks like damage');
      console.log(
        `      ${done} operations, ${storage.fetched} blocks fetched, ${cache.counters.blocksGivenUp} given up`,
      );
    } finally {
      for (const driver of drivers) driver.kill('SIGKILL');
      await cache.close();
      await agent.close();
      closeSync(fd);
    }
    return cache;
  }

  it('returns to every reader the last page that was written', async () => {
    const cache = await workOn('plain', SEED, async () => undefined);
    assert.ok(cache.counters.blocksGivenUp > BLOCKS / 8, 'blocks came and went');
  });

  it('returns the right pages even when the sweeper is killed repeatedly', async () => {
    const until = Date.now() + CACHE_MS;
    await workOn('killed', SEED + 1, async (cache) => {
      while (Date.now() < until) {
        await sleep(250);
        if (cache.sweeperPid) process.kill(cache.sweeperPid, 'SIGKILL');
      }
    });
  });
});
