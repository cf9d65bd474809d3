// aurora import: a plain PostgreSQL with data, roles, settings and a renamed superuser, stopped and imported, has
// the same contents and settings; the original is untouched. A source that cannot be imported is refused with the
// reason, and leaves nothing.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import type { ImportSurvey } from '../../src/cluster/create/import-survey.js';
import { freePort } from '../../src/cluster/ports.js';
import { eventually } from '../helpers/cluster.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { aurora, mustRun } from './cli.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';

const run = promisify(execFile);

const SCHEMA = `
  create role keeper login password 'secret'; create role reader nologin;
  create table item (id int generated always as identity primary key, name text not null, price numeric(10,2), tags text[], doc jsonb);
  insert into item (name, price, tags, doc)
    select 'item ' || i, i / 3.0, array['t' || i % 7, 'all'], jsonb_build_object('n', i, 'even', i % 2 = 0) from generate_series(1, 5000) i;
  create index on item using gin (doc); create index on item (price) where price > 100;
  create view dear as select * from item where price > 1000;
  create materialized view per_tag as select t, count(*) from item, unnest(tags) t group by t;
  create function twice(n int) returns int language sql immutable as 'select n * 2';
  create table big (t text); alter table big alter t set storage external; insert into big select repeat('x', 100000) from generate_series(1, 5);
  create unlogged table scratch (n int); insert into scratch values (1);
  create sequence counted start 42; select nextval('counted');
  grant select on item to reader; comment on table item is 'what there is';
  alter role keeper set work_mem = '9MB'; create role other superuser login`;

