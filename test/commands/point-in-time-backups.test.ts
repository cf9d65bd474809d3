/** psql --as-of and table restore with a moment that only the backups have: results, refusals and leftovers. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { readersIn } from '../../src/cluster/records/backup-readers.js';
import type { RestoredTable } from '../../src/cluster/restore/of-table.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { FROM_BACKUPS, SHORT_HISTORY, ShortHistory, tracesIn, type Past } from '../helpers/short-history.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { succeeded } from '../helpers/fixture.js';

const ROWS = ['psql', 'postgres', '-XAtc', `select string_agg(id::text, ' ' order by id) from item`];

describe('a moment before the history window', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let history: ShortHistory;
  let backups: string;
  let beforeBackups: Past;
  let two: Past;
  let three: Past;

  before(async () => {
    cluster = await withStorageSettings(SHORT_HISTORY, () => TestCluster.start({ storageNodes: 1 }));
    history = new ShortHistory(cluster.layout.root);
    backups = path.join(cluster.root, 'backups');
    await fs.mkdir(backups);
    beforeBackups = await history.write('create table item (id int primary key)');
    await cluster.sql('insert into item values (1)');
  });
  after(() => cluster?.destroy());

  const refusal = async (moment: string): Promise<{ code: string; message: string }> =>
    JSON.parse(
      (await history.run(['table', 'restore', 'postgres', 'item', '--as-of', moment, '--json'])).stdout,
    ).error;

  it('is refused without backups', async () => {
    const { code, message } = await refusal('2001-01-01');
    assert.equal(code, 'MOMENT_TOO_OLD');
    assert.match(message, /there is no history of 2001.*there are no backups of that moment/);
  });

  describe('with encrypted backups', () => {
    before(async () => {
      const env = { AURORA_BACKUP_PASSPHRASE: 'only for this command' };
      succeeded(
        await history.run(['backup', 'configure', '--to', `file://${backups}`, '--encrypt'], { env }),
      );
      await eventually('there is a base backup', async () => (await cluster.status()).backup?.base);
      two = await history.write('insert into item values (2)');
      three = await history.write('insert into item values (3)');
      await cluster.sql('delete from item');
      // A base backup waits for the WAL before it, which would otherwise take ten seconds.
      await history.said('backup', 'start', '--wait');
      await history.forget();
    });

    it('is read by two commands at once, which say so, and write nothing', async () => {
      const [read, restored] = await Promise.all([
        history.run([...ROWS, '-c', 'delete from item', '--as-of', two.time]),
        history.run(['table', 'restore', 'postgres', 'item', '--as-of', three.lsn, '--json']),
      ]);
      assert.equal(read.stdout, '1 2\n', read.stderr);
      assert.match(read.stderr, FROM_BACKUPS);
      assert.match(read.stderr, /read-only transaction/);
      const { rows, past } = JSON.parse(restored.stdout) as RestoredTable;
      assert.deepEqual([rows, past.lsn, past.backups], [3, three.lsn, `file://${backups}`]);
      assert.ok(Date.parse(past.committedAt!) <= new Date(three.time).getTime());
      assert.deepEqual(await cluster.sql('select sum(id)::int from item_restored'), [{ sum: 6 }]);
      await history.tidy();
      assert.deepEqual(await tracesIn(backups), []);
    });

    it('is refused if the backups begin later', async () => {
      const { code, message } = await refusal(beforeBackups.time);
      assert.equal(code, 'MOMENT_TOO_OLD');
      assert.match(message, /the backups do not reach it: the earliest point in time/);
      await history.tidy();
    });

    it('leaves nothing after a command that is killed during the restore', async () => {
      let child: ChildProcess | undefined;
      const args = ['psql', 'postgres', '--as-of', two.lsn, '-c', 'select pg_sleep(600)'];
      const session = history.run(args, { started: (one) => (child = one) });
      await eventually('its reader runs', async () =>
        (await fs.readdir(cluster.layout.run)).some((name) => /^reader-.*\.pid$/.test(name)),
      );
      assert.equal(readersIn(cluster.layout.run).length, 1);
      child!.kill('SIGKILL');
      await session;
      await history.tidy();
      assert.deepEqual(await tracesIn(backups), []);
    });
  });
});
