/**
 * Pages with every change that PostgreSQL makes without WAL are copied to each kind of standby. Another primary,
 * which lacks those changes, then writes to the same pages, and each standby replays that and is promoted.
 * docs/architecture/changes-without-wal.md has the list.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { promote } from '../../src/cluster/computes/promote.js';
import { splitPages } from '../../src/engine/copies/catalog.js';
import { BRIN_EVACUATE_PAGE, brinPageType, BrinPageType, setBrinFlags } from '../../src/engine/page/brin.js';
import { btFlags, BTP_LEAF, BTP_SPLIT_END, setBtCycleId, setBtFlags } from '../../src/engine/page/btree.js';
import * as header from '../../src/engine/page/header.js';
import { itemCount, itemFlags, itemOffset, LP_NORMAL } from '../../src/engine/page/itemid.js';
import { exportCluster } from '../../src/cluster/export/export.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { testPostgres } from '../helpers/major.js';
import { startPlainPostgres, type PlainOptions, type PlainPostgres } from '../helpers/plain-postgres.js';
import { printOnFailure } from '../helpers/fixture.js';

const run = promisify(execFile);
const SETTINGS = {
  autovacuum: 'off',
  hot_standby_feedback: 'off',
  wal_keep_size: '256MB',
  allow_in_place_tablespaces: 'on',
};
const ROWS = 3100;
const REOPENED = ROWS / 100;
const NEW_BY_INDEX: Record<string, string> = {
  job_btree: 'state = 0',
  job_moved: 'state + 1 = 1',
  job_hash: 'state + 2 = 2',
  job_gist: 'point(state, 0) ~= point(0, 0)',
  job_spgist: "state::text = '0'",
  job_gin: 'array[state] @> array[0]',
  job_brin: 'state + 3 = 3',
};
const SCHEMA = [
  'create extension amcheck; create extension pageinspect; create extension pg_visibility',
  "create tablespace other location ''",
  `create table job (id serial primary key, state int) with (fillfactor = 30);
   insert into job (state) select 0 from generate_series(1, ${ROWS});
   create index job_btree on job (state);
   create index job_moved on job ((state + 1));
   create index job_hash on job using hash ((state + 2));
   create index job_gist on job using gist (point(state, 0));
   create index job_spgist on job using spgist ((state::text));
   create index job_gin on job using gin ((array[state]));
   create index job_brin on job using brin ((state + 3)) with (pages_per_range = 1)`,
  'update job set state = 1',
  // Rows that were rolled back, have a combo command ID, or were locked.
  'begin; insert into job (state) values (2); rollback',
  'begin; select from job where id % 50 = 0 for update; commit',
  "begin; insert into job (state) values (3); select nextval('job_id_seq'); delete from job where state = 3; commit",
];
const blocksOf = (name: string, first = 1): string =>
  `generate_series(${first}, pg_relation_size('${name}') / 8192 - 1) b, get_raw_page('${name}', b) page`;
const deadInBtree = (name: string): string =>
  `select from ${blocksOf(name)}, bt_page_items(page) where dead and tids is not null`;
const rowsWith = (flag: string): string => `select from ${blocksOf('job', 0)}, heap_page_items(page),
  heap_tuple_infomask_flags(t_infomask, t_infomask2) where '${flag}' = any (raw_flags)`;
/** Queries that find a row if the primary has made such a change. plant() adds those that last only a moment. */
const CHANGES: Record<string, string> = {
  'dead B-tree entries': deadInBtree('job_btree'),
  'dead B-tree entries that were logged with their page': deadInBtree('job_moved'),
  'dead hash entries': `select from ${blocksOf('job_hash')} where case when hash_page_type(page) in
    ('bucket', 'overflow') then (hash_page_stats(page)).dead_items > 0 end`,
  'dead GiST entries': `select from ${blocksOf('job_gist', 0)}, gist_page_items_bytea(page) where dead`,
  'committed insertions': rowsWith('HEAP_XMIN_COMMITTED'),
  'insertions that were rolled back': rowsWith('HEAP_XMIN_INVALID'),
  'committed deletions': rowsWith('HEAP_XMAX_COMMITTED'),
  'combo command IDs': rowsWith('HEAP_COMBOCID'),
  'a hint to prune': `select from ${blocksOf('job', 0)}, page_header(page) where prune_xid::text <> '0'`,
  'a sequence that is behind its WAL': 'select from job_id_seq where log_cnt > 0',
};

