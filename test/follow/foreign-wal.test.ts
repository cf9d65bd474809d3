/** A following cluster gets WAL that no primary of ours writes, from a server that it cannot ask for a checkpoint. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { parseLsn } from '../../src/engine/lsn.js';
import { eventually, type TestCluster } from '../helpers/cluster.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { replayed, Source } from './source.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

describe("a cluster that replays another server's WAL", function () {
  this.timeout(240_000);
  useColdStarts();
  let source: Source;
  let cluster: TestCluster;

  async function assertFollows(): Promise<void> {
    await source.value('insert into t default values');
    await replayed(cluster, await source.mark());
    const count = 'select count(*) from t';
    assert.deepEqual(await cluster.sql(count), [{ count: await source.value(count) }]);
  }

  before(async () => {
    source = await Source.start();
    await source.value('create table t (n serial primary key)');
    cluster = await source.follower({ storageNodes: 1 });
  });
  printOnFailure(() => cluster.logs(30));
  after(async () => {
    await cluster?.destroy();
    await source?.destroy();
  });

  it("keeps a new tablespace in place, and never touches the source's directory", async () => {
    const location = await source.location('space');
    await cluster.sql('select pg_wal_replay_pause()');
    await source.value(`create tablespace space location '${location}'`);
    await source.value('create table away tablespace space as select generate_series(1, 1000) as n');
    const end = await source.mark();
    await source.stop('fast');
    // PostgreSQL's replay would reset this mode first of all.
    await fs.chmod(location, 0o750);
    const listing = async (): Promise<string[]> => {
      const names = ['', ...(await fs.readdir(location, { recursive: true }))];
      const stats = await Promise.all(names.map((name) => fs.stat(path.join(location, name))));
      return stats.map(({ mode, size, ctimeMs }, i) => `${names[i]} ${mode} ${size} ${ctimeMs}`);
    };
    const before = await listing();
    await cluster.sql('select pg_wal_replay_resume()');
    await replayed(cluster, end);
    await cluster.sql('checkpoint');
    assert.deepEqual(await cluster.sql('select count(*)::int from away'), [{ count: 1000 }]);
    const [found] = await cluster.sql(
      "select pg_tablespace_location(oid) from pg_tablespace where spcname = 'space'",
    );
    assert.match(String(found!['pg_tablespace_location']), /^pg_tblspc\/\d+$/);
    assert.deepEqual(await listing(), before);
    await source.start();
    await source.value('drop table away');
    await source.value('drop tablespace space');
    await assertFollows();
  });

  it('continues after a record that a crash has cut off', async () => {
    await cluster.stop();
    await source.crashWithinRecord();
    await source.start();
    await cluster.start();
    await assertFollows();
    const log = await fs.readFile(path.join(cluster.computeDir, 'postgresql.log'), 'utf8');
    assert.match(log, /successfully skipped missing contrecord/);
  });

  it('follows two failovers without ending its sessions, and has the history files of the source', async () => {
    const session = await cluster.client();
    for (const mode of ['fast', 'immediate'] as const) {
      await source.stop(mode);
      await source.failOver();
      await assertFollows();
    }
    assert.deepEqual((await session.query('select received_tli from pg_stat_wal_receiver')).rows, [
      { received_tli: 3 },
    ]);
    const lsn = parseLsn(await source.mark());
    await cluster.withNode('1', async (node) => {
      await node.waitApplied({ lsn, timeoutMs: 60_000 });
      const { files } = await node.packedManifest({ lsn });
      for (const name of ['pg_wal/00000002.history', 'pg_wal/00000003.history'])
        assert.equal(
          files.find((file) => file.name === name)?.content.toString(),
          await fs.readFile(path.join(source.dataDir, name), 'utf8'),
        );
    });
  });

  thorough(
    'starts its standby from a checkpoint of an earlier timeline, and from one of the present',
    async () => {
      await cluster.stop();
      await source.stop('fast');
      // The checkpoint after a promotion is spread over minutes, if replay has left enough dirty buffers.
      await source.start();
      await source.value('create table filler as select generate_series(1, 100000)');
      await source.stop('immediate');
      await source.failOver();
      await cluster.start();
      await assertFollows();
      const startsOn = async (): Promise<unknown> => {
        const lsn = parseLsn(await source.mark());
        await cluster.withNode('1', (node) => node.waitApplied({ lsn, timeoutMs: 60_000 }));
        await cluster.manager.restart();
        await assertFollows();
        return (await cluster.sql('select timeline_id from pg_control_checkpoint()'))[0]!['timeline_id'];
      };
      assert.equal(await startsOn(), 3);
      await source.value('checkpoint');
      assert.equal(await startsOn(), 4);
    },
  );

  it('keeps the history from the last checkpoint on, beyond its retention', async () => {
    // The source must not begin a checkpoint by itself.
    await source.value("alter system set max_wal_size = '2GB'");
    await source.value('select pg_reload_conf()');
    await cluster.stop();
    const settings = { retention: { timeMs: 1, leaseMs: 3000 }, vacuum: { intervalMs: 100 } };
    await withStorageSettings(settings, () => cluster.start());
    await source.value('checkpoint');
    const redo = parseLsn(await source.value('select redo_lsn from pg_control_checkpoint()'));
    // With THOROUGH, more than a replica replays if it can ask for a checkpoint.
    await source.value(
      `select count(pg_logical_emit_message(false, 'p', repeat('x', 1 << 20))) from generate_series(1, ${THOROUGH ? 270 : 3})`,
    );
    await assertFollows();
    const horizon = (): Promise<number> => cluster.withNode('1', async (node) => (await node.status()).gcLsn);
    await eventually('the horizon moves', async () => (await horizon()) >= redo);
    await cluster.manager.computes.addReplica('late');
    assert.equal(await horizon(), redo);
  });
});
