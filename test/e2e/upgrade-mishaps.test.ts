/** Upgrades that are killed, or that meet a spread cluster, the wraparounds, or other hosts. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { Replacement } from '../../src/cluster/replace/journal.js';
import type { Upgraded } from '../../src/cluster/upgrade/upgrade.js';
import { aurora } from '../commands/cli.js';
import { credentials, giveTo } from '../../src/postgres/install.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { eventually, PATIENCE_MS, TestCluster, type TestClusterOptions } from '../helpers/cluster.js';
import { testPostgres } from '../helpers/major.js';
import { MembersRig } from '../helpers/members-rig.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { SmallDisk } from '../helpers/small-disk.js';
import { settled } from '../helpers/spread.js';
import { dataSteps } from '../helpers/sql-data.js';
import { schemaSteps } from '../helpers/sql-schema.js';
import { assertWhole, dumpOf, loadSteps, majorOn, NEW, OLD, UPGRADE, valueOn } from '../helpers/upgrade.js';
import { clusterOn, missingRows, statusOn, Writer } from '../hosts/cluster.js';
import { Hosts, whyNoHosts } from '../hosts/network.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

const WRAP = 2 ** 32;

/** The lines at which the command is killed before main has changed. */
const KILLS: readonly RegExp[] = [
  /rehearsing[^]*running pg_upgrade/,
  /stopping the server/,
  /stopping the server[^]*reading the catalogs/,
  /stopping the server[^]*running pg_upgrade/,
  /stopping the server[^]*storing the new catalogs/,
];

/** Moves the counters of transactions and multixacts, which may advance by less than 2^31 at a time. */
async function advanceTo(server: PlainPostgres, next: number): Promise<void> {
  const { install, dataDir } = server;
  await server.stop();
  const options = ['-x', next, '-m', `${next},${next}`, '-O', next, '-o', next, dataDir].map(String);
  execFileSync(path.join(install.bindir, 'pg_resetwal'), options, credentials(install));
  const entriesPerPage = { pg_xact: 32768, 'pg_multixact/offsets': 2048, 'pg_multixact/members': 1636 };
  for (const [dir, entries] of Object.entries(entriesPerPage)) {
    const segment = Math.floor(next / entries / 32);
    const file = path.join(dataDir, dir, segment.toString(16).toUpperCase().padStart(4, '0'));
    await fs.writeFile(file, Buffer.alloc(32 * 8192));
    await giveTo(install, file);
  }
  await server.start();
  await server.sql('alter database template0 allow_connections true');
  for (const database of ['postgres', 'template0', 'template1']) await server.sql('vacuum freeze', database);
  await server.sql('alter database template0 allow_connections false');
}

