/**
 * Directories of databases and relation files that are made when they are first used: a process that asks for
 * one finds it as if it had been there from the beginning, and it is made once at most.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, promises as fs, readdirSync, rmSync } from 'node:fs';
import path from 'node:path';
import { defaultReadAhead } from '../../src/engine/policies/read-ahead.js';
import { pageinEnvironment } from '../../src/compute/pagein/build.js';
import { DatabaseDirectories } from '../../src/compute/pagein/database-directories.js';
import { LateFiles, MapFiles, RemoteFiles } from '../../src/compute/pagein/files.js';
import { PageAgent } from '../../src/compute/pagein/page-agent.js';
import { databaseDir, relationPath } from '../../src/engine/wal/relation-path.js';
import { packSorted } from '../helpers/sorted-forks.js';
import type { PackedManifest, RelationFork } from '../../src/engine/pages/types.js';
import { contentsOf } from '../../src/compute/run/data-dir.js';
import { testedLibrary } from '../helpers/cold-postgres.js';
import { FakePageSource } from '../helpers/fake-page-source.js';
import { TEST_MAJOR } from '../helpers/major.js';
import { compileDriver, Driver } from '../helpers/pagein-driver.js';
import { useDirectory } from '../helpers/fixture.js';

const BLOCK = 8192;

const file = (
  spcOid: number,
  dbOid: number,
  relNumber: number,
  fork: number,
  nblocks: number,
): RelationFork => ({
  spcOid,
  dbOid,
  relNumber,
  fork,
  nblocks,
});

/** Not in order: the list is. */
const FILES = [
  file(1663, 5, 200, 0, 3),
  file(1663, 5, 100, 1, 2),
  file(1663, 5, 100, 0, 20),
  file(1663, 16, 100, 0, 1),
  file(1664, 0, 1262, 0, 1),
  file(90000, 5, 100, 2, 1),
  file(1663, 5, 300, 0, 0),
];

