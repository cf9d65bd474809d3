/**
 * The adoption of a kept cache, with the real library. Kept blocks and storage's blocks have different bytes
 * here, so each read shows where it came from.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { pageinEnvironment } from '../../src/compute/pagein/build.js';
import { DatabaseDirectories } from '../../src/compute/pagein/database-directories.js';
import { PageAgent } from '../../src/compute/pagein/page-agent.js';
import { STAMP_FETCHED, stampAt, STAMPED_MAP_BYTES, writeStamp } from '../../src/compute/pagein/stamps.js';
import type { PgInstall } from '../../src/postgres/install.js';
import { Adoption } from '../../src/compute/warm/adoption.js';
import { Changes } from '../../src/compute/warm/changes.js';
import { findCache, keepCache, keptFileOf } from '../../src/compute/warm/kept-cache.js';
import { sampleOf, type KeptCache } from '../../src/compute/warm/rule.js';
import { programsOf } from '../../src/compute/warm/surroundings.js';
import { ownRelease } from '../../src/base/package-root.js';
import { BTREE_MAGIC } from '../../src/engine/page/btree.js';
import { setPdSpecial } from '../../src/engine/page/header.js';
import { lsn } from '../../src/engine/lsn.js';
import { BLCKSZ, RELSEG_SIZE } from '../../src/engine/page/constants.js';
import { ForkNumber, Rmgr, type WalRecord } from '../../src/engine/wal/types.js';
import { testedLibrary } from '../helpers/cold-postgres.js';
import { flipBit, overwrite } from '../helpers/damage-file.js';
import { compileDriver, Driver } from '../helpers/pagein-driver.js';
import { packSorted } from '../helpers/sorted-forks.js';
import { useDirectory } from '../helpers/fixture.js';

const [KEPT, STORED] = [7, 9];
const PLACE = { spcOid: 1663, dbOid: 5 };
const END = 64;

function keptPage(special = BLCKSZ): Buffer {
  const page = Buffer.alloc(BLCKSZ, KEPT);
  setPdSpecial(page, special);
  return page;
}

describe('a kept cache', () => {
  const temp = useDirectory('for each test');
  let program: string;
  let library: string;
  let agent: PageAgent | undefined;
  let driver: Driver | undefined;
  let warnings: string[];
  const at = (...names: string[]): string => temp.path(...names);

  before(async function () {
    if (process.platform !== 'linux') this.skip();
    [library, program] = await Promise.all([testedLibrary(), compileDriver()]);
  });
  after(() => program && fs.rmSync(path.dirname(program), { recursive: true }));

  beforeEach(() => {
    for (const dir of ['old/data/global', 'old/data/base/5', 'old/maps/base/5', 'new/data/base'])
      fs.mkdirSync(at(dir), { recursive: true });
    fs.writeFileSync(at('old/data/global/pg_control'), 'control');
    fs.symlinkSync('old/data', at('pgdata'));
    warnings = [];
  });
  afterEach(async () => {
    await driver?.end();
    await agent?.close();
    agent = driver = undefined;
  });

  /** A file of the last run, with a mark for each block. By default it is a table's, written at the end of the WAL. */
  function leave(
    name: string,
    marks: readonly number[],
    { pages = [] as Buffer[], stamps = [] as number[] } = {},
  ): void {
    const all = marks.map((_, block) => pages[block] ?? keptPage());
    fs.writeFileSync(at('old/data/base/5', name), Buffer.concat(all));
    const fd = fs.openSync(at('old/maps/base/5', name), 'w');
    fs.writeFileSync(fd, Buffer.from(marks));
    fs.ftruncateSync(fd, STAMPED_MAP_BYTES);
    all.forEach((page, block) => writeStamp(fd, block, page, stamps[block] ?? END));
    fs.closeSync(fd);
  }

  function keep(programs = 'programs'): void {
    const [end, volume] = [lsn(END), { volumeId: 'v', systemId: '1', timeline: 1 }];
    const extent = { completeLsn: end, endLsn: end, epoch: { epoch: 1, startLsn: lsn(0) } };
    const sample = sampleOf(lsn(0), Buffer.alloc(64));
    keepCache(at('old/data'), programs, { ...extent, sample, volume, isPrimary: true });
  }

  const find = (current = at('pgdata')): ReturnType<typeof findCache> => findCache(current, 'programs');

  /** Starts a run on a volume that has these forks: relation, blocks, and the fork if it is not main. */
  async function start(
    forks: readonly (readonly [number, number, number?])[],
    changes = new Changes(),
    withIndexes = true,
  ): Promise<{ adoption: Adoption; directories: DatabaseDirectories }> {
    const found = await find();
    if (typeof found === 'string') assert.fail(`cold: ${found}`);
    const [dataDir, mapsDir] = [at('new/data'), at('new/maps')];
    const log = { warn: (fields: unknown) => void warnings.push(JSON.stringify(fields)) };
    const adoption = Adoption.claim(found, {
      dirs: { data: dataDir, maps: mapsDir },
      owner: null,
      changes,
      withIndexes,
      log,
    });
    const listed = forks.map(([relNumber, nblocks, fork = 0]) => ({ ...PLACE, relNumber, nblocks, fork }));
    const directories = new DatabaseDirectories({
      dataDir,
      mapsDir,
      owner: null,
      databases: [PLACE],
      relmaps: [],
      relations: () => Promise.resolve(packSorted(listed)),
      readFork: () => Promise.resolve(Buffer.alloc(0)),
      kept: adoption,
    });
    const source = {
      fetch: (_file: string, _first: number, count: number) =>
        Promise.resolve(Buffer.alloc(count * BLCKSZ, STORED)),
      putFile: () => Promise.resolve(),
    };
    agent = new PageAgent(source, { socketPath: at('agent'), directories });
    await agent.start();
    const env = pageinEnvironment({ library, dataDir, mapsDir, agentSocket: at('agent'), timeoutMs: 10_000 });
    driver = new Driver(spawn(program, { cwd: dataDir, env: { ...process.env, ...env } }));
    return { adoption, directories };
  }

  /** The origin of a file's first blocks: k for kept, s for storage. */
  async function origins(name: string): Promise<string> {
    const fd = await driver!.call(`open base/5/${name} w`);
    let found = '';
    for (let block = 0; block < 8; block++) {
      const answer = await driver!.call(`pread ${fd} ${BLCKSZ} ${block * BLCKSZ}`);
      if (answer.trim() === '0') break;
      if (answer.startsWith(`8192 ${KEPT}x16 `)) found += 'k';
      else found += answer === `8192 ${STORED}x8192` ? 's' : `(${answer})`;
    }
    return found;
  }

  it('supplies the blocks that it has and that are unchanged, in files of the length that storage says', async () => {
    leave('100', [0, 1, 2, 3, 2]);
    leave('101', [2, 2, 3, 3]);
    leave('102', [2, 2]);
    overwrite(at('old/maps/base/5/102'), 0, Buffer.alloc(RELSEG_SIZE, 3)); // marks ahead
    fs.appendFileSync(at('old/maps/base/5/102'), Buffer.alloc(1024, 3)); // fixups
    leave('103', [2, 2]);
    leave('103.1', [2, 0, 2]);
    keep();
    const changes = new Changes();
    const blocks = [4, 6].map((blkno) => ({ ...PLACE, relNumber: 100, fork: 0, blkno }));
    blocks.push({ ...PLACE, relNumber: 103, fork: 0, blkno: RELSEG_SIZE + 2 });
    changes.add({ rmid: Rmgr.Heap, blocks } as unknown as WalRecord);
    await start([[100, 5], [101, 2], [102, 4], [103, RELSEG_SIZE + 3]], changes); // prettier-ignore
    assert.equal(await origins('100'), 'skkks');
    assert.equal(await origins('101'), 'kk');
    assert.equal(await origins('102'), 'kkss');
    assert.equal(fs.statSync(at('new/maps/base/5/102')).size, STAMPED_MAP_BYTES);
    assert.equal(await origins('103'), 'kkssssss');
    assert.equal(await origins('103.1'), 'kss');
    assert.deepEqual([warnings, agent!.counters.blocksRepaired], [[], 0]);
  });

  it('supplies no block whose stamp is late, missing or busy, and none that is damaged', async () => {
    const stamps = [END, END + 8, STAMP_FETCHED, 0, 2 ** 32 + 8, END, END, END + 8];
    leave('100', [3, 3, 2, 3, 3, 3, 3, 2], { stamps });
    flipBit(at('old/maps/base/5/100'), stampAt(5) + 12);
    flipBit(at('old/data/base/5/100'), 6 * BLCKSZ + 100);
    keep();
    await start([[100, 8]]);
    assert.equal(await origins('100'), 'ksksssss');
    assert.equal(agent!.counters.blocksRepaired, 1);
  });

  it('keeps the stamps of a file that has outgrown a new map', async () => {
    leave('100', Array<number>(4100).fill(3));
    keep();
    await start([[100, 4101]]);
    const fd = await driver!.call('open base/5/100 r');
    assert.match(await driver!.call(`pread ${fd} ${2 * BLCKSZ} ${4099 * BLCKSZ}`), /^16384 7x16 .* 9x8192$/);
  });

  it('supplies block 0 only of a table or a B-tree', async () => {
    const btree = keptPage(BLCKSZ - 16);
    btree.writeUInt32LE(BTREE_MAGIC, 24);
    const firsts = {
      100: btree,
      101: keptPage(BLCKSZ - 16),
      102: keptPage(BLCKSZ - 8),
      '102.1': keptPage(BLCKSZ - 8),
    };
    for (const [name, page] of Object.entries(firsts)) leave(name, [3, 3], { pages: [page] });
    keep();
    await start([[100, 2], [101, 2], [102, RELSEG_SIZE + 2]]); // prettier-ignore
    for (const [name, expected] of Object.entries({ 100: 'kk', 101: 'sk', 102: 'skssssss', '102.1': 'kk' }))
      assert.equal(await origins(name), expected, name);
  });

  it('is not found if a build without stamps has left it, even one of the same version', async () => {
    const install = { bindir: temp.dir, version: '18.0', runAs: null } as unknown as PgInstall;
    keep([ownRelease(), '18.0', at('postgres'), '', '', process.getuid!()].join(' '));
    assert.equal(await findCache(at('pgdata'), programsOf(install)), 'upgrade');
  });

  it('supplies no other fork, unlogged or replaced relation, sequence, or file without a whole map', async () => {
    for (const name of ['100_vm', '100_fsm', '101', '102', '103', '104', '105', '106']) leave(name, [2]);
    fs.rmSync(at('old/maps/base/5/103'));
    fs.truncateSync(at('old/maps/base/5/104'), RELSEG_SIZE);
    const sequence = Buffer.alloc(BLCKSZ);
    sequence.writeUInt16LE(BLCKSZ - 8, 16);
    sequence.writeUInt32LE(0x1717, BLCKSZ - 8);
    leave('105', [2], { pages: [sequence] });
    fs.renameSync(at('old/data/base/5/106'), at('elsewhere'));
    fs.symlinkSync(at('elsewhere'), at('old/data/base/5/106'));
    keep();
    const changes = new Changes();
    const mainData = Buffer.from(Uint32Array.of(1663, 5, 102, 0).buffer);
    changes.add({ rmid: Rmgr.Storage, info: 0x10, mainData, blocks: [] } as unknown as WalRecord);
    const { fsm, vm, init } = ForkNumber;
    const mains = [101, 102, 103, 104, 105, 106].map((relNumber) => [relNumber, 1] as const);
    await start([[100, 1, fsm], [100, 1, vm], [101, 0, init], ...mains], changes); // prettier-ignore
    for (const name of ['100_vm', '100_fsm', '102', '103', '104', '105', '106'])
      assert.equal(await origins(name), 's', name);
    assert.equal(await origins('101'), '');
  });

  it('supplies only tables, if it is not to supply indexes', async () => {
    // The first block on the disk decides: a table's, an index's, a new page, and none.
    for (const [name, special] of Object.entries({ 100: BLCKSZ, 101: BLCKSZ - 16, 102: 0 })) {
      leave(name, [0, 3, 2], { pages: [keptPage(), keptPage(special)] });
    }
    leave('103', [0, 0, 0]);
    keep();
    await start([[100, 3], [101, 3], [102, 3], [103, 3]], new Changes(), false); // prettier-ignore
    assert.equal(await origins('100'), 'skk');
    for (const name of ['101', '102', '103']) assert.equal(await origins(name), 'sss', name);
  });

  it('supplies no file that was changed after the stop', async () => {
    for (const name of ['100', '101']) leave(name, [2]);
    keep();
    const keptAtMs = fs.statSync(keptFileOf(at('old/data'))).ctimeMs;
    // The clock of a file system may tick only every few milliseconds.
    for (const file of [at('old/data/base/5/100'), at('old/maps/base/5/101')])
      do fs.chmodSync(file, 0o600);
      while (fs.statSync(file).ctimeMs <= keptAtMs);
    await start([[100, 1], [101, 1]]); // prettier-ignore
    assert.deepEqual([await origins('100'), await origins('101')], ['s', 's']);
  });

  it('is moved in the background too, but never brings back a file that is gone', async () => {
    for (const name of ['100', '101', '102', '999', 't3_100']) leave(name, [2, 2]);
    keep();
    const { adoption, directories } = await start([[100, 2], [101, 2], [102, 2]]); // prettier-ignore
    assert.equal(await driver!.call('unlink base/5/100'), '0');
    assert.equal(await origins('101'), 'kk');
    await adoption.adoptAll(directories);
    await adoption.removeRest();
    assert.deepEqual(fs.readdirSync(at('new/data/base/5')).sort(), ['101', '102']);
    assert.deepEqual((await driver!.call('list base/5')).trim().split(' ').sort(), ['101', '102']);
    assert.equal(fs.existsSync(at('new/maps/kept')), false);
    assert.equal(await origins('102'), 'kk');
    assert.equal(await driver!.call('unlink base/5/102'), '0');
    assert.deepEqual((await driver!.call('list base/5')).trim().split(' '), ['101']);
  });

  it('leaves a file to storage when its adoption has ended half way', async () => {
    leave('100', [2, 2]);
    leave('101', [2, 2]);
    keep();
    const { adoption, directories } = await start([[100, 2], [101, 2]]); // prettier-ignore
    await directories.make('base/5');
    for (const name of ['100', '101'])
      fs.renameSync(at('new/maps/kept/maps/base/5', name), at('new/maps/base/5', name));
    assert.equal(await origins('100'), 'ss');
    adoption.close();
    assert.equal(await origins('101'), 'ss');
  });

  it('is found once at most, and not after a crash, a reboot, a remount, a copy or a move', async () => {
    assert.equal(await find(at('nothing')), 'no-cache');
    assert.equal(await find(), 'unclean-stop');
    fs.writeFileSync(at('old/data/postmaster.pid'), '1');
    keep();
    assert.equal(await find(), 'unclean-stop');
    fs.rmSync(at('old/data/postmaster.pid'));
    keep();
    assert.equal(await findCache(at('pgdata'), 'other programs'), 'upgrade');
    const file = keptFileOf(at('old/data'));
    const text = fs.readFileSync(file, 'utf8');
    const kept = JSON.parse(text) as KeptCache;
    for (const [content, reason] of [
      [JSON.stringify({ ...kept, surroundings: { ...kept.surroundings, boot: 'earlier' } }), 'reboot'],
      [JSON.stringify({ ...kept, surroundings: { ...kept.surroundings, mount: 'earlier' } }), 'remount'],
      [text.slice(0, 40), 'unclean-stop'],
      ['null', 'upgrade'],
    ] as const) {
      fs.writeFileSync(file, content);
      assert.equal(await find(), reason);
    }
    keep();
    fs.renameSync(at('old'), at('moved'));
    assert.equal(await find(at('moved/data')), 'moved');
    execFileSync('cp', ['-a', at('moved'), at('old')]);
    assert.equal(await find(), 'moved');
    keep();
    await start([]);
    assert.equal(await find(), 'unclean-stop');
  });
});
