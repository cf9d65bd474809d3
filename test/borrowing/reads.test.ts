/** The page-in library's checks of a lender's block, one by one, without PostgreSQL. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { LoanFiles, type Loan } from '../../src/compute/borrowing/loan-files.js';
import { pageinEnvironment } from '../../src/compute/pagein/build.js';
import { MapFiles, PRESENT, REMOTE, RemoteFiles } from '../../src/compute/pagein/files.js';
import { PageAgent } from '../../src/compute/pagein/page-agent.js';
import { ReadLsn } from '../../src/compute/pagein/read-lsn.js';
import { readStamps, STAMP_FETCHED, writeStamp } from '../../src/compute/pagein/stamps.js';
import { lsn } from '../../src/engine/lsn.js';
import { BT_SPECIAL, BTP_LEAF } from '../../src/engine/page/btree.js';
import { BLCKSZ, RELSEG_SIZE } from '../../src/engine/page/constants.js';
import { setPdPruneXid } from '../../src/engine/page/header.js';
import { LP_DEAD, LP_NORMAL, setItemId } from '../../src/engine/page/itemid.js';
import { pageInit } from '../../src/engine/page/items.js';
import { BlockList } from '../../src/engine/pages/block-list.js';
import { testedLibrary } from '../helpers/cold-postgres.js';
import { compileDriver, Driver } from '../helpers/pagein-driver.js';
import { useDirectory } from '../helpers/fixture.js';

const REL = { spcOid: 1663, dbOid: 5, relNumber: 20_000 };
const FILE = 'base/5/20000';
const BLOCKS = 5000;
const XMAX_IS_MULTI = 0x1000;
const POINT = lsn(0x300_0000);
const STORED = Buffer.alloc(BLCKSZ, 7);

function pageWith(specialBytes: number, pageLsn = POINT - 8): Buffer {
  const page = Buffer.alloc(BLCKSZ);
  pageInit(page, specialBytes);
  page.writeUInt32LE(pageLsn, 4);
  return page;
}

function leaf(flags: number, tupleBytes = 16): Buffer {
  const [page, at] = [pageWith(BLCKSZ - BT_SPECIAL), BT_SPECIAL - 16];
  for (const [offset, value] of [
    [12, 28],
    [14, at],
    [BT_SPECIAL + 12, BTP_LEAF],
    [at + 6, tupleBytes],
  ])
    page.writeUInt16LE(value!, offset);
  setItemId(page, 1, at, flags, 16);
  return page;
}

function deleted(xmax: number, pruneXid: number, { specialBytes = 0, infomask = 0 } = {}): Buffer {
  const [page, at] = [pageWith(specialBytes), 8000];
  page.writeUInt16LE(28, 12);
  setItemId(page, 1, at, LP_NORMAL, 32);
  page.writeUInt32LE(xmax, at + 4);
  page.writeUInt16LE(infomask, at + 20);
  setPdPruneXid(page, pruneXid);
  return page;
}

const HEAP = pageWith(0);
const OTHER = pageWith(8);

function listOf(block: number): Buffer {
  const list = new BlockList();
  list.add({ ...REL, relNumber: 19_999 }, 0, 10 ** 6);
  list.add(REL, block, block);
  return list.bytes;
}

const assertSame = (found: Buffer, expected: Buffer): void =>
  assert.ok(found.equals(expected), 'other pages were read');

describe("a read of a lender's files", () => {
  const temp = useDirectory('for each test');
  let program: string;
  let agent: PageAgent;
  let loans: LoanFiles;
  let readLsn: ReadLsn;
  let driver: Driver;

  before(async () => (program = await compileDriver()));
  after(() => program && fs.rmSync(path.dirname(program), { recursive: true }));
  beforeEach(async () => {
    for (const run of ['own', 'lender']) fs.mkdirSync(at(run));
    for (const run of ['own', 'lender'])
      for (const file of [FILE, `${FILE}.1`, 'base/5/1259'])
        new RemoteFiles(at(run, 'data'), at(run, 'maps'), null).create(file, BLOCKS, { hasStamps: true });
    const fetch = (_file: string, _first: number, count: number): Promise<Buffer> =>
      Promise.resolve(Buffer.alloc(count * BLCKSZ, STORED));
    agent = new PageAgent(
      { fetch, putFile: () => Promise.reject(new Error('not expected')) },
      { socketPath: at('agent'), maps: new MapFiles(at('own/maps')) },
    );
    await agent.start();
    loans = new LoanFiles(at('own/maps'), null, false);
    readLsn = new ReadLsn(at('own/maps'), null, POINT);
    fs.writeFileSync(at('sweeps'), Buffer.alloc(8));
    const places = {
      dataDir: at('own/data'),
      mapsDir: at('own/maps'),
      agentSocket: at('agent'),
      sweeps: at('sweeps'),
    };
    const env = {
      ...process.env,
      ...pageinEnvironment({ ...places, library: await testedLibrary(), timeoutMs: 10_000 }),
    };
    driver = new Driver(spawn(program, { cwd: places.dataDir, env }));
    await publish();
  });
  afterEach(async () => {
    await driver.end();
    await agent.close();
  });

  const at = (...parts: string[]): string => temp.path(...parts);
  const loan = (terms: Partial<Loan> = {}): Loan => ({
    runDir: at('lender'),
    point: POINT,
    isPrimary: true,
    excluded: [],
    ...terms,
  });
  const publish = (terms: Partial<Loan> = {}): Promise<void> => loans.publish([loan(terms)]);

  function withFile<T>(file: string, use: (fd: number) => T): T {
    const fd = fs.openSync(at(file), 'r+');
    try {
      return use(fd);
    } finally {
      fs.closeSync(fd);
    }
  }

  const put = (file: string, offset: number, bytes: Buffer): number =>
    withFile(file, (fd) => fs.writeSync(fd, bytes, 0, bytes.length, offset));

  function lend(block: number, { page = HEAP, stamp = POINT as number, file = FILE } = {}): void {
    put(`lender/data/${file}`, block * BLCKSZ, page);
    put(`lender/maps/${file}`, block, Buffer.of(PRESENT));
    withFile(`lender/maps/${file}`, (fd) => writeStamp(fd, block, page, stamp));
  }

  async function read(block: number, { count = 1, file = FILE } = {}): Promise<Buffer> {
    const fd = await driver.call(`open ${file} r`);
    const [size, ...runs] = (await driver.call(`pread ${fd} ${count * BLCKSZ} ${block * BLCKSZ}`)).split(' ');
    assert.notEqual(size, '-1', driver.said);
    return Buffer.concat(runs.map((run) => Buffer.alloc(Number(run.split('x')[1]), parseInt(run, 10))));
  }

  it('takes the blocks that it can, keeps none of them, and asks the agent only for the others', async () => {
    for (const block of [4500, 4502, 4503]) lend(block);
    assertSame(await read(4500, { count: 5 }), Buffer.concat([HEAP, STORED, HEAP, HEAP, STORED]));
    assert.equal(agent.counters.blocksServed, 2);
    await read(4500);
    assert.equal(loans.borrowedBlocks, 4);
    assert.deepEqual(
      [...fs.readFileSync(at('own/maps', FILE)).subarray(4500, 4503)],
      [REMOTE, PRESENT, REMOTE],
    );
    const fds = `/proc/${driver.child.pid}/fd`;
    assert.ok(!fs.readdirSync(fds).some((fd) => fs.readlinkSync(`${fds}/${fd}`).includes('lender/data')));
  });

  it('keeps a block that a scan cannot borrow only at the second scan', async () => {
    for (const block of [8, 9, 10, 12, 13, 14, 15]) lend(block);
    for (const mark of [REMOTE, PRESENT]) {
      assertSame(
        (await read(8, { count: 8 })).subarray(3 * BLCKSZ, 5 * BLCKSZ),
        Buffer.concat([STORED, HEAP]),
      );
      assert.equal(fs.readFileSync(at('own/maps', FILE))[11], mark);
    }
  });

  it("clears the hint for pruning only for a scan, and only in a heap's page", async () => {
    const others = [deleted(700, 701), deleted(700, 700, { specialBytes: 8 }), HEAP, HEAP, HEAP, HEAP];
    const pages = (hint: number): Buffer[] => [
      deleted(700, hint),
      deleted(3, hint, { infomask: XMAX_IS_MULTI }),
      ...others,
    ];
    for (const [block, page] of pages(700).entries()) lend(block, { page });
    assertSame(await read(0, { count: 8 }), Buffer.concat(pages(0)));
    assertSame(await read(0), deleted(700, 700));
  });

  it('fetches the neighbours of a block only where it cannot borrow most of them', async () => {
    for (const first of [0, 32]) await read(first, { count: 32 });
    for (let block = 128; block < 150; block++) lend(block);
    await read(155);
    assert.equal(agent.counters.blocksServed, 64 + 1);
    await read(200);
    assert.equal(agent.counters.blocksServed, 64 + 1 + 32);
  });

  const MISSES: Record<string, () => unknown> = {
    'its stamp is after the branch point': () => lend(3, { stamp: POINT + 8 }),
    'it was fetched as of an unknown LSN': () => lend(3, { stamp: STAMP_FETCHED }),
    'the lender has marked it as absent': () => put(`lender/maps/${FILE}`, 3, Buffer.of(REMOTE)),
    'it does not match its checksum': () => put(`lender/data/${FILE}`, 3 * BLCKSZ + 5000, Buffer.of(1)),
    'its file was truncated': () => fs.truncateSync(at('lender/data', FILE), 3.5 * BLCKSZ),
    'its map was truncated': () => fs.truncateSync(at('lender/maps', FILE), 100),
    "the lender's next run has claimed the files": () => fs.renameSync(at('lender/data/base'), at('kept')),
    'its page was never logged': () => lend(3, { page: pageWith(0, 1) }),
    'it has dead marks, and only looks like a B-tree': () => lend(3, { page: leaf(LP_DEAD, 24) }),
    'the borrower has changed and evicted it': async () => {
      await driver.call(`pwrite ${await driver.call(`open ${FILE} w`)} ${BLCKSZ} ${3 * BLCKSZ} 7`);
      put('sweeps', 0, Buffer.of(1));
      put(`own/maps/${FILE}`, 3, Buffer.of(REMOTE));
    },
  };
  for (const [reason, cause] of Object.entries(MISSES))
    it(`leaves a block to storage when ${reason}`, async () => {
      lend(3);
      assertSame(await read(3), HEAP);
      await cause();
      assertSame(await read(3), STORED);
    });

  it('respects each list of a loan, in any segment, and then tries the next loan', async () => {
    const file = `${FILE}.1`;
    for (const block of [3, 4, 5]) lend(block, { file });
    const excluded = [listOf(RELSEG_SIZE + 3), listOf(4), listOf(RELSEG_SIZE + 5)];
    await loans.publish([loan({ excluded: [BlockList.ofDatabases([16_000, 5, 1])] }), loan({ excluded })]);
    assertSame(await read(3, { count: 3, file }), Buffer.concat([STORED, HEAP, STORED]));
  });

  it("prefers the borrower's own block, and ends where its file does", async () => {
    for (const block of [3, 4, BLOCKS]) lend(block);
    await driver.call(`pwrite ${await driver.call(`open ${FILE} w`)} ${BLCKSZ} ${3 * BLCKSZ} 9`);
    assertSame(await read(3, { count: 2 }), Buffer.concat([Buffer.alloc(BLCKSZ, 9), HEAP]));
    assert.equal((await read(BLOCKS)).length, 0);
  });

  it('takes no catalog, no metapage and no dead mark, and from a standby only tables and B-trees', async () => {
    await publish({ isPrimary: false });
    for (const [block, page] of [OTHER, OTHER, leaf(LP_DEAD), HEAP, OTHER].entries()) lend(block, { page });
    assertSame(await read(2, { count: 3 }), Buffer.concat([leaf(LP_NORMAL), HEAP, STORED]));
    await publish();
    assertSame(await read(0, { count: 2 }), Buffer.concat([STORED, OTHER]));
    lend(3, { file: 'base/5/1259' });
    assertSame(await read(3, { file: 'base/5/1259' }), STORED);
  });

  it('stamps a fetched block with the highest LSN at which the daemon has read', async () => {
    await read(0);
    for (const one of [POINT + 16, POINT + 8]) readLsn.raise(lsn(one));
    await read(1);
    assert.deepEqual([0, 1].map(withFile(`own/maps/${FILE}`, (fd) => readStamps(fd, 2))), [
      POINT,
      POINT + 16,
    ]);
  });

  it('records a database in which the file of a dropped relation has stayed', async () => {
    fs.mkdirSync(at('own/data/base/6/20000'), { recursive: true });
    for (const file of ['base/6/20000', 'base/5/30000'])
      assert.match(await driver.call(`truncate ${file} 0`), /^-1/);
    assert.deepEqual(
      fs.readdirSync(at('own/maps')).filter((name) => name.startsWith('stale')),
      ['stale-6'],
    );
  });
});
