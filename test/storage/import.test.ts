/**
 * Proves that a storage node made from a data directory holds exactly what its files hold: every block of
 * every permanent relation, SLRU pages, maps, prepared transactions, settings, and the WAL up to its last
 * checkpoint. And that what cannot be imported is refused with nothing left behind.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { RELSEG_SIZE } from '../../src/engine/page/constants.js';
import { buildControlFile, parseControlFile, walFileName } from '../../src/engine/control/index.js';
import type { RunDirs } from '../../src/compute/dirs.js';
import { contentsOf, synthesizeDataDir, type SynthesisInput } from '../../src/compute/run/data-dir.js';
import { isDbError } from '../../src/base/errors.js';
import { LogStore } from '../../src/engine/log/index.js';
import { packSorted } from '../helpers/sorted-forks.js';
import { PageStore } from '../../src/engine/pages/store.js';
import type { DataDirManifest } from '../../src/engine/pages/types.js';
import { crc32c } from '../../src/engine/wal/crc32c.js';
import { buildDirectory } from '../../src/storage/import/build-directory.js';
import {
  openSourceCluster,
  type ImportProgress,
  type ImportResult,
} from '../../src/storage/import/import.js';
import { readSlrus } from '../engine/control/fold.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { useDirectory } from '../helpers/fixture.js';
import { LOG_DIRECTORY, PAGES_DIRECTORY } from '../../src/storage/directories.js';
import { createNode } from '../helpers/create-node.js';

const OWNER = { nodeId: 'n1', volumeId: 'v1' };

describe('the import of a data directory', function () {
  this.timeout(60_000);
  let server: PlainPostgres;
  const temp = useDirectory();

  before(async () => {
    server = await startPlainPostgres({
      checksums: true,
      settings: { max_prepared_transactions: '5', restore_command: 'false' },
    });
    await server.stop();
    await server.promote();
  });

  after(() => server.destroy());

  describe('that was stopped cleanly', () => {
    let dir: string;
    let result: ImportResult;
    let pages: PageStore;
    let unlogged: string;
    const progress: ImportProgress[] = [];

    before(async () => {
      const c = await server.client();
      for (const sql of [
        'CREATE TABLE big AS SELECT i, repeat(md5(i::text), 20) AS v FROM generate_series(1, 20000) i',
        'CREATE UNIQUE INDEX ON big (i)',
        'VACUUM big',
        'CREATE UNLOGGED TABLE volatile (i int PRIMARY KEY)',
        'INSERT INTO volatile SELECT generate_series(1, 1000)',
        'VACUUM volatile',
        'CREATE TEMP TABLE temporary (i int)',
        'CREATE DATABASE other',
        "ALTER SYSTEM SET work_mem = '5MB'",
        'SET allow_in_place_tablespaces = on',
        "CREATE TABLESPACE inplace LOCATION ''",
        'CREATE TABLE away (i int) TABLESPACE inplace',
        'INSERT INTO away VALUES (1)',
        "BEGIN; INSERT INTO big VALUES (-1, 'prepared')",
        "PREPARE TRANSACTION 'p'",
      ])
        await c.query(sql);
      const { rows } = await c.query<{ path: string }>("SELECT pg_relation_filepath('volatile') AS path");
      unlogged = rows[0]!.path;
      await c.end();
      await server.stop();
      // Leftovers of a crashed backend, which PostgreSQL removes at its next start.
      await fs.writeFile(
        path.join(server.dataDir, path.dirname(unlogged), 't3_16400'),
        Buffer.alloc(8192, 1),
      );
      await fs.mkdir(path.join(server.dataDir, 'base', 'pgsql_tmp'), { recursive: true });
      await fs.writeFile(path.join(server.dataDir, 'base', 'pgsql_tmp', 'pgsql_tmp1.0'), 'x');
      dir = temp.path('node');
      await fs.mkdir(`${dir}.partial/pages`, { recursive: true }); // an attempt that crashed
      await fs.writeFile(`${dir}.partial/pages/CURRENT`, 'half');
      const cluster = await openSourceCluster(server.dataDir);
      result = await createNode({ dir, ...OWNER }, cluster, (p) => progress.push(p));
      pages = await PageStore.open(path.join(dir, PAGES_DIRECTORY));
    });

    after(() => pages.close());

    it('keeps every block of every relation that is not temporary, and no other', async () => {
      const expected = new Map<string, string>();
      const initForks = new Set<string>();
      const walk = async (relDir: string, spcOid: number, dbOid: number): Promise<void> => {
        for (const name of await fs.readdir(path.join(server.dataDir, relDir))) {
          const [, rel, suffix] = /^(\d+)(?:_(fsm|vm|init))?$/.exec(name) ?? [];
          if (rel === undefined) continue;
          const fork = ['', 'fsm', 'vm', 'init'].indexOf(suffix ?? '');
          if (fork === 3) initForks.add(`${spcOid}/${dbOid}/${rel}`);
          expected.set(`${spcOid}/${dbOid}/${rel}/${fork}`, path.join(server.dataDir, relDir, name));
        }
      };
      await walk('global', 1664, 0);
      for (const db of await fs.readdir(path.join(server.dataDir, 'base')))
        if (/^\d+$/.test(db)) await walk(`base/${db}`, 1663, Number(db));
      for (const spc of await fs.readdir(path.join(server.dataDir, 'pg_tblspc')))
        for (const db of await fs.readdir(path.join(server.dataDir, 'pg_tblspc', spc, 'PG_18_202506291')))
          await walk(`pg_tblspc/${spc}/PG_18_202506291/${db}`, Number(spc), Number(db));
      assert.equal(initForks.size, 2);

      const manifest = pages.manifest(result.lsn);
      const found = manifest.relations.map((r) => `${r.spcOid}/${r.dbOid}/${r.relNumber}/${r.fork}`);
      assert.deepEqual(found.sort(), [...expected.keys()].sort());
      let blocks = 0;
      for (const rel of manifest.relations) {
        const key = `${rel.spcOid}/${rel.dbOid}/${rel.relNumber}/${rel.fork}`;
        const file = await fs.readFile(expected.get(key)!);
        assert.equal(rel.nblocks * 8192, file.length, key);
        assert.equal(pages.relationSize(rel, rel.fork, result.lsn), rel.nblocks);
        if (file.length > 0) {
          const kept = pages.getPages(rel, rel.fork, 0, rel.nblocks, result.lsn);
          assert.ok(kept.equals(file), `${key}: blocks differ`);
        }
        blocks += rel.nblocks;
      }
      assert.ok(blocks > 5000, `${blocks} blocks`);
      assert.equal(result.forks, found.length);
      assert.equal(progress[progress.length - 1]?.pagesDone, result.pages);
      assert.ok(progress.every((p) => p.pagesDone <= p.pagesTotal));
    });

    it('keeps SLRUs, databases, maps, prepared transactions and settings', async () => {
      const manifest = pages.manifest(result.lsn);
      for (const [slru, files] of await readSlrus(server.dataDir))
        for (const [pageno, page] of files)
          assert.deepEqual(pages.getSlruPage(slru, pageno, result.lsn), page, `${slru} ${pageno}`);
      assert.deepEqual(
        manifest.slrus.flatMap(({ slru, ranges }) => ranges.map((range) => [slru, ...range])).sort(),
        [
          ['multixact_members', 0, 0],
          ['multixact_offsets', 0, 0],
          ['xact', 0, 0],
        ],
      );
      assert.equal(manifest.databases.length, 4);
      assert.ok(manifest.databases.every(({ spcOid }) => spcOid === 1663)); // away/ is no database of its own
      assert.equal(manifest.tablespaces.length, 1);
      assert.equal(manifest.relmaps.length, 5);
      for (const { dbOid, data } of manifest.relmaps) {
        const map = path.join(server.dataDir, dbOid === 0 ? 'global' : `base/${dbOid}`, 'pg_filenode.map');
        assert.deepEqual(data, await fs.readFile(map));
      }
      const [prepared] = manifest.twoPhase;
      const [name] = await fs.readdir(path.join(server.dataDir, 'pg_twophase'));
      assert.equal(prepared!.fullXid, parseInt(name!, 16));
      const twoPhaseFile = await fs.readFile(path.join(server.dataDir, 'pg_twophase', name!));
      assert.deepEqual(prepared!.data, twoPhaseFile.subarray(0, -4));
      const files = [
        'pg_hba.conf',
        'pg_ident.conf',
        'pg_stat/pgstat.stat',
        'pg_wal/00000002.history',
        'postgresql.auto.conf',
        'postgresql.conf',
      ];
      assert.deepEqual(manifest.files.map((f) => f.name).sort(), ['aurora.unlogged', ...files]);
      for (const { name: file, content } of manifest.files.filter((f) => files.includes(f.name)))
        assert.deepEqual(content, await fs.readFile(path.join(server.dataDir, file)));
    });

    it('keeps the control state and the WAL up to the checkpoint', async () => {
      const control = parseControlFile(await fs.readFile(path.join(server.dataDir, 'global', 'pg_control')));
      const { state } = pages.controlSnapshot(result.lsn)!;
      assert.deepEqual(state, result.control);
      assert.equal(state.postgresMajor, 18);
      assert.deepEqual(state.checkpoint, control.checkpoint);
      assert.deepEqual([control.dataChecksumVersion, control.checkpoint.thisTimeLineId], [1, 2]);
      const built = buildControlFile(state, { checkpointLsn: control.checkpointLsn, timeSeconds: 1 });
      assert.equal(parseControlFile(built).dataChecksumVersion, 0, 'checksums are verified and then off');
      assert.equal(state.lastRecordLsn, control.checkpointLsn);
      assert.deepEqual(state.multixactOffsets, { lastInitialized: 0, preInitialized: -1 });
      assert.equal(pages.appliedLsn, result.lsn);
      await using log = await LogStore.open(path.join(dir, LOG_DIRECTORY), OWNER);
      assert.equal(log.endLsn, result.lsn);
      assert.equal(log.startLsn, control.checkpointLsn - (control.checkpointLsn % control.segmentSize));
      const segment = await fs.readFile(
        path.join(server.dataDir, 'pg_wal', walFileName(2, log.startLsn, control.segmentSize)),
      );
      assert.ok(log.read(log.startLsn, log.endLsn).equals(segment.subarray(0, log.endLsn - log.startLsn)));
    });

    const at = (name: string): string => temp.path('compute', name);
    const synthesis = (manifest: DataDirManifest): SynthesisInput => ({
      ...inDataDir(manifest),
      dirs: { data: at('data'), maps: at('maps') } as RunDirs,
      install: { bindir: '', version: String(result.control.postgresMajor), runAs: null },
      state: result.control,
      controlFile: Buffer.alloc(0),
      walSegments: [],
      keepStatistics: false,
      readFork: () => Promise.resolve(Buffer.alloc(0)),
    });

    const synthesize = async (manifest: DataDirManifest): ReturnType<typeof synthesizeDataDir> => {
      await fs.mkdir(at(''), { recursive: true });
      return synthesizeDataDir(synthesis(manifest));
    };

    const inDataDir = (manifest: DataDirManifest): Pick<SynthesisInput, 'manifest' | 'relations'> => {
      const { frame, relations } = contentsOf({ ...manifest, relations: packSorted(manifest.relations) });
      return { manifest: frame, relations };
    };

    it('gives data directories a history of their timeline, be it imported or not', async () => {
      const manifest = pages.manifest(result.lsn);
      const history = (): Promise<string> => fs.readFile(at('data/pg_wal/00000002.history'), 'utf8');
      await synthesize(manifest);
      assert.match(await history(), /^1\t/);
      await fs.rm(at(''), { recursive: true });
      await synthesize({ ...manifest, files: [] });
      assert.match(await history(), /^#.*\n$/, 'nothing but a remark');
      await fs.rm(at(''), { recursive: true });
    });

    it('lets others have their turn while files are made for many large relations', async () => {
      const manifest = pages.manifest(result.lsn);
      const first = manifest.relations.find(({ dbOid }) => dbOid !== 0)!;
      // Files of smaller ones are made when PostgreSQL asks for them.
      const nblocks = RELSEG_SIZE + 1;
      const more = Array.from({ length: 4000 }, (_, i) => ({ ...first, relNumber: 100_000 + i, nblocks }));
      let turns = 0;
      const other = setInterval(() => turns++, 0);
      try {
        const relations = [...manifest.relations, ...more];
        const directories = await synthesize({ ...manifest, relations });
        await directories.make(`base/${first.dbOid}`);
      } finally {
        clearInterval(other);
      }
      // They take 60 ms where files are made fastest.
      assert.ok(turns >= 5, `${turns} turns`);
      const directory = at(`data/base/${first.dbOid}`);
      assert.equal(
        (await fs.readdir(directory)).filter((name) => /^10\d{4}$/.test(name)).length,
        more.length,
      );
      await fs.rm(at(''), { recursive: true });
    });

    it('leaves no partial directory, and does not import over a node', async () => {
      assert.deepEqual(await fs.readdir(temp.dir), ['node']);
      const cluster = await openSourceCluster(server.dataDir);
      await assert.rejects(createNode({ dir, ...OWNER }, cluster), (err) =>
        isDbError(err, 'IMPORT_TARGET_EXISTS'),
      );
      assert.deepEqual(await fs.readdir(temp.dir), ['node']);
    });
  });

  describe('that cannot be imported', () => {
    const at = (name: string): string => path.join(server.dataDir, name);

    async function refused(code: string, hint: RegExp): Promise<void> {
      await assert.rejects(openSourceCluster(server.dataDir), (err) => {
        assert.ok(isDbError(err, code), String(err));
        assert.equal(err.reaction, 'usage');
        assert.match(err.hint ?? '', hint);
        return true;
      });
    }

    /** Changes a file for the time of `check`. */
    async function changed(
      name: string,
      change: (bytes: Buffer) => void,
      check: () => Promise<void>,
    ): Promise<void> {
      const original = await fs.readFile(at(name));
      const bytes = Buffer.from(original);
      change(bytes);
      try {
        await fs.writeFile(at(name), bytes);
        await check();
      } finally {
        await fs.writeFile(at(name), original);
      }
    }

    function sealControl(bytes: Buffer): void {
      bytes.writeUInt32LE(crc32c(bytes.subarray(0, 292)), 292);
    }

    it('is refused while the server runs, and when it has crashed', async () => {
      await server.start();
      await refused('IMPORT_RUNNING', /pg_ctl stop/);
      await server.sql("ROLLBACK PREPARED 'p'");
      await server.stop('immediate');
      await fs.rm(at('postmaster.pid'), { force: true });
      await refused('IMPORT_NOT_CLEAN', /Start it/);
      await server.start();
      await server.stop();
      await openSourceCluster(server.dataDir);
    });

    it('is refused with checksums of another kind, another catalog, or a damaged pg_control', async () => {
      await changed(
        'global/pg_control',
        (b) => sealControl((b.writeUInt32LE(2, 252), b)),
        () => refused('CONTROL_UNSUPPORTED', /pg_checksums --disable/),
      );
      await changed(
        'global/pg_control',
        (b) => sealControl((b.writeUInt32LE(1, 12), b)),
        () => refused('CONTROL_UNSUPPORTED', /PostgreSQL 17, 18 or 19/),
      );
      await changed(
        'global/pg_control',
        (b) => b.writeUInt32LE(7, 100),
        () => refused('CONTROL_BAD_CRC', /./),
      );
      await changed(
        'global/pg_control',
        (b) => b.writeUInt32LE(1300, 8),
        () => refused('CONTROL_VERSION', /./),
      );
      await changed(
        'PG_VERSION',
        (b) => b.write('16'),
        () => refused('IMPORT_NOT_A_CLUSTER', /18/),
      );
    });

    it('is refused with tablespaces elsewhere and as a standby', async () => {
      await fs.symlink(temp.dir, at('pg_tblspc/99999'));
      await refused('IMPORT_TABLESPACE', /pg_default/);
      await fs.rm(at('pg_tblspc/99999'));
      await fs.writeFile(at('standby.signal'), '');
      await refused('IMPORT_NOT_CLEAN', /promote/);
      await fs.rm(at('standby.signal'));
    });

    it('is refused when pg_control and WAL disagree', async () => {
      await changed(
        'global/pg_control',
        (b) => sealControl((b.writeUInt32LE(b.readUInt32LE(64) + 1, 64), b)),
        () => refused('IMPORT_NOT_CLEAN', /./),
      );
    });

    it('leaves nothing behind when a file turns out to be damaged', async () => {
      const cluster = await openSourceCluster(server.dataDir);
      const dir = temp.path('second');
      const map = 'base/1/pg_filenode.map';
      await changed(
        map,
        (b) => b.writeUInt32LE(1, 100),
        () => assert.rejects(createNode({ dir, ...OWNER }, cluster), (err) => isDbError(err, 'RELMAP_BAD')),
      );
      const catalog = 'global/1262';
      const whole = await fs.readFile(at(catalog));
      await fs.truncate(at(catalog), 8000);
      await assert.rejects(createNode({ dir, ...OWNER }, cluster), (err) =>
        isDbError(err, 'IMPORT_BAD_FILE'),
      );
      await fs.writeFile(at(catalog), whole);
      const table = 'base/1/1255';
      await changed(
        table,
        (b) => (b[5 * 8192 + 4000]! ^= 4),
        () =>
          assert.rejects(createNode({ dir, ...OWNER }, cluster), (err) => {
            assert.ok(isDbError(err, 'IMPORT_BAD_CHECKSUM'), String(err));
            return err.message.startsWith(`block 5 of ${at(table)} is damaged: it says`);
          }),
      );
      assert.deepEqual((await fs.readdir(temp.dir)).sort(), ['node']);
    });
  });

  describe('into a directory', () => {
    it('builds a directory in place of an empty one only', async () => {
      const dir = temp.path('built');
      await fs.mkdir(dir);
      await buildDirectory(dir, (partial) => fs.writeFile(path.join(partial, 'a'), 'b'));
      assert.equal(await fs.readFile(path.join(dir, 'a'), 'utf8'), 'b');
      await assert.rejects(
        buildDirectory(dir, () => Promise.resolve()),
        (err) => isDbError(err, 'IMPORT_TARGET_EXISTS'),
      );
    });
  });
});
