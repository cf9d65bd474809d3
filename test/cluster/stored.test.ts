/**
 * Clusters that earlier releases stored open in this one: they are read through each kind of index, written and
 * restarted. Then a copy runs beside each, and the two never meet. stored/make.sh says what they contain; add one
 * before a format changes.
 */
import assert from 'node:assert/strict';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { ensureRunning } from '../../src/cluster/branches/start.js';
import { asleepSince, suspendCompute } from '../../src/cluster/computes/sleep.js';
import { clusterLayout } from '../../src/cluster/directory/layout.js';
import { Manifest } from '../../src/cluster/records/manifest.js';
import { freePort } from '../../src/cluster/ports.js';
import { startCluster } from '../../src/cluster/daemons/start.js';
import { stopCluster } from '../../src/cluster/daemons/stop.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { storedClusters, unpackCluster } from '../helpers/stored-cluster.js';
import { computeDaemonName, runningPid } from '../../src/cluster/directory/running.js';
import { THOROUGH } from '../helpers/thorough.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { tempDirectory } from '../helpers/fixture.js';

/** Each finds the item 1234, or all that are like it, in another index. */
const BY_INDEX: Record<string, string> = {
  item_btree: 'id = 1234',
  item_hash: `name = 'name 1234'`,
  item_gin: `words @> array['w4', 'all']`,
  item_gist: 'at @> 1234 and lower(at) = 1234',
  item_spgist: `area <@ box '(1234,-1234),(1234,-1234)'`,
  item_brin: `day = date '2020-01-01' + 1234`,
};

/** The stored clusters that have the branch dev, and the one that was also restored in place. */
const WITH_BRANCH = ['c693643', 'c693643-restored', '2d8c38b4'];
const RESTORED = 'c693643-restored';
/** It has replication slots, and its branch was asleep when it stopped. */
const WITH_SLOTS = '2d8c38b4';

