/** What is checked before an import, a first copy and a promotion, and which of the source's settings a move keeps. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { hasSignedChar, surveyDirectory, surveyServer } from '../../src/cluster/create/import-survey.js';
import type { FollowOptions } from '../../src/cluster/manager/follow.js';
import { freePort } from '../../src/cluster/ports.js';
import { giveTo } from '../../src/postgres/install.js';
import { libraryDirectory } from '../../src/postgres/inventory.js';
import { errorMessage } from '../../src/base/errors.js';
import { aurora, PROGRAM } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { PASSWORD, startFollowedServer, type FollowedServer } from '../helpers/followed-server.js';
import { TEST_MAJOR, testPostgres } from '../helpers/major.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { printOnFailure, succeeded, useDirectory } from '../helpers/fixture.js';

const env = { PGPASSWORD: PASSWORD };
const MISSING_LOCALE = "update pg_database set datctype = 'xx_ZZ.UTF-8' where datname = 'template0'";
const USUAL_LOCALE = "update pg_database set datctype = 'C' where datname = 'template0'";

function assertAll(text: string, patterns: readonly RegExp[]): true {
  for (const pattern of patterns) assert.match(text, pattern);
  return true;
}

describe('the checks of a move', function () {
  this.timeout(300_000);
  this.bail(true);
  let source: FollowedServer;
  let cluster: TestCluster;
  /** The source's postgresql.conf, which is outside its data directory. */
  const temp = useDirectory();
  let conf: string;
  const configure = (values: Record<string, string>): Promise<void> =>
    fs.appendFile(
      conf,
      Object.entries(values)
        .map(([name, value]) => `${name} = '${value}'\n`)
        .join(''),
    );

  /** "postgres" cannot always log in. */
  const asAdmin = async (...texts: string[]): Promise<void> => {
    const client = new pg.Client({
      host: source.socketDir,
      port: source.port,
      user: 'admin',
      database: 'postgres',
    });
    await client.connect();
    try {
      for (const text of texts) await client.query(text);
    } finally {
      await client.end();
    }
  };
  const follow = async (more: FollowOptions = {}): Promise<string> => {
    const lines: string[] = [];
    const options = { env, port: await freePort(), storageNodes: 1, checkpoint: 'fast' as const, ...more };
    await cluster.manager.follow.start(source.url, { ...options, warn: (line) => lines.push(line) });
    cluster.poll();
    return lines.join('\n');
  };
  const shown = async (...names: string[]): Promise<unknown[]> =>
    Object.values(
      (
        await cluster.sql(`select ${names.map((name, i) => `current_setting('${name}') as c${i}`).join()}`)
      )[0]!,
    );
  const BREAK = [MISSING_LOCALE, "alter role app set session_preload_libraries = 'auto_explain', 'no such'"];
  const REPAIR = [USUAL_LOCALE, 'alter role app reset session_preload_libraries'];
  const NAMED = [
    /lacks locale "xx_ZZ.UTF-8", for database "template0"/,
    /lacks library "no such", for session_preload_libraries of role "app"/,
  ];
  const NO_LOGIN = /superuser "postgres", which has NOLOGIN/;

  before(async () => {
    conf = temp.path('postgresql.conf');
    await fs.writeFile(conf, '');
    for (const file of [temp.dir, conf]) await giveTo(await testPostgres(TEST_MAJOR), file);
    const settings = { config_file: conf, IntervalStyle: 'iso_8601' };
    source = await startFollowedServer({ settings }, [
      'create role replicator login replication in role pg_read_all_settings',
    ]);
    await source.sql('create role admin login superuser; create role app login; create table t (n int)');
    cluster = await TestCluster.place();
  });
  printOnFailure(() => (existsSync(cluster.layout.manifest) ? cluster.logs() : ''));
  after(async () => {
    await cluster.destroy();
    await source.destroy();
  });

  it('name a locale, a library and a superuser that cannot log in, before anything is copied', async () => {
    await asAdmin(...BREAK, 'alter role postgres nologin');
    const isNamed = (err: unknown): true => assertAll(errorMessage(err), [...NAMED, NO_LOGIN]);
    await assert.rejects(follow(), isNamed);
    await source.stop();
    const { obstacles } = await surveyDirectory(source.dataDir, () => Promise.resolve(source.install));
    isNamed(obstacles.join('\n'));
    const { status, stderr } = await aurora(['import', source.dataDir, '-D', cluster.layout.root]);
    assert.equal(status, 1);
    isNamed(stderr);
    assert.ok(!existsSync(cluster.layout.root));
    await source.start();
    await asAdmin(...REPAIR, 'alter role postgres login');
    assert.deepEqual(await source.sql('select from pg_replication_slots'), []);
  });

  it('advance the slot during the copy, which ends with its command', async () => {
    const root = path.join(cluster.root, 'killed');
    const args = [
      'follow',
      'start',
      source.url,
      '-D',
      root,
      '-c',
      'fast',
      '-r',
      '32',
      '-p',
      String(await freePort()),
    ];
    const child = spawn(process.execPath, [PROGRAM, ...args], {
      env: { ...process.env, ...env, TMPDIR: source.socketDir },
      stdio: 'ignore',
    });
    const exited = once(child, 'exit');
    const has = async (text: string): Promise<boolean> =>
      (await source.sql(`select from ${text}`)).length > 0;
    try {
      await eventually(
        'WAL is streamed',
        () => has("pg_stat_replication where state = 'streaming'"),
        120_000,
      );
      const [{ lsn }] = (await source.sql(
        'create table u (); select pg_current_wal_insert_lsn() as lsn',
      )) as [{ lsn: string }];
      await eventually('the slot advances', () =>
        has(`pg_replication_slots where slot_name like 'aurora%' and restart_lsn >= '${lsn}'`),
      );
    } finally {
      child.kill('SIGKILL');
      await exited;
    }
    await eventually(
      'the copy ends',
      async () => !(await has("pg_stat_activity where usename = 'replicator'")),
    );
    await source.sql('select pg_drop_replication_slot(slot_name) from pg_replication_slots');
  });

  it("take the running settings, without the source's key and the libraries that are missing", async () => {
    // The source finds this library in its working directory.
    const library = path.join(source.dataDir, 'agent.so');
    await fs.copyFile(path.join(await libraryDirectory(source.install), 'auth_delay.so'), library);
    const lines = {
      TimeZone: 'Asia/Tokyo',
      DateStyle: 'German, DMY',
      default_text_search_config: 'pg_catalog.german',
      search_path: 'shop, public',
      min_wal_size: '320MB',
      shared_preload_libraries: '../data/agent, auto_explain',
      session_preload_libraries: '../data/agent',
      ssl_ca_file: 'server.key.and.crt',
    };
    const pem = ['server.crt', 'server.key'].map((name) =>
      fs.readFile(path.join(source.dataDir, name), 'utf8'),
    );
    await fs.writeFile(path.join(source.dataDir, lines.ssl_ca_file), (await Promise.all(pem)).join(''), {
      mode: 0o600,
    });
    await configure({ ...lines, ssl_key_file: lines.ssl_ca_file, client_encoding: 'LATIN1' });
    await fs.appendFile(path.join(source.dataDir, 'postgresql.auto.conf'), "app.tenant = 'one'\n");
    await fs.appendFile(path.join(source.dataDir, 'postgresql.conf'), "bytea_output = 'escape'\n");
    for (const file of [library, path.join(source.dataDir, lines.ssl_ca_file)])
      await giveTo(source.install, file);
    await source.sql("alter role replicator set timezone = 'UTC'");
    await source.stop();
    await source.start();
    assertAll(await follow(), [
      /lacks library "..\/data\/agent"[^]*left out of shared_preload_libraries/,
      /self-signed certificate/,
      /left out ssl_ca_file/,
    ]);
    const expected = {
      ...lines,
      shared_preload_libraries: 'auto_explain',
      session_preload_libraries: '',
      ssl_ca_file: '',
      IntervalStyle: 'iso_8601',
      bytea_output: 'hex',
      ssl: 'on',
    };
    assert.deepEqual(await shown(...Object.keys(expected)), Object.values(expected));
    assert.equal((await cluster.psql(['-Atc', 'show client_encoding'])).trim(), 'LATIN1');
    const key = (await pem[1]!).split('\n')[1]!;
    const grep = promisify(execFile)('grep', ['-rlF', '-D', 'skip', '-e', key, cluster.layout.root]);
    assert.equal(
      await grep.then(
        ({ stdout }) => stdout,
        (err: { stdout: string }) => err.stdout,
      ),
      '',
    );
    const address = { host: '127.0.0.1', port: cluster.port, user: 'replicator', database: 'postgres' };
    const client = new pg.Client({ ...address, password: PASSWORD, ssl: { rejectUnauthorized: false } });
    await client.connect();
    await client.end();
  });

  it('name the settings that differ, while the source runs', async () => {
    await cluster.sql('alter system set max_locks_per_transaction = 70');
    await source.sql("alter system set app.tenant = 'two'");
    await configure({
      max_connections: '150',
      max_locks_per_transaction: '80',
      wal_level: 'logical',
      track_commit_timestamp: 'on',
      timezone: 'Europe/Paris',
    });
    await source.stop();
    await source.start();
    await source.sql('create table public.restarted ()');
    await eventually('the restart is replayed', () =>
      cluster.sql('table public.restarted').catch(() => false),
    );
    const { stderr } = succeeded(await aurora(['follow', 'promote', '--check', '-D', cluster.layout.root]));
    assertAll(stderr, [
      /has other settings.*timezone = 'Europe\/Paris'/,
      /has other settings.*app.tenant = 'two'/,
      /compare them yourself: the source's pg_hba.conf/,
      /left out the source's .*session_preload_libraries/,
    ]);
    assert.doesNotMatch(stderr, /datestyle|search_path|min_wal_size|client_encoding/i);
  });

  it('say so if replay on main is paused', async () => {
    await cluster.sql('select pg_wal_replay_pause()');
    await source.sql('create table public.paused ()');
    await eventually('it stalls', async () => (await cluster.manager.follow.status()).state === 'stalled');
    await assert.rejects(cluster.manager.follow.checkPromotion(), /stands still .* pg_wal_replay_resume/);
    await cluster.sql('select pg_wal_replay_resume()');
    await eventually(
      'it continues',
      async () => (await cluster.manager.follow.status()).state === 'streaming',
    );
  });

  it('refuse a promotion after which main would not work', async () => {
    const { follow: following } = cluster.manager;
    await asAdmin(...BREAK, "update pg_extension set extname = 'absent'");
    await source.stop();
    await assert.rejects(following.promote(), (err) =>
      assertAll(errorMessage(err), [...NAMED, /lacks extension absent/]),
    );
    await source.start();
    await asAdmin(...REPAIR, "update pg_extension set extname = 'plpgsql'", 'alter role postgres nologin');
    await eventually('it is replayed', () =>
      cluster.sql('select').then(
        () => false,
        (err) => /not permitted to log in/.test(errorMessage(err)),
      ),
    );
    await source.stop();
    await assert.rejects(following.promote(), { code: 'FOLLOW_OBSTACLE', message: NO_LOGIN });
  });

  it('leave a forced promotion with a primary that runs, and has the limits of the source', async () => {
    const { notice } = await cluster.manager.follow.promote({ force: true });
    assertAll(notice.join('\n'), [
      /had NOLOGIN/,
      /max_locks_per_transaction is 70 here, and 80 on the source/,
    ]);
    await cluster.sql('insert into public.t values (1)');
    await cluster.manager.restart();
    assert.deepEqual(
      await shown('max_connections', 'wal_level', 'track_commit_timestamp', 'max_locks_per_transaction'),
      ['150', 'logical', 'on', '70'],
    );
  });
});