describe('aurora import', function () {
  this.timeout(180_000);
  let server: PlainPostgres;
  const directory = useDirectory();
  let root: string;
  let primary: (sql: string) => Promise<string>;

  before(async () => {
    root = directory.path('cluster');
    // As PostgreSQL's initdb makes it, with data checksums, and promoted once.
    server = await startPlainPostgres({ checksums: true, settings: { restore_command: 'false' } });
    await server.stop();
    await server.promote();
  });
  after(async () => {
    await aurora(['stop', '-D', root, '-m', 'immediate']);
    await server?.destroy();
  });

  const psql = async (host: string, port: number, user: string, sql: string): Promise<string> =>
    (await run('psql', ['-XAtq', '-h', host, '-p', String(port), '-U', user, '-d', 'postgres', '-c', sql]))
      .stdout;
  const dump = async (host: string, port: number): Promise<string> => {
    // A fingerprint in plain SQL, which needs no pg_dump of the server's version.
    const args = ['-XAt', '-h', host, '-p', String(port), '-U', 'boss', '-d', 'postgres', '-f', '-'];
    const child = run('psql', args, { env: { ...process.env, PGOPTIONS: '-c search_path=public' } });
    child.child.stdin!.end(`
      select relname, relkind, reltuples from pg_class where relnamespace = 'public'::regnamespace order by 1;
      select pg_get_indexdef(indexrelid) from pg_index where indrelid = 'item'::regclass order by 1;
      copy (select * from item order by id) to stdout; copy (select md5(t), length(t) from big) to stdout;
      copy (select * from per_tag order by 1) to stdout; select pg_get_viewdef('dear'), twice(21), obj_description('item'::regclass);
      select rolname, rolsuper, rolcanlogin, rolpassword, rolconfig from pg_authid order by 1; select last_value, is_called from counted;
      select relacl from pg_class where relname = 'item'; select oid, datname, datcollate from pg_database order by 1; show work_mem; show ssl; show hash_mem_multiplier;
      set enable_seqscan = off; select count(*) from item where doc @> '{"even": true}'; select count(*) from item where price > 100;`);
    return (await child).stdout;
  };
  const refused = async (dir: string, says: RegExp, hint: RegExp): Promise<void> => {
    const { status, stderr } = await aurora(['import', dir, '-D', directory.path('none')]);
    assert.equal(status, 1, stderr);
    assert.match(stderr, says);
    assert.match(stderr, hint);
    assert.equal(existsSync(directory.path('none')), false);
  };

  it('refuses a running server, a directory that is not a data directory, and a server that was not stopped cleanly', async () => {
    await refused(server.dataDir, /error: a server may be running in /, /hint: .*pg_ctl stop/);
    await refused(
      directory.dir,
      /error: .* is not a PostgreSQL data directory/,
      /hint: Specify a data directory of PostgreSQL 17, 18 or 19/,
    );
    await server.stop('immediate');
    await fs.rm(path.join(server.dataDir, 'postmaster.pid'), { force: true });
    await refused(
      server.dataDir,
      /error: the cluster in .* was not shut down cleanly/,
      /hint: .*pg_ctl stop/,
    );
    await server.start();
  });

  it('makes a cluster with the same data, roles and settings', async () => {
    await server.sql(SCHEMA);
    const outside = directory.path('outside');
    await fs.mkdir(outside, { mode: 0o700 });
    await fs.chmod(directory.dir, 0o711);
    const owner = await fs.stat(server.dataDir);
    await fs.chown(outside, owner.uid, owner.gid);
    await server.sql(`create tablespace outside location '${outside}'`);
    await server.sql(
      "alter table big set tablespace outside; select pg_create_physical_replication_slot('standby')",
    );
    await server.sql("alter system set work_mem = '7MB'");
    await server.sql('alter system set wal_log_hints = on');
    // As PostgreSQL's manual sets up TLS, and a file beside the settings.
    const authority = await CertificateAuthority.create(directory.path('authority'), 'for clients');
    const { certFile } = await authority.issue('node:db', ['localhost']);
    const { uid, gid } = await fs.stat(path.join(server.dataDir, 'PG_VERSION'));
    for (const [name, content] of [
      ['server.crt', await fs.readFile(certFile)],
      ['server.key', await fs.readFile(certFile)],
      ['mine.conf', 'hash_mem_multiplier = 3\n'],
    ] as const) {
      await fs.writeFile(path.join(server.dataDir, name), content, { mode: 0o600 });
      await fs.chown(path.join(server.dataDir, name), uid, gid);
    }
    await fs.appendFile(path.join(server.dataDir, 'postgresql.conf'), "include 'mine.conf'\n");
    await server.sql('alter system set ssl = on');
    await server.sql('select pg_reload_conf()');
    await psql(server.socketDir, server.port, 'other', 'alter role postgres rename to boss');
    await fs.appendFile(
      path.join(server.dataDir, 'pg_hba.conf'),
      '# a rule of mine\nhost all reader 10.0.0.0/8 reject\n',
    );
    const { socketDir, port: plainPort, dataDir } = server;
    for (const sql of [
      'create unlogged table unused (n int); create unlogged sequence first; alter sequence first rename to "Next"',
      'vacuum full pg_namespace, pg_class',
      'begin; alter table scratch rename to undone; rollback',
    ])
      await psql(socketDir, plainPort, 'boss', sql);
    const before = await dump(socketDir, plainPort);
    assert.ok(
      before.length > 200_000 && /\n7MB\non\n3\n/.test(before),
      'the fingerprint has something to compare',
    );
    await psql(socketDir, plainPort, 'boss', 'checkpoint');
    for (const source of [dataDir, `host=${socketDir} port=${plainPort} user=boss dbname=postgres`]) {
      const checked = await mustRun(['import', '--check', source, '--json']);
      const { slots, unlogged, tablespaces, checksums, extensions } = JSON.parse(checked) as ImportSurvey;
      assert.deepEqual(
        [slots, unlogged, tablespaces, checksums, extensions.map(({ name }) => name)],
        [['standby'], ['postgres.public."Next"', 'postgres.public.scratch'], [outside], true, ['plpgsql']],
      );
      if (source === dataDir) assert.match(checked, /wal_log_hints = 'on' has no effect/);
    }
    await server.stop();
    const port = await freePort();
    const made = succeeded(await aurora(['import', dataDir, '-D', root, '-p', String(port), '--json']));
    assert.equal((JSON.parse(made.stdout) as { superuser: string }).superuser, 'boss');
    assert.doesNotMatch(made.stderr, /unlogged/);
    assert.match(made.stderr, /wal_log_hints = 'on' has no effect/);
    const started = succeeded(await aurora(['start', '-D', root]));
    assert.match(started.stderr, /wal_log_hints = 'on' has no effect/);
    const status = JSON.parse((await aurora(['status', '-D', root, '--json'])).stdout) as {
      socketDir: string;
    };
    assert.equal(await dump(status.socketDir, port), before);
    primary = (sql) => psql(status.socketDir, port, 'boss', sql);
    const hba = await fs.readFile(path.join(root, 'compute/compute1/pgdata/pg_hba.conf'), 'utf8');
    assert.match(hba, /# a rule of mine/);
    const written = await psql(
      status.socketDir,
      port,
      'boss',
      'insert into item (name) values (1) returning id; select count(*) from scratch',
    );
    assert.equal(written, '5001\n1\n', 'it continues where it was, and so does an unlogged table');
    assert.equal(
      await psql(
        status.socketDir,
        port,
        'boss',
        'show data_checksums; select timeline_id from pg_control_checkpoint()',
      ),
      'off\n2\n',
    );
    const history = await run('psql', [
      `host=${status.socketDir} port=${port} user=boss replication=true`,
      '-XAtc',
      'TIMELINE_HISTORY 2',
    ]);
    assert.match(history.stdout, /^00000002\.history\|1\t\w+\/\w+\t/, 'as a base backup asks for it');
  });

  it('makes a cluster on a later timeline that can have replicas', async () => {
    const replicaPort = await freePort();
    await mustRun(['replica', 'add', 'second', '-D', root, '-p', String(replicaPort)]);
    const { computes } = JSON.parse((await aurora(['status', '-D', root, '--json'])).stdout) as {
      computes: unknown[];
    };
    assert.equal(computes.length, 2);
    assert.equal(
      await psql('127.0.0.1', replicaPort, 'boss', 'select count(*), pg_is_in_recovery() from item'),
      '5001|t\n',
    );
    await primary('insert into item (name) values (2)');
    const seen = (): Promise<string> =>
      psql(
        '127.0.0.1',
        replicaPort,
        'boss',
        'select count(*), (select status from pg_stat_wal_receiver) from item',
      );
    await eventually('the log to reach the replica', async () => (await seen()) === '5002|streaming\n');
    await mustRun(['stop', '-D', root]);
  });

  it('leaves the original as it was: it starts again on its own', async () => {
    await server.start();
    const stdout = await psql(server.socketDir, server.port, 'boss', 'select count(*) from item');
    assert.equal(stdout, '5000\n');
    await server.stop();
  });

  it('refuses settings that cannot be kept, a tablespace whose directory is missing, and another version', async () => {
    const conf = path.join(server.dataDir, 'postgresql.conf');
    const text = await fs.readFile(conf, 'utf8');
    await fs.writeFile(conf, `${text}\ninclude 'gone.conf'\n`);
    await refused(
      server.dataDir,
      /error: PostgreSQL could not start with the settings in .*gone\.conf/,
      /hint: .* correct them there/,
    );
    await fs.writeFile(conf, `${text}\ndata_directory = '/elsewhere'\n`);
    await refused(server.dataDir, /sets data_directory/, /hint: .*remove the setting/);
    await fs.rename(conf, `${conf}.away`);
    await refused(server.dataDir, /has no postgresql\.conf/, /hint: Copy it there/);
    await fs.rename(`${conf}.away`, conf);
    await fs.writeFile(conf, text);
    const link = path.join(server.dataDir, 'pg_tblspc/16999');
    await fs.symlink(directory.dir, link);
    await refused(server.dataDir, /error: tablespace 16999 .* outside/, /hint: Move its relations/);
    await fs.rm(link);
    await fs.writeFile(path.join(server.dataDir, 'PG_VERSION'), '16\n');
    await refused(
      server.dataDir,
      /is of PostgreSQL 16/,
      /hint: Specify a data directory of PostgreSQL 17, 18 or 19/,
    );
    await fs.writeFile(path.join(server.dataDir, 'PG_VERSION'), '18\n');
    const { status, stderr } = await aurora(['import', server.dataDir, '-D', root]);
    assert.equal(status, 1);
    assert.match(stderr, /exists but is not empty/);
  });
});
