/**
 * The import of a base backup that was copied while the server wrote. PostgreSQL recovers the same backup, and the
 * node's pages must equal its files.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { LogStore } from '../../src/engine/log/index.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { PageStore } from '../../src/engine/pages/store.js';
import { modeOf } from '../../src/engine/quorum/index.js';
import { openBaseBackup } from '../../src/storage/import/base-backup.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { useDirectory } from '../helpers/fixture.js';
import { LOG_DIRECTORY, PAGES_DIRECTORY } from '../../src/storage/directories.js';
import { createNode } from '../helpers/create-node.js';

const OWNER = { nodeId: 'n1', volumeId: 'v1' };
const FIRST_USER_OID = 16384;
const settings = { autovacuum: 'off', max_prepared_transactions: '2', wal_keep_size: '1GB' };
const table = (name: string): string =>
  `create table ${name} as select g as n, md5(g::text) as s from generate_series(1, 3000) g; create index on ${name} (s)`;

describe('the import of a base backup', function () {
  this.timeout(120_000);
  let server: PlainPostgres;
  const temp = useDirectory();
  let backup: string;
  let end: string;

  before(async () => {
    backup = temp.path('backup');
    server = await startPlainPostgres({ settings, initdbArgs: ['--wal-segsize=1'] });
    const session = await server.client();
    const run = async (...statements: string[]): Promise<void> => {
      for (const text of statements) await session.query(text);
    };
    await run(...['torn', 'shrunk', 'dropped', 'rewritten', 'quiet'].map(table), 'vacuum');
    await run("begin; delete from quiet where n = 1; prepare transaction 'before'");
    await run("select pg_backup_start('test', true)");
    await run("update torn set s = 'x' where n % 3 = 0", 'delete from shrunk where n > 100', table('early'));
    await run('vacuum shrunk', 'drop table dropped', 'checkpoint');
    await fs.cp(server.dataDir, backup, { recursive: true });
    await run('vacuum full rewritten', 'update torn set n = -n', table('late'), 'truncate early');
    await run("commit prepared 'before'", "begin; insert into late values (0); prepare transaction 'during'");
    const { rows } = await session.query<{ lsn: string; labelfile: string; torn: string }>(
      "select lsn, labelfile, pg_relation_filepath('torn') as torn from pg_backup_stop(false)",
    );
    const { lsn, labelfile, torn } = rows[0]!;
    end = lsn;
    await fs.writeFile(path.join(backup, 'backup_label'), labelfile);
    await fs.rm(path.join(backup, 'postmaster.pid'));
    await fs.cp(path.join(server.dataDir, 'pg_wal'), path.join(backup, 'pg_wal'), { recursive: true });
    // A page that was being written, and one that was being appended.
    const file = await fs.readFile(path.join(backup, torn));
    await fs.writeFile(
      path.join(backup, torn),
      Buffer.concat([file.fill(0xa5, 4096, 8192), Buffer.alloc(4096)]),
    );
    await fs.chmod(backup, 0o700);
  });

  after(() => server.destroy());

  it("has the pages and prepared transactions that PostgreSQL's recovery has, in a following volume", async () => {
    const dir = temp.path('node');
    const { lsn } = await createNode({ dir, ...OWNER }, await openBaseBackup(backup));
    assert.equal(lsn, parseLsn(end));
    const oracle = await startPlainPostgres({ settings, copyOf: backup });
    const pages = await PageStore.open(path.join(dir, PAGES_DIRECTORY));
    try {
      const prepared = await oracle.sql('select transaction::text::int as xid from pg_prepared_xacts');
      await oracle.stop();
      const { relations, twoPhase } = pages.manifest(lsn);
      assert.equal(prepared.length, 1);
      assert.deepEqual(
        twoPhase.map(({ fullXid }) => ({ xid: fullXid })),
        prepared,
      );
      // Its sessions have set hint bits in the catalogs, and free space maps are not logged.
      const own = relations.filter(({ relNumber, fork }) => relNumber >= FIRST_USER_OID && fork !== 1);
      const nameOf = ({ relNumber, fork }: (typeof own)[number]): string =>
        `${relNumber}${fork === 2 ? '_vm' : ''}`;
      const database = path.join(oracle.dataDir, 'base', '5');
      const files = (await fs.readdir(database)).filter(
        (name) => parseInt(name) >= FIRST_USER_OID && !name.endsWith('_fsm'),
      );
      assert.deepEqual(own.map(nameOf).sort(), files.sort());
      assert.ok(own.length > 20);
      for (const rel of own) {
        const file = await fs.readFile(path.join(database, nameOf(rel)));
        assert.equal(rel.nblocks * 8192, file.length, nameOf(rel));
        if (rel.nblocks > 0)
          assert.ok(pages.getPages(rel, rel.fork, 0, rel.nblocks, lsn).equals(file), nameOf(rel));
      }
    } finally {
      await pages.close();
      await oracle.destroy();
    }
    const log = await LogStore.open(path.join(dir, LOG_DIRECTORY), OWNER);
    assert.deepEqual([modeOf(log.history), log.durableEnd], ['following', lsn]);
    await log.close();
  });

  it('refuses what is not a whole backup of a primary', async () => {
    await assert.rejects(openBaseBackup(server.dataDir), { code: 'IMPORT_NOT_A_BACKUP' });
    const label = path.join(backup, 'backup_label');
    const text = await fs.readFile(label, 'utf8');
    await fs.writeFile(label, text.replace('FROM: primary', 'FROM: standby'));
    await assert.rejects(openBaseBackup(backup), /taken from a standby/);
    await fs.writeFile(label, text);
    const [last] = await server.sql(`select pg_walfile_name('${end}') as name`);
    await fs.rm(path.join(backup, 'pg_wal', String(last!['name'])));
    await assert.rejects(openBaseBackup(backup), { code: 'IMPORT_WRONG_WAL' });
  });
});