/** Sets the fields that only an operation in progress leaves on a page, and fills the free space. */
const PLANTED: Record<string, (page: Buffer) => void> = {
  job(page) {
    header.setPdFlags(page, header.pdFlags(page) | header.PD_PAGE_FULL | header.PD_HAS_FREE_LINES);
    for (let item = 1; item <= itemCount(page); item++) {
      const at = itemOffset(page, item);
      const isRolledBack = (page.readUInt16LE(at + 20) & 0x300) === 0x200;
      if (itemFlags(page, item) === LP_NORMAL && isRolledBack) page.writeUInt16LE(0xfffe, at + 16); // a speculative token
    }
  },
  job_btree(page) {
    if (!(btFlags(page) & BTP_LEAF)) return;
    setBtFlags(page, btFlags(page) | BTP_SPLIT_END);
    setBtCycleId(page, 1);
  },
  job_brin(page) {
    if (brinPageType(page) === BrinPageType.regular) setBrinFlags(page, BRIN_EVACUATE_PAGE);
  },
};

async function plant(primary: pg.Client, dataDir: string): Promise<void> {
  for (const [name, change] of Object.entries(PLANTED)) {
    const { rows } = await primary.query<{ file: string }>('select pg_relation_filepath($1) as file', [name]);
    const file = path.join(dataDir, rows[0]!.file);
    const pages = readFileSync(file);
    for (const page of splitPages(pages).filter((one) => !header.isNewPage(one))) {
      change(page);
      if (itemCount(page) > 0 && name !== 'job_brin')
        page.fill(0xee, header.pdLower(page), header.pdUpper(page));
    }
    writeFileSync(file, pages);
  }
}

/** Counts the new jobs by each index. A plain index scan marks the dead entries that it meets. */
async function countByIndexes(client: pg.Client): Promise<Record<string, unknown>> {
  const counts: Record<string, unknown> = {};
  for (const [index, where] of Object.entries(NEW_BY_INDEX)) {
    const needsBitmap = /gin|brin/.test(index);
    await client.query(`set enable_seqscan = off; set enable_bitmapscan = ${needsBitmap}`);
    // PostgreSQL 19 would count a column without nulls by any index.
    const sql = `select count(abs(id))::int as n from job where ${where}`;
    assert.match(JSON.stringify((await client.query(`explain ${sql}`)).rows), new RegExp(index));
    counts[index] = (await client.query<{ n: number }>(sql)).rows[0]!.n;
  }
  await client.query('reset all');
  return counts;
}

/** Checks the answers and the structures, then again after writes that would remove entries with wrong marks. */
async function assertRight(client: pg.Client): Promise<void> {
  const right = Object.fromEntries(Object.keys(NEW_BY_INDEX).map((index) => [index, REOPENED]));
  for (const writes of [[], ['begin; update job set state = 0; rollback'], ['vacuum job']]) {
    for (const sql of writes) await client.query(sql);
    assert.deepEqual(await countByIndexes(client), right);
    const { rows } = await client.query(`select
      (select count(bt_index_parent_check(i, true))::int from unnest('{job_pkey,job_btree,job_moved}'::regclass[]) i) as checked,
      (select count(*)::int from verify_heapam('job')) + (select count(*)::int from pg_check_visible('job')) as findings,
      (select count(*)::int from job) as jobs, nextval('job_id_seq') > ${ROWS + 3} as is_unused, gin_index_check('job_gin')`);
    assert.deepEqual(rows, [{ checked: 3, findings: 0, jobs: ROWS, is_unused: true, gin_index_check: '' }]);
  }
}