for (const name of storedClusters)
  describe(`a cluster that was made by ${name}`, function () {
    this.timeout(240_000);
    useColdStarts();
    // A copy is made of a cluster that this release has opened: one with all kinds of directories shows it.
    const isCopied = THOROUGH || name === RESTORED;
    let dir: string;
    let remove: () => Promise<void>;
    let root: string;
    let copy: string;

    before(async () => {
      ({ dir, remove } = await tempDirectory());
      root = await unpackCluster(name, dir);
      copy = path.join(dir, 'copy');
    });
    after(async () => {
      for (const each of readdirSync(dir))
        await stop(path.join(dir, each), 'immediate').catch(() => undefined); // it may not run
      // A branch whose path is too long for sockets has them in a temporary directory.
      for (const branches of [root, copy].map((each) => path.join(each, 'branches')).filter(existsSync))
        for (const branch of readdirSync(branches).map((id) => path.join(branches, id))) {
          if (!existsSync(clusterLayout(branch).manifest)) continue;
          const outside = path.dirname(withManifest(branch, ({ volume }) => volume.socketDir));
          if (path.basename(outside).startsWith('aurora-')) rmSync(outside, { recursive: true, force: true });
        }
      await remove();
    });

    const start = async (of: string): Promise<unknown> =>
      startCluster({ root: of, port: await freePort(), timeoutMs: PATIENCE_MS, wait: true });
    const stop = (of: string, mode: 'fast' | 'immediate' = 'fast'): Promise<void> =>
      stopCluster({ root: of, mode, timeoutMs: PATIENCE_MS, wait: true });
    const withManifest = <T>(of: string, use: (manifest: Manifest) => T): T => {
      using manifest = Manifest.open(clusterLayout(of));
      return use(manifest);
    };
    /** Rows of the last statement, as text. */
    const sql = async (of: string, text: string, compute?: string): Promise<string> => {
      const { host, port, user } = withManifest(of, ({ volume, computes }) => ({
        host: volume.socketDir,
        port: computes.find((each) => (compute ? each.name === compute : each.role === 'primary'))!.port,
        user: volume.superuser,
      }));
      const client = new pg.Client({ host, port, user, database: 'postgres' });
      await client.connect();
      try {
        const results = (await client.query({ text, rowMode: 'array' })) as unknown as pg.QueryArrayResult[];
        const last = Array.isArray(results) ? results.at(-1)! : (results as pg.QueryArrayResult);
        return last.rows.map((row) => row.join('|')).join('\n');
      } finally {
        await client.end();
      }
    };
    /** Finds the item through the index, and checks that the plan uses it. */
    const find = async (of: string, index: string, compute?: string): Promise<string> => {
      const query = `select count(*), bool_or(id = 1234) from item where ${BY_INDEX[index]}`;
      const plan = await sql(of, `set enable_seqscan = off; explain ${query}`, compute);
      assert.match(plan, new RegExp(`\\b${index}\\b`));
      return sql(of, `set enable_seqscan = off; ${query}`, compute);
    };

    it('starts in its new place with its data and settings, on its replica too', async () => {
      await start(root);
      for (const compute of [undefined, 'reader'])
        for (const index of Object.keys(BY_INDEX))
          assert.equal(await find(root, index, compute), `${index === 'item_gin' ? 200 : 1}|true`, index);
      assert.equal(await sql(root, 'show work_mem'), '5MB');
      assert.equal(await sql(root, 'show max_slot_wal_keep_size'), '-1');
      assert.equal(
        await sql(root, `select count(*) > 0 from pg_statistic where starelid = 'item'::regclass`),
        'true',
      );
    });

    if (WITH_BRANCH.includes(name))
      it('has its branch, with the changes that were made there', async () => {
        const dev = await ensureRunning(root, 'dev');
        if (name === WITH_SLOTS) {
          const primary = await suspendCompute(dev, 'primary', PATIENCE_MS);
          const [volume, options] = withManifest(
            dev,
            (each) => [each.volume, each.computeOptions(primary)] as const,
          );
          assert.equal(options.suspendAfterMs, 3_600_000);
          // The activator reports it once it has noticed the daemon's end.
          await eventually('the branch is asleep', () => asleepSince(volume, primary));
        }
        assert.equal(await sql(dev, 'select count(*), min(id) from item'), '1901|101');
        for (const index of Object.keys(BY_INDEX))
          assert.equal(await find(dev, index), `${index === 'item_gin' ? 191 : 2}|true`, index);
        await stop(dev);
      });

    if (name === WITH_SLOTS)
      it('has its replication slots, and decodes the changes that were not confirmed', async () => {
        const slots = `select slot_name, slot_type, restart_lsn is not null, invalidation_reason
          from pg_replication_slots where slot_name <> 'aurora' order by 1`;
        assert.equal(await sql(root, slots), 'feed|logical|true|\nstandby|physical|true|');
        const standby = `select restart_lsn from pg_replication_slots where slot_name = 'standby'`;
        assert.equal(await sql(root, standby), '0/6F4E28');
        // The table has been dropped since, so this needs the old catalog rows too.
        const changes = `select data from pg_logical_slot_get_changes('feed', null, null) where data like 'table%'`;
        assert.equal(
          await sql(root, changes),
          [2, 3].map((id) => `table public.event: INSERT: id[integer]:${id}`).join('\n'),
        );
      });

    if (name === RESTORED)
      it('goes back to the state that its restore kept, and forward again', async () => {
        const restore = async (...args: string[]): Promise<{ kept: { name: string }[]; keptAs: string }> => {
          const { status, stdout, stderr } = await aurora(['restore', '-D', root, '--json', ...args]);
          assert.equal(status, 0, stderr);
          return JSON.parse(stdout) as never;
        };
        const { kept } = await restore();
        const { keptAs } = await restore('--to', kept[0]!.name);
        assert.equal(await sql(root, 'select count(*) from item'), '1500');
        await restore('--to', keptAs);
        assert.equal(await sql(root, 'select count(*) from item'), '2000');
      });

    it('accepts new rows, commits its prepared transaction, and keeps both over a restart', async () => {
      await sql(root, `commit prepared 'left open'`);
      await sql(root, `insert into item select * from item where id = 1234`);
      await sql(root, 'create extension amcheck');
      await stop(root);
      if (isCopied) cpSync(root, copy, { recursive: true });
      const clusters = isCopied ? [root, copy] : [root];
      await Promise.all(clusters.map(start));
      for (const each of clusters) {
        assert.equal(await find(each, 'item_btree'), '2|true');
        assert.equal(await sql(each, 'select count(*), min(id) from item'), '2002|-1');
        await sql(each, `select bt_index_check('item_btree', true)`);
        assert.equal(await sql(each, `select count(*) from verify_heapam('item')`), '0');
      }
    });

    if (isCopied)
      it('is independent of its copy', async () => {
        await sql(copy, 'drop table item');
        await sql(root, 'create table only_here ()');
        const tables = `select string_agg(relname, ' ') from pg_class where relnamespace = 'public'::regnamespace and relkind = 'r'`;
        for (const [each, has] of [
          [root, 'item only_here'],
          [copy, ''],
        ] as const) {
          assert.equal(await sql(each, tables), has);
          await eventually(
            'the replica follows its own',
            async () => (await sql(each, tables, 'reader')) === has,
          );
        }
        const ports = [root, copy].flatMap((each) =>
          withManifest(each, ({ storageNodes, computes }) =>
            [...storageNodes, ...computes].map(({ port }) => port),
          ),
        );
        assert.equal(new Set(ports).size, ports.length);
        await stop(copy);
        const primary = withManifest(root, ({ computes }) => computes[0]!.name);
        assert.notEqual(runningPid(clusterLayout(root).run, computeDaemonName(primary)), null);
        assert.equal(await sql(root, tables), 'item only_here');
        for (const each of [root, copy])
          for (const log of readdirSync(path.join(each, 'log')))
            assert.doesNotMatch(readFileSync(path.join(each, 'log', log), 'utf8'), /NET_AUTH|fenced/, log);
      });
  });
