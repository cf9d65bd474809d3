/** The state at a time has no later change, not even one that needs no commit, in the history and in the backups. */
import assert from 'node:assert/strict';
import { openCatalog, restorable, chooseBase } from '../../src/archive/catalog.js';
import { writeVolumeFacts } from '../../src/archive/format/volume.js';
import { ownerOf } from '../../src/archive/ownership.js';
import { placeTarget } from '../../src/archive/target-time.js';
import { findBackups } from '../../src/cluster/point-in-time/backup-source.js';
import { withNodes } from '../../src/cluster/connections/node-clients.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { parseMoment } from '../../src/engine/moment.js';
import { mustRun } from '../commands/cli.js';
import { TestCluster } from '../helpers/cluster.js';
import { useDirectory } from '../helpers/fixture.js';

const STATE = `select current_setting('work_mem'), (select last_value >= 50 from orders_id_seq),
  (select datconnlimit from pg_database where datname = 'shop')`;
/** Each follows the time at which the state is to be as given. */
const CHANGES = [
  ['5MB|t|-1', "alter system set work_mem = '77MB'"],
  ['77MB|t|-1', "begin; insert into orders values (-1); prepare transaction 'p'"],
  ['77MB|t|-1', "select setval('orders_id_seq', 1)"],
  ['77MB|f|-1', 'drop database shop'],
] as const;

describe('the state at a time', function () {
  this.timeout(300_000);
  const scratch = useDirectory();
  let cluster: TestCluster;
  let url: string;
  const times: string[] = [];
  /** The end of the WAL at those times. */
  const ends: number[] = [];

  const run = async (...args: string[]): Promise<string> =>
    (await mustRun(args, { env: { AURORA_HOME: cluster.layout.root } })).trim();

  before(async () => {
    url = `file://${scratch.dir}`;
    const settings = { autovacuum: 'off', max_prepared_transactions: '2', track_commit_timestamp: 'on' };
    cluster = await TestCluster.start({ storageNodes: 1, hasTemplates: true, settings });
    const { backups } = cluster.manager;
    await backups.configure({ to: url, schedule: null });
    await backups.startAndWait();
    await cluster.sql('create database shop strategy file_copy');
    await cluster.sql(
      'create table orders (id serial); insert into orders select from generate_series(1, 50)',
    );
    // More WAL without a commit than is usually searched.
    await cluster.sql("select pg_logical_emit_message(false, 'filler', repeat('x', 400000))");
    await cluster.sql("alter system set work_mem = '5MB'");
    for (const [, change] of CHANGES) {
      const [row] = await cluster.sql('select now()::text, pg_current_wal_insert_lsn()::text as lsn');
      times.push(row!['now'] as string);
      ends.push(parseLsn(row!['lsn'] as string));
      await cluster.sql(change);
      // This base backup has no commit after the first times, but is too new for them.
      if (change.includes('prepare')) await backups.startAndWait();
    }
    await backups.startAndWait();
  });
  after(() => cluster?.destroy());

  for (const [i, [state, change]] of CHANGES.entries())
    it(`has the earlier changes, and nothing of: ${change}`, async () => {
      assert.equal(await run('psql', 'postgres', '--as-of', times[i]!, '-XAtc', STATE), state);
      const moment = parseMoment(times[i]!, new Date());
      const { lsn } = await withNodes(cluster.layout.root, 'test', (nodes) =>
        nodes.askOne(
          (node) => node.findMoment({ moment, lease: null }),
          () => false,
        ),
      );
      // A standby does not list prepared transactions.
      assert.ok(lsn <= ends[i]! && lsn > (ends[i - 1] ?? 0), `${lsn} among ${ends.join()}`);
      const catalog = await openCatalog(url, null);
      const bases = (await restorable(catalog)).map(({ base }) => base);
      // A base backup from before that time is a state at that time too, even if it has records after the last timed one.
      const later = bases.findLast(
        (base) => base.lsn > lsn && Date.parse(base.startedAt) <= Date.parse(times[i]!),
      );
      assert.ok((later?.lsn ?? lsn) <= ends[i]!);
      const { target } = await placeTarget(catalog, bases, moment);
      assert.deepEqual(target, { kind: 'lsn', lsn: later?.lsn ?? lsn });
    });

  it('is kept for a day in a new cluster', async () => {
    assert.match(await run('storage', 'configure'), /^history is kept for 1 d, but no more than 1(\.0)? GB/);
  });

  it('can be had for the earliest times that are printed', async () => {
    const [, since] = /history since ([^,]+),/.exec(await run('status'))!;
    assert.equal(await run('psql', 'postgres', '--as-of', since!, '-XAtc', 'select 1'), '1');
    const list = await run('backup', 'list');
    assert.match(list, /The newest WAL was archived at \d{4}-/);
    const [, from, at] = / (\d{4}-\S+ \S+) +(\S+)/.exec(list)!;
    const all = await restorable(await openCatalog(url, null));
    assert.equal(chooseBase(all.slice(0, 1), parseMoment(from!, new Date())).base.lsn, parseLsn(at!));
  });

  it("has the commit whose time is printed for a branch, which is PostgreSQL's own", async () => {
    await cluster.sql('create table last as select 1 as one');
    const [row] = await cluster.sql('select pg_xact_commit_timestamp(xmin)::text as at from last');
    const committed = row!['at'] as string;
    await run('branch', 'create', 'dev', '--no-compute', '--parent', `main@${committed}`);
    const [, printed] = /^dev +main +(\S+ \S+)/m.exec(await run('branch', 'list'))!;
    assert.equal(await run('psql', 'postgres', '--as-of', printed!, '-XAtc', 'table last'), '1');
    assert.deepEqual(parseMoment(printed!, new Date()), parseMoment(committed, new Date()));
  });

  it('is not read from backups that a copy of the cluster has taken over', async () => {
    const find = (): Promise<unknown> => findBackups(cluster.layout.root, parseMoment(times[0]!, new Date()));
    assert.ok(await find());
    const { store, volume } = await openCatalog(url, null);
    const owner = ownerOf('/copy/secret', Buffer.from('the secret of a copy'));
    await writeVolumeFacts(store.destination, { ...volume, owner });
    await assert.rejects(find(), { code: 'BACKUP_OTHER_OWNER' });
  });
});
