/** Branches that read their ancestors' files, with the default settings. borrowing/lenders.test.ts has the rare cases. */
import assert from 'node:assert/strict';
import { execFileSync, type ChildProcess } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { Offer } from '../../src/compute/borrowing/lender.js';
import { controlSocketPath } from '../../src/compute/control/status.js';
import { askDaemon } from '../../src/net/control-socket.js';
import { Family, NOW, QUIET, sum, table } from '../borrowing/family.js';

describe('e2e: a branch that borrows blocks', function () {
  this.timeout(240_000);
  let family: Family;

  before(async () => {
    family = await Family.create({ storageNodes: 1 });
    await family.start(QUIET);
    await family.value('main', ['fresh', 'item', 'later', 'person'].map((name) => table(name)).join(''));
  });
  after(() => family?.cluster.destroy());
  afterEach(() => assert.ok(family.comparedBlocks > 0));

  it("reads what was only in its parent's buffers, keeps no copy, and says so", async () => {
    await family.value('main', table('tiny', 5));
    await family.run('branch create first');
    assert.equal(await family.borrowed('first', sum('tiny')), 0);
    assert.equal(await family.borrowed('first', sum('fresh')), 0);
    const map = await family.value(
      'first',
      "checkpoint; select current_setting('data_directory') || '/../maps/' || pg_relation_filepath('fresh')",
    );
    assert.ok(
      readFileSync(map as string)
        .subarray(0, 80)
        .every((mark) => mark === 0),
    );
    assert.match(
      await family.run('status --branch first'),
      /^ {2}borrowed \d.*\n {4}primary of "main" lends what it had cached at the branch point$/m,
    );
  });

  it('gets neither a page that lacks a change, nor one with a later hint', async () => {
    const open = await family.connect('main');
    await open.query('begin; update item set n = 1000 where id = 1');
    await family.value('main', 'checkpoint');
    await family.value('main', 'update item set n = 1 where id = 1000');
    const point = await family.value('main', NOW);
    await family.run(`branch create second --parent main@${String(point)}`);
    await open.query('commit').finally(() => open.end());
    await family.value(
      'main',
      `create extension pg_buffercache; select n from item where id = 1;
      select pg_buffercache_evict(bufferid) from pg_buffercache where relfilenode = pg_relation_filenode('item') and relblocknumber = 0`,
    );
    assert.equal(await family.borrowed('second', sum('item')), 1);
  });

  it('gets the offer that was prepared for its LSN, and a later branch does not', async () => {
    const { host, name } = family.addressOf('main');
    const { volumeId } = family.cluster.withManifest(({ volume }) => volume);
    const lend = async (query: string): Promise<Offer> =>
      askDaemon<Offer>(
        controlSocketPath(host, name),
        'POST',
        `/lend?volume=${volumeId}&point=${query}`,
        10_000,
      );
    const excluded = async (at: unknown): Promise<number> =>
      readFileSync((await lend(String(at))).buffersFile!).length;
    const earlier = await family.value('main', NOW);
    await family.value('main', 'checkpoint');
    const point = await family.value('main', NOW);
    await lend(`${String(point)}&prepare`);
    await excluded(earlier); // searches take turns, so the prepared one has ended
    await family.value('main', table('dirtied'));
    const ofLater = await excluded(await family.value('main', NOW));
    const prepared = await excluded(point);
    assert.ok(prepared < ofLater / 2, `${prepared} bytes of ranges, and ${ofLater} later`);
    assert.equal(await excluded(point), prepared, 'a second borrower');
  });

  it('borrows again after a restart of either, also from a parent that sleeps, but not what it has changed', async () => {
    await family.value('first', 'update item set n = 5 where id = 500');
    await family.run('compute stop primary --branch first');
    await family.run('compute suspend primary');
    await family.run('compute start primary --branch first', { keepCache: false, prewarmBytes: 0 });
    assert.equal(await family.borrowed('first', sum('item')), 5);
    assert.equal((await family.cluster.status()).computes[0]!.state, 'asleep');
    await family.value('main', 'update later set n = 9 where id = 7; checkpoint');
    assert.equal(await family.borrowed('first', sum('later')), 0);
  });

  it("leaves the pruning of its parent's updates to VACUUM, unlike its parent", async () => {
    const walOf = async (branch: string): Promise<number> => {
      const plans = await family.value(branch, `explain (analyze, wal, format json) ${sum('aged')}`);
      return (plans as { Plan: { 'WAL Records': number } }[])[0]!.Plan['WAL Records'];
    };
    await family.value('main', `create extension pgstattuple; ${table('aged', 10_000)}`);
    await family.value('main', 'update aged set n = 1 where id % 20 = 0; checkpoint');
    await family.run('branch create reader', { prewarmBytes: 0 });
    await family.untilLent('reader');
    const [ofBranch, ofParent] = [await walOf('reader'), await walOf('main')];
    assert.ok(ofBranch < ofParent / 10, `${ofBranch} records, and ${ofParent} in the parent`);
    await family.value('reader', 'vacuum aged');
    assert.equal(await family.value('reader', "select dead_tuple_count::int from pgstattuple('aged')"), 0);
    assert.equal(await family.value('reader', sum('aged')), 500);
  });

  it('reads more tables than it may have open files', async () => {
    const each = (statement: string): string =>
      `do $$ begin for i in 1..150 loop execute format($f$${statement}$f$, i); end loop; end $$`;
    const create =
      "create table t%s with (fillfactor = 10) as select n, repeat('x', 420) from generate_series(1, 6) n";
    await family.value('main', each(create));
    await family.value('main', 'checkpoint');
    const started = ({ pid }: ChildProcess): void =>
      void execFileSync('prlimit', [`--pid=${pid}`, '--nofile=128']);
    await family.run('branch create limited', {}, { started });
    // The branch must now read some blocks from storage, which takes descriptors too.
    await family.value('main', each('update t%s set n = 0 where n between 3 and 5'));
    await family.value('main', 'checkpoint');
    const read = each("select count(*) from t%s where ctid in ('(0,1)', '(2,1)', '(3,1)', '(4,1)')");
    assert.equal(await family.borrowed('limited', `${sum('later')}; ${read}; ${sum('t150')}`), 21);
  });

  it('borrows from main as a preview, but no block that was masked', async () => {
    const script = path.join(family.cluster.root, 'mask.sql');
    writeFileSync(script, 'update person set n = 1 where id <= 300');
    await family.run(`branch create masked --init-sql ${script}`);
    await family.run('branch create preview --parent masked');
    assert.equal(await family.borrowed('preview', sum('person')), 300);
    assert.deepEqual(
      (await family.borrowing('preview')).lenders.map(({ branch }) => branch),
      ['masked', 'main'],
    );
  });
});