describe('e2e: an upgrade', function () {
  this.timeout(PATIENCE_MS * 20);
  let cluster: TestCluster | undefined;
  let rig: MembersRig;

  async function begin(options: TestClusterOptions): Promise<TestCluster> {
    cluster = await TestCluster.start({ postgresMajor: OLD, ...options });
    rig = await MembersRig.of(cluster);
    return cluster;
  }

  printOnFailure(() => cluster?.logs(20));
  afterEach(async () => {
    await cluster?.destroy();
    cluster = undefined;
  });

  it('that is killed at any step leaves one main, and is finished by the same command', async () => {
    const main = await begin({ storageNodes: 1 });
    await loadSteps(main, []);
    await main.sql('create database words template template0 encoding utf8');
    await main.sql(
      `create extension amcheck; create extension ltree; create table tree (place ltree); create index by_place on tree (place)`,
      'words',
    );
    const dump = await dumpOf(main);
    const majorOfMain = async (): Promise<number> =>
      JSON.parse(await rig.aurora('branch', 'get', 'main', '--json')).postgresMajor;
    for (const line of KILLS) {
      await rig.killedAt(line, ...UPGRADE);
      assert.equal(await majorOfMain(), OLD, String(line));
    }
    await rig.killedAt(/is kept as branch/, ...UPGRADE);
    const replacements = path.join(main.layout.root, 'replacements');
    const file = path.join(replacements, (await fs.readdir(replacements))[0]!);
    const journal = await fs.readFile(file, 'utf8');
    const { temporary, running, exchange, upgraded } = JSON.parse(journal) as Replacement;
    // What release 0.7 leaves.
    const earlier = JSON.stringify({ branch: temporary, running, mainId: exchange!.formerId, upgraded });
    const { stoppedMs, cautions = [] } = JSON.parse(await rig.aurora(...UPGRADE, '--json')) as Upgraded;
    assert.equal(stoppedMs, null, 'main had changed already');
    assert.deepEqual(
      cautions.map(({ kind, objects }) => [kind, objects]),
      [['reindex', ['public.by_place']]],
    );
    // As if it had been killed at its last step, for the other commands that finish it.
    for (const args of [UPGRADE, ['start', '--silent'], ['psql', '-c', 'select']]) {
      if (args[0] === 'start') await fs.writeFile(path.join(main.layout.root, 'upgrade.json'), earlier);
      else await fs.writeFile(file, journal);
      const { stdout, stderr } = succeeded(await aurora(args, { env: { AURORA_HOME: main.layout.root } }));
      assert.match(stderr, /warning: database "words": .*by_place/);
      assert.match(stdout + stderr, /"words":\n {2}REINDEX INDEX CONCURRENTLY public\.by_place;/);
    }
    assert.equal(await majorOn(main), NEW);
    await assertWhole(main, dump);
    assert.equal(JSON.parse(await rig.aurora('branch', 'list', '--json')).branches.length, 1);

    for (const line of [/stopping the server/, /is kept as branch/])
      await rig.killedAt(line, 'upgrade', '--undo');
    await rig.aurora('upgrade', '--undo');
    assert.equal(await majorOn(main), OLD);
    await assertWhole(main, dump);
  });

  it('that meets a full disk says so, and starts main again', async () => {
    const main = (cluster = await TestCluster.create({ postgresMajor: OLD, storageNodes: 1 }));
    const { id, dir } = main.storageNodes[0]!;
    const disk = await SmallDisk.create(dir, main.root, 400);
    try {
      await withEnvironment(disk.environment, () => main.startStorage(id));
      await main.start();
      let said = '';
      const { status, stderr } = await aurora(UPGRADE, {
        env: { AURORA_HOME: main.layout.root },
        started: (child) =>
          child.stdout!.on('data', (text: unknown) => {
            if (/stopping the server[^]*running pg_upgrade/.test((said += String(text)))) disk.fill();
          }),
      });
      assert.equal(status, 1);
      assert.match(stderr, /error: the disk of storage node \w+ is full/);
      disk.empty();
      await eventually('main runs', () =>
        majorOn(main).then(
          (major) => major === OLD,
          () => false,
        ),
      );
    } finally {
      disk.empty();
      await main.stop('immediate');
      disk.destroy();
    }
  });

  it('of a spread cluster is whole, also after a node is replaced', async () => {
    const main = await begin({ storageNodes: 4, copies: 3 });
    await loadSteps(main, [...schemaSteps, ...dataSteps]);
    const dump = await dumpOf(main);
    await rig.aurora(...UPGRADE);
    await assertWhole(main, dump);
    await rig.aurora('storage', 'replace', '2', '--delete-data');
    await settled(main);
    await main.stop();
    await main.eraseCompute();
    await main.start();
    assert.equal(await majorOn(main), NEW);
    await assertWhole(main, dump);
    await rig.aurora('upgrade', '--undo');
    await assertWhole(main, dump);
  });

  it('crosses the wraparound of transaction IDs, near those of multixacts and OIDs', async () => {
    const plain = await startPlainPostgres({ postgresMajor: OLD });
    let main: TestCluster;
    try {
      for (const next of [1.5e9, 3e9, WRAP - 2000]) await advanceTo(plain, next);
      await plain.stop();
      main = await begin({ storageNodes: 1, pgdata: plain.dataDir });
    } finally {
      await plain.destroy();
    }
    await loadSteps(main, []);
    /** Each transaction leaves a multixact in a row. */
    const lock = (until: string): Promise<unknown> =>
      main.sql(`do $$ declare n int := 0; begin while ${until} loop n := n + 1;
        perform from locked where id = n % 50 for share;
        begin update locked set times = times + 1 where id = n % 50; exception when others then raise; end;
        commit; end loop; end $$`);
    const nextXid = 'pg_snapshot_xmax(pg_current_snapshot())::text::bigint';
    await main.sql('create table locked as select g as id, 0 as times from generate_series(0, 49) g');
    await lock(`${nextXid} < ${WRAP - 20}`);
    const dump = await dumpOf(main);
    assert.ok(Number(await valueOn(main, `select ${nextXid}`)) < WRAP);
    await rig.aurora(...UPGRADE);
    assert.ok(Number(await valueOn(main, `select ${nextXid}`)) > WRAP);
    await assertWhole(main, dump);

    await lock('n < 2500');
    await main.sql('select lo_unlink(lo_create(0)) from generate_series(1, 2500)');
    await main.sql('vacuum');
    const later = await dumpOf(main);
    await main.stop();
    await main.eraseCompute();
    await main.start();
    const small =
      'select next_multixact_id::text::bigint < 9999 and next_oid < 99999 from pg_control_checkpoint()';
    assert.equal(await valueOn(main, small), 't');
    await assertWhole(main, later);
  });

  it('on three hosts needs the programs on each, and keeps every commit', async function () {
    if (whyNoHosts() !== null) this.skip();
    const hosts = await Hosts.create(3);
    try {
      const { bindir } = await testPostgres({ postgresMajor: NEW });
      const partial = path.join(hosts.root, 'bin');
      await fs.mkdir(partial);
      await fs.symlink(path.join(bindir, 'postgres'), path.join(partial, 'postgres'));
      hosts.export(3, { AURORA_PG_BINDIR: partial });
      await clusterOn(hosts, 3, [], [`--pg-version=${OLD}`]);
      await assert.rejects(
        hosts.aurora(2, ...UPGRADE),
        /on 10\.66\.0\.3: .*initdb[^]*the primary, .* is on 10\.66\.0\.1/,
      );
      await fs.rm(partial, { recursive: true });
      await fs.symlink(bindir, partial);
      const writer = await Writer.start(hosts, 3, 3);
      const written = await hosts.aurora(1, ...UPGRADE).then(() => writer.stop());
      assert.equal(await missingRows(hosts, 2, written), 0);
      for (const [args, major] of [
        [UPGRADE, NEW],
        [['upgrade', '--undo'], OLD],
      ] as const) {
        await hosts.aurora(1, ...args);
        await eventually('all computes run', async () =>
          (await statusOn(hosts, 3)).computes.every(({ state }) => state === 'running'),
        );
        assert.match(await hosts.aurora(3, 'psql', '-Atc', 'show server_version'), new RegExp(`^${major}`));
      }
    } catch (err) {
      console.error(await hosts.computeLogs([1, 2, 3], 30));
      throw err;
    } finally {
      await hosts.destroy();
    }
  });
});