describe('indexes that this host would sort differently', function () {
  this.timeout(120_000);

  it('are named for another version of ICU, from the files of a data directory', async () => {
    await using server = await startPlainPostgres();
    await server.sql(
      "create database words template template0 locale_provider icu icu_locale 'de' icu_rules '&a < z'",
    );
    await server.sql(
      "create database plain template template0 locale_provider builtin builtin_locale 'C.UTF-8'",
    );
    await server.sql("update pg_database set datcollversion = '1.2' where datname = 'words'");
    await server.stop();
    const { notes, obstacles } = await surveyDirectory(server.dataDir, () => Promise.resolve(server.install));
    assert.deepEqual(obstacles, []);
    assert.match(
      notes.join('\n'),
      /^ICU locale "de" has version 1.2 there, but [\d.]+ here, for database "words": REINDEX[^\n]*$/,
    );
  });

  it('are named for the trigrams of PostgreSQL 17 on another kind of processor', async () => {
    await using server = await startPlainPostgres({ postgresMajor: 17 });
    await server.sql(
      'create extension pg_trgm; create table t (s text); create index words on t using gin (s gin_trgm_ops)',
    );
    const notes = async (): Promise<string> =>
      (
        await surveyServer(
          (database) => server.client(database),
          () => Promise.resolve(server.install),
        )
      ).notes.join('\n');
    assert.doesNotMatch(await notes(), /trigrams/);
    const other = hasSignedChar(process.arch) ? 'aarch64' : 'x86_64';
    await server.sql(`create function public.version() returns text language sql return 'PostgreSQL 17.0 on ${other}-unknown-linux-gnu';
        alter database postgres set search_path = public, pg_catalog`);
    assert.match(await notes(), /sorts trigrams differently, for postgres.words: REINDEX/);
  });
});
