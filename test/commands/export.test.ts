// aurora export: a running cluster becomes the data directory of a plain PostgreSQL, row for row the same,
// with checksums on each page, and aurora import imports it again. An unfinished export cannot be started.
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { existsSync, promises as fs, readdirSync, statSync } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { freePort } from '../../src/cluster/ports.js';
import { walFileName } from '../../src/engine/control/names.js';
import { lsn, parseLsn } from '../../src/engine/lsn.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { runSqlFile } from '../engine/redo/support/workload.js';
import { TEST_MAJOR } from '../helpers/major.js';
import { difference, exactFingerprint, logicalFingerprint } from '../helpers/sql-fingerprint.js';
import { aurora, mustRun, type CliResult } from './cli.js';
import { succeeded, useDirectory } from '../helpers/fixture.js';

const SCHEMA = `
  create role keeper login password 'secret'; create role other superuser login;
  create table item (id int generated always as identity primary key, name text not null, doc jsonb);
  insert into item (name, doc) select 'item ' || i, jsonb_build_object('n', i) from generate_series(1, 5000) i;
  create index on item using gin (doc);
  create unlogged table scratch (n int primary key); insert into scratch values (1);
  create sequence counted start 42; select nextval('counted');
  create tablespace near location ''; create table there tablespace near as select generate_series(1, 100) n;
  alter system set work_mem = '7MB'; alter system set track_commit_timestamp = on;
  select pg_replication_origin_create('feed'), pg_replication_origin_session_setup('feed');
  begin; select pg_replication_origin_xact_setup('17F00000/1', 'infinity'); create table fed as select 1 as n; commit;
  begin; select pg_replication_origin_xact_setup('FFFFFFFF/FFFFFFFE', '-infinity');
  insert into item (name) values ('prepared'); prepare transaction 'later';
  select pg_replication_origin_session_reset()`;
/** Values with all 64 bits: an origin's position, and the commit time that it gave. */
const FED = `select pg_replication_origin_progress('feed', false) || ' at ' || pg_xact_commit_timestamp(xmin) from fed`;
const SETTINGS = {
  autovacuum: 'off',
  allow_in_place_tablespaces: 'on',
  max_prepared_transactions: '5',
  track_commit_timestamp: 'on',
};