describe('what a primary changes without WAL gives no wrong answer', function () {
  this.timeout(PATIENCE_MS * 4);
  let cluster: TestCluster;
  let computes: Computes;
  let standby: PlainPostgres;
  const servers: PlainPostgres[] = [];
  const at = (name: string): string => path.join(cluster.root, name);

  async function started(options: PlainOptions): Promise<PlainPostgres> {
    servers.push(await startPlainPostgres({ ...options, settings: { ...SETTINGS, ...options.settings } }));
    return servers.at(-1)!;
  }

  const exportTo = (name: string, forRecovery: boolean): Promise<unknown> =>
    exportCluster({
      root: cluster.layout.root,
      dataDir: at(name),
      moment: null,
      checksums: false,
      forRecovery,
      stop: AbortSignal.timeout(PATIENCE_MS),
      onPages: () => undefined,
      warn: assert.fail,
    });

  async function switchTo(name: string, former: string): Promise<pg.Client> {
    await promote({ root: cluster.layout.root, name, force: false, timeoutMs: PATIENCE_MS });
    await computes.is(former, 'replica');
    return computes.client(name);
  }

  /** Recovers a copy from the WAL that the standby has received. */
  async function recovered(name: string): Promise<pg.Client> {
    const settings = {
      restore_command: `cp ${standby.dataDir}/pg_wal/%f %p`,
      recovery_target_timeline: 'current',
    };
    return (await started({ copyOf: at(name), signalFile: 'recovery.signal', settings })).client();
  }

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, settings: SETTINGS });
    computes = new Computes(cluster);
    const first = await cluster.client();
    for (const sql of SCHEMA) await first.query(sql);
    await countByIndexes(first);
    await first.query('alter index job_moved set tablespace other');
    await first.query('checkpoint');
    for (const [change, sql] of Object.entries(CHANGES))
      assert.equal((await first.query(`${sql} limit 1`)).rowCount, 1, change);

    const { bindir } = await testPostgres();
    const from = ['-h', '127.0.0.1', '-p', String(cluster.port), '-U', cluster.superuser];
    await run(path.join(bindir, 'pg_basebackup'), [...from, '-D', at('backup'), '-N', '-c', 'fast']);
    await run(path.join(bindir, 'pg_verifybackup'), ['--no-parse-wal', at('backup')]);
    await plant(first, at('backup'));
    await exportTo('exported-before', true);

    await computes.add('second', { settings: SETTINGS });
    const second = await switchTo('second', 'primary');
    await second.query('update job set state = 0 where id % 100 = 0');
    await caughtUp(second, await computes.client('primary'));
    const primary = await switchTo('primary', 'second');
    await exportTo('exported-after', false);
    const settings = { primary_conninfo: `host=127.0.0.1 port=${cluster.port} user=${cluster.superuser}` };
    standby = await started({ copyOf: at('backup'), signalFile: 'standby.signal', settings });
    await caughtUp(primary, await standby.client());
    // Its WAL is the archive of the recoveries.
    await standby.stop();
  });
  printOnFailure(() => cluster.logs());
  after(async () => {
    await Promise.all(servers.map((server) => server.destroy()));
    await computes?.close();
    await cluster?.destroy();
  });

  it('in a recovery of a base backup', async () => assertRight(await recovered('backup')));

  it('in a recovery of an export', async () => assertRight(await recovered('exported-before')));

  it('in an export', async () =>
    assertRight(await (await started({ copyOf: at('exported-after') })).client()));

  it('in an ordinary standby', async () => {
    await standby.start();
    await standby.sql('select pg_promote()');
    await assertRight(await standby.client());
  });

  it('in a primary that was a replica for a while, and has kept its tables', async () => {
    const primary = await computes.client('primary');
    await assertRight(primary);
    const { cache } = await computes.report('primary');
    assert.equal(cache!.start, 'warm');
    await eventually(
      'blocks are adopted',
      async () => (await computes.report('primary')).cache!.adoptedBytes > 0,
    );
  });

  it('in storage, after what that primary has written', async () => {
    await cluster.stop('immediate');
    await cluster.start();
    await assertRight(await cluster.client());
  });
});