describe('files that are created on first use', function () {
  const temp = useDirectory('for each test');
  let program: string;
  let library: string;
  let source: FakePageSource;
  let agent: PageAgent;
  let directories: DatabaseDirectories;
  /** Databases whose relations storage was asked for. */
  let asked: number[];
  let failure: Error | null;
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
    for (const fork of FILES) {
      const name = relationPath(fork, fork.fork, TEST_MAJOR);
      mkdirSync(temp.path('storage', path.dirname(name)), { recursive: true });
      const pages = Array.from({ length: fork.nblocks }, (_, b) => Buffer.alloc(BLOCK, b + 1));
      await fs.writeFile(temp.path('storage', name), Buffer.concat(pages));
    }
    for (const { spcOid, dbOid } of FILES)
      mkdirSync(temp.path('data', path.dirname(databaseDir(spcOid, dbOid, TEST_MAJOR))), {
        recursive: true,
      });
    const manifest = { relations: packSorted(FILES), databases: [{ spcOid: 1663, dbOid: 77 }] };
    const { frame, relations } = contentsOf(manifest as unknown as PackedManifest);
    asked = [];
    failure = null;
    directories = new DatabaseDirectories({
      dataDir: temp.path('data'),
      mapsDir: temp.path('maps'),
      owner: null,
      databases: frame.databases,
      relmaps: [],
      relations: (place) => {
        asked.push(place.dbOid);
        return failure ? Promise.reject(failure) : relations(place);
      },
      readFork: () => Promise.reject(new Error('nothing is unlogged here')),
    });
    source = new FakePageSource(temp.path('storage'));
    agent = new PageAgent(source, {
      socketPath: temp.path('agent'),
      directories,
      maps: new MapFiles(temp.path('maps')),
      readAhead: { policy: defaultReadAhead({ windowBlocks: 0 }) },
    });
    await agent.start();
  });

  afterEach(async () => {
    for (const driver of drivers.splice(0)) {
      driver.child.kill('SIGKILL');
      await driver.end();
    }
    await agent.close();
  });

  function drive(): Driver {
    const env = pageinEnvironment({
      library,
      dataDir: temp.path('data'),
      mapsDir: temp.path('maps'),
      agentSocket: temp.path('agent'),
      timeoutMs: 10_000,
    });
    const driver = new Driver(spawn(program, { cwd: temp.path('data'), env: { ...process.env, ...env } }));
    drivers.push(driver);
    return driver;
  }

  const isMade = (name: string): boolean => existsSync(temp.path('data', name));
  const names = async (d: Driver, directory: string): Promise<string[]> =>
    (await d.call(`list ${directory}`)).trim().split(' ').sort();

  it('exist with their length for stat, and are made when they are opened', async () => {
    const d = drive();
    assert.equal(await d.call('access base/5/100'), '0');
    assert.equal(await d.call('stat base/5/100'), String(20 * BLOCK));
    assert.equal(await d.call(`lstat ${temp.path('data/base/5/100_fsm')}`), String(2 * BLOCK));
    assert.equal(await d.call('stat global/1262'), String(BLOCK));
    assert.equal(isMade('base/5/100'), false);
    const fd = await d.call('open base/5/100 w');
    assert.equal(await d.call(`pread ${fd} ${BLOCK} ${7 * BLOCK}`), '8192 8x8192');
    assert.equal(await d.call('stat base/5/100'), String(20 * BLOCK));
    assert.deepEqual([isMade('base/5/100'), isMade('base/5/100_fsm')], [true, false]);
    assert.equal(source.asked.size, 1);
    assert.equal(await d.call('fopen base/16/100'), '8192 1x8192');
  });

  it('include the directory of a database, with its contents', async () => {
    const all = Array.from({ length: 6 }, drive);
    assert.equal(isMade('base/5'), false);
    const calls = [
      'access base/5',
      'stat base/5/100',
      'open base/5/100 r',
      'unlink base/5/7',
      'access base/5/PG_VERSION',
    ];
    const answers = await Promise.all(calls.map((call, i) => all[i]!.call(call)));
    assert.deepEqual([answers[0], answers[1]], ['0', String(20 * BLOCK)]);
    assert.match(answers[2]!, /^\d+$/);
    assert.deepEqual(answers.slice(3), Array(2).fill('-1 No such file or directory'));
    assert.deepEqual(asked, [5], 'storage is asked once');
    assert.deepEqual(await names(all[5]!, 'base/77'), [''], 'one without relations');
    assert.equal(await all[5]!.call('access base/78'), '-1 No such file or directory');
    assert.deepEqual(readdirSync(temp.path('data/base')).sort(), ['5', '77']);
  });

  it('report a directory that cannot be made as an error, not as missing', async () => {
    const d = drive();
    failure = new Error('no node can be asked');
    for (const call of [
      'access base/5',
      'stat base/5/100',
      'open base/5/100 r',
      'unlink base/5/100',
      'list base/5',
    ])
      assert.match(await d.call(call), /^-1 EIO/, call);
    failure = null;
    assert.equal(await d.call('stat base/5/100'), String(20 * BLOCK));
  });

  it('are only those on the list', async () => {
    const d = drive();
    for (const name of [
      'base/5/101',
      'base/5/100_vm',
      'base/5/100.1',
      'base/5/100x',
      'base/6/100',
      'global/100',
    ])
      for (const call of ['access', 'stat', 'unlink', 'open'])
        assert.equal(await d.call(`${call} ${name} r`), '-1 No such file or directory', `${call} ${name}`);
  });

  it('cannot be created again before they are removed, and are empty then', async () => {
    const d = drive();
    assert.equal(await d.call('open base/5/200 wcx'), '-1 File exists');
    assert.equal(await d.call('unlink base/5/200'), '0');
    assert.equal(await d.call('unlink base/5/100'), '0', 'one that was never made');
    for (const name of ['base/5/100', 'base/5/200']) {
      for (const call of ['access', 'stat', 'unlink', 'open'])
        assert.equal(await d.call(`${call} ${name} r`), '-1 No such file or directory', `${call} ${name}`);
      assert.match(await d.call(`open ${name} wcx`), /^\d+$/);
      assert.equal(await d.call(`stat ${name}`), '0');
    }
    assert.equal(source.asked.size, 0);
  });

  it('can be truncated and renamed', async () => {
    const d = drive();
    assert.equal(await d.call(`truncate base/5/100 ${BLOCK}`), '0');
    assert.equal(await d.call('stat base/5/100'), String(BLOCK));
    assert.equal(await d.call('rename base/5/200 base/16/100'), '0');
    assert.equal(await d.call('fopen base/16/100'), '24576 1x8192 2x8192 3x8192');
    assert.equal(await d.call('unlink base/16/100'), '0');
    assert.equal(await d.call('access base/16/100'), '-1 No such file or directory');
  });

  it('are listed once in their directory, made or not', async () => {
    const d = drive();
    const all = ['100', '100_fsm', '200', '300'];
    assert.deepEqual(await names(d, 'base/5'), all);
    await d.call('open base/5/100 r');
    await d.call('open base/5/999 wc');
    assert.deepEqual(await names(d, temp.path('data/base/5/')), [...all, '999']);
    await d.call('unlink base/5/200');
    await d.call('unlink base/5/100');
    assert.deepEqual(await names(d, 'base/5'), ['100_fsm', '300', '999']);
    assert.deepEqual(await names(d, 'global'), ['1262']);
  });

  it('are whole for many processes that open them at once', async () => {
    const all = Array.from({ length: 12 }, drive);
    await Promise.all(all.map((d) => d.call('access base/5')));
    const seen = await Promise.all(
      all.map(async (d, i) => {
        const fd = await d.call('open base/5/100 w');
        if (i === 0) await d.call(`pwrite ${fd} ${BLOCK} 0 99`);
        return d.call(`pread ${fd} ${BLOCK} ${19 * BLOCK}`);
      }),
    );
    assert.deepEqual(new Set(seen), new Set(['8192 20x8192']));
    const fd = await all[1]!.call('open base/5/100 r');
    assert.equal(await all[1]!.call(`pread ${fd} ${BLOCK} 0`), '8192 99x8192');
    assert.deepEqual(readdirSync(temp.path('maps/base/5')), ['100']);
  });

  it('can be made by the daemon before PostgreSQL runs', async () => {
    await directories.make('base/5');
    const late = LateFiles.open(temp.path('maps'), 'base/5');
    const files = new RemoteFiles(temp.path('data'), temp.path('maps'));
    for (const name of ['base/5/100_fsm', 'base/5/100_fsm', 'base/5/999']) late.make(name, files, TEST_MAJOR);
    assert.deepEqual(readdirSync(temp.path('data/base/5')), ['100_fsm']);
    const d = drive();
    assert.equal(await d.call('fopen base/5/100_fsm'), '16384 1x8192 2x8192');
    assert.equal(await d.call('unlink base/5/100_fsm'), '0');
    assert.equal(await d.call('access base/5/100_fsm'), '-1 No such file or directory');
  });
});