describe('aurora export', function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  const directory = useDirectory();
  let plain: PlainPostgres | undefined;
  let beforeLoss = '';

  before(async () => {
    cluster = await TestCluster.start({ hasTemplates: true, storageNodes: 1, settings: SETTINGS });
    const client = await cluster.client();
    for (const statement of SCHEMA.split(';')) await client.query(statement);
    for (const name of ['heap.sql', 'spgist.sql']) await runSqlFile(client, name);
    await client.end();
    beforeLoss = (await cluster.sql('select clock_timestamp()::text as now'))[0]!['now'] as string;
    await cluster.sql('delete from item where id > 10');
  });
  after(async () => {
    await plain?.destroy();
    await cluster?.destroy();
  });

  const exportTo = (
    name: string,
    args: string[] = [],
    started?: (child: ChildProcess) => void,
  ): Promise<CliResult> =>
    aurora(['export', '-D', directory.path(name), '--cluster', cluster.layout.root, ...args], {
      ...(started && { started }),
    });
  const fingerprint = async (client: pg.Client): Promise<string[]> => {
    const lines = [...(await exactFingerprint(client)), ...(await logicalFingerprint(client))];
    await client.end();
    // PostgreSQL logs a sequence 32 values ahead: it continues after those.
    return lines.filter((line) => !line.startsWith('sequenceState: '));
  };

  it('makes a data directory that plain PostgreSQL starts: equal in every row, and sound', async () => {
    const { stdout } = succeeded(await exportTo('plain', ['--data-checksums']));
    assert.match(stdout, /Success\. You can now start .*\n\n.*pg_ctl -D .*plain/s);
    const dir = directory.path('plain');
    assert.equal(statSync(dir).mode & 0o777, 0o700);
    plain = await startPlainPostgres({ copyOf: dir });
    const names = ['in the cluster', 'exported'] as const;
    for (const database of ['postgres', 'template1'])
      assert.equal(
        difference(
          await fingerprint(await cluster.client(database)),
          await fingerprint(await plain.client(database)),
          names,
        ),
        '',
        database,
      );
    const [row] = await plain.sql(`
      create extension amcheck;
      select count(bt_index_check(c.oid, true)) from pg_class c join pg_index i on i.indexrelid = c.oid where c.relam = 403 and c.relkind = 'i' and c.relpersistence = 'p' and i.indisvalid;
      select current_setting('data_checksums') as sums, current_setting('work_mem') as work_mem, current_setting('io_workers', true) as workers,
        (select count(*)::int from scratch) as scratch, (select string_agg(gid, ',') from pg_prepared_xacts) as prepared,
        (select count(*)::int from pg_class c, lateral verify_heapam(c.oid) v where c.relkind in ('r', 't', 'm') and c.relpersistence = 'p') as findings,
        (select sum(checksum_failures)::int from pg_stat_database) as failures, (${FED}) as fed`);
    assert.deepEqual(row, {
      sums: 'on',
      work_mem: '7MB',
      workers: TEST_MAJOR.unknownSettings.includes('io_workers') ? null : '3',
      scratch: 0,
      prepared: 'later',
      findings: 0,
      failures: 0,
      fed: 'FFFFFFFF/FFFFFFFE at infinity',
    });
  });

  it('can be imported again by aurora import, with what was written since', async () => {
    await plain!.sql(`commit prepared 'later'`);
    await plain!.sql(`insert into item (name) values ('written elsewhere')`);
    await plain!.stop();
    const root = directory.path('back');
    const port = await freePort();
    const made = await aurora([
      'import',
      plain!.dataDir,
      '-D',
      root,
      '-p',
      String(port),
      '--storage-nodes',
      '1',
    ]);
    try {
      succeeded(made);
      await mustRun(['start', '-D', root]);
      const query = `select count(*), max(name) from item; select count(*) from there; ${FED}`;
      const { stdout, stderr } = await aurora(['psql', '-XAtc', query, 'postgres'], {
        env: { AURORA_HOME: root },
      });
      assert.equal(stderr + stdout, '12|written elsewhere\n100\nFFFFFFFF/FFFFFFFE at infinity\n');
    } finally {
      await aurora(['stop', '-D', root, '-m', 'immediate']);
    }
  });

  it("makes a base backup from which a storage node's WAL recovers to any LSN", async () => {
    await cluster.sql('checkpoint');
    const made = succeeded(await exportTo('base', ['--for-recovery', '--json']));
    const { replayFrom } = JSON.parse(made.stdout) as { replayFrom: string };
    await cluster.sql(`insert into item (name) values ('replayed'); create table later as select 1 as n`);
    const [row] = await cluster.sql('select pg_current_wal_insert_lsn()::text as target');
    const { target } = row as { target: string };
    await cluster.sql(`drop table later`);
    const [dropped] = await cluster.sql('select pg_current_wal_flush_lsn()::text as lsn');
    const archive = directory.path('archive');
    await cluster.withNode('1', async (node) => {
      // Recovery stops only at a record after its target, and a node learns of a commit after the client.
      await eventually(
        'the node knows of the drop',
        async () => (await node.status()).commitLsn >= parseLsn(dropped!['lsn'] as string),
      );
      await archiveLog(node, replayFrom, archive);
    });

    await using recovered = await startPlainPostgres({
      copyOf: directory.path('base'),
      settings: {
        restore_command: `cp "${archive}/%f" "%p"`,
        recovery_target_lsn: target,
        recovery_target_inclusive: 'off',
        recovery_target_action: 'promote',
      },
    });
    succeeded(await exportTo('there', ['--as-of', target]));
    await using exported = await startPlainPostgres({ copyOf: directory.path('there') });
    assert.deepEqual(await recovered.sql('select n from later'), [{ n: 1 }]);
    const [ours, theirs] = [await exported.client(), await recovered.client()];
    assert.equal(
      difference(await fingerprint(ours), await fingerprint(theirs), ['exported', 'recovered']),
      '',
    );
  });

  it('exports an earlier point in time, and the last commits of a stopped primary', async () => {
    await cluster.sql(`insert into item (name) values ('the last')`);
    const [last] = await cluster.sql('select count(*)::int as rows, max(id) from item');
    await cluster.stopPrimary();
    const rowsIn = async (name: string, args: string[]): Promise<unknown> => {
      const { status, stderr, stdout } = await exportTo(name, ['--silent', ...args]);
      assert.deepEqual([status, stdout], [0, '']);
      assert.match(stderr, args.length === 0 ? /^$/ : /^note: .* unlogged .*public\.scratch.*\n$/);
      await using server = await startPlainPostgres({ copyOf: directory.path(name) });
      return (await server.sql('select count(*)::int as rows, max(id) from item'))[0];
    };
    assert.deepEqual(await rowsIn('then', ['--as-of', beforeLoss]), { rows: 5000, max: 5000 });
    assert.deepEqual(await rowsIn('now', []), last);
  });

  it('leaves nothing when it is interrupted, and is repeated over what a crash has left', async () => {
    const dir = directory.path('half');
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      let child: ChildProcess | undefined;
      const ended = exportTo('half', [], (one) => (child = one));
      await eventually(
        'the export to write pages',
        () => existsSync(path.join(dir, 'base/1')) && readdirSync(path.join(dir, 'base/1')).length > 5,
      );
      child!.kill(signal);
      const { status, stderr } = await ended;
      if (signal === 'SIGTERM') {
        assert.equal(status, 143, stderr);
        assert.match(stderr, /interrupted by SIGTERM/);
        assert.equal(existsSync(dir), false);
      } else assert.equal(existsSync(path.join(dir, 'global/pg_control')), false);
    }
    succeeded(await exportTo('half'));
    assert.ok(existsSync(path.join(dir, 'global/pg_control')));
  });

  it('refuses a directory that is not empty, the cluster itself, and invalid times or times without history', async () => {
    await fs.mkdir(directory.path('full/global'), { recursive: true });
    const cases: [string, string[], RegExp, RegExp][] = [
      ['full', [], /error: directory .*full" exists but is not empty/, /hint: Specify a new directory/],
      [
        path.relative(directory.dir, cluster.layout.root),
        [],
        /is not empty/,
        /hint: It is the cluster itself/,
      ],
      ['none', ['--as-of', 'once'], /error: "once" is neither a time nor/, /hint: Write it like/],
      ['none', ['--as-of', '2001-01-01'], /error: there is no history of 2001-01-01/, /it begins at/],
      ['none', ['--as-of', '2999-01-01'], /error: 2999-01-01 .* is in the future/, /the newest commit is of/],
    ];
    for (const [name, args, says, hint] of cases) {
      const { status, stderr } = await exportTo(name, args);
      assert.equal(status, 1, stderr);
      assert.match(stderr, says);
      assert.match(stderr, hint);
    }
    assert.deepEqual(readdirSync(directory.path('full')), ['global']);
    assert.equal(existsSync(directory.path('none')), false);
  });
});

const SEGMENT_BYTES = 16 * 1024 * 1024;

/** Segments from `first` on, as archive_command would have been given them; the last is filled up with zeros. */
async function archiveLog(node: StorageClient, first: string, directory: string): Promise<void> {
  await fs.mkdir(directory, { mode: 0o755 });
  const { commitLsn } = await node.status();
  const [log, segment] = [first.slice(8, 16), first.slice(16)].map((digits) => parseInt(digits, 16));
  for (let begin = log! * 2 ** 32 + segment! * SEGMENT_BYTES; begin < commitLsn; begin += SEGMENT_BYTES) {
    const bytes = Buffer.alloc(SEGMENT_BYTES);
    for (let at = begin; at < Math.min(commitLsn, begin + SEGMENT_BYTES);) {
      const maxBytes = begin + SEGMENT_BYTES - at;
      const piece = await node.readCommitted({ begin: lsn(at), maxBytes, waitMs: 0 });
      piece.bytes.copy(bytes, at - begin);
      at += piece.bytes.length;
    }
    const file = path.join(
      directory,
      walFileName(parseInt(first.slice(0, 8), 16), lsn(begin), SEGMENT_BYTES),
    );
    await fs.writeFile(file, bytes, { mode: 0o644 });
  }
}
