/** A user's policies decide in running daemons; those that fail are named, and the answers stay right. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { computeStatus } from '../../src/cluster/daemons/control-client.js';
import type { ComputeStatus } from '../../src/compute/control/status.js';
import { Trace } from '../../src/engine/trace/trace.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { withEnvironment } from '../helpers/storage-settings.js';

const BLOCKS = 3000;
/** Reads backward, never evicts the first 200 blocks of a file, and always asks the last node. */
const MODULE = `
import { existsSync, writeFileSync } from 'node:fs';
export function policies({ broken, told }) {
  const when = (answer) => (...given) => (existsSync(broken) ? null.oops : answer(...given));
  const counts = { hits: 0, misses: 0, writes: 0 };
  setInterval(() => existsSync(broken + ' timer') && null.oops, 50).unref();
  return {
    readAhead: { onRead: when(({ first }) => (first % 16 === 0 ? [{ first: first - 64, count: 64 }] : [])) },
    cache: {
      keeps: when(() => true),
      evict({ files }) {
        writeFileSync(told, JSON.stringify(counts));
        return files.filter(({ count }) => count > 200).map(({ file, count }) => ({ file, first: 200, count }));
      },
      onRead: ({ isHit }) => counts[isHit ? 'hits' : 'misses']++,
      onWrite: () => counts.writes++,
    },
    routing: { choose: (nodes) => nodes.map(({ id }) => id).sort().at(-1) },
    images: { onChange: ({ changes }) => (existsSync(broken) ? 'soon' : changes >= 3 ? 'now' : 'later') },
  };
}`;

describe("a user's policies", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let at: (name: string) => string;
  let table: string;
  const status = (): Promise<ComputeStatus> => computeStatus(cluster, 'primary');
  /** Reads one row of each block, through its ctid. */
  const read = async (from: number, to: number): Promise<Trace> => {
    const text = `select sum((select id from t where ctid = format('(%s,1)', n)::tid))::int as sum
      from generate_series(${from}, ${to}, ${Math.sign(to - from)}) n`;
    const right = (Math.abs(to - from) + 1) * (5 * (from + to) + 1);
    const work = async (): Promise<void> => assert.deepEqual(await cluster.sql(text), [{ sum: right }]);
    const { events, ...header } = await cluster.manager.computes.trace('primary', {}, work);
    return new Trace({
      ...header,
      events: events.filter((event) => 'file' in event && event.file === table),
    });
  };

  before(async () => {
    const settings = { autovacuum: 'off', shared_buffers: '1MB' };
    cluster = await TestCluster.create({ settings });
    at = (name): string => path.join(cluster.layout.root, name);
    writeFileSync(at('own.mjs'), MODULE);
    const policies = { module: at('own.mjs'), options: { broken: at('broken'), told: at('told') } };
    await withEnvironment({ AURORA_STORAGE_SETTINGS: JSON.stringify({ policies }) }, () => cluster.start());
    await cluster.sql(`create table t (id int, pad text) with (fillfactor = 10);
      insert into t select n, repeat('x', 43) from generate_series(1, ${10 * BLOCKS}) n`);
    await cluster.sql('vacuum (freeze, analyze) t');
    table = (await cluster.sql(`select pg_relation_filepath('t') as file`))[0]!['file'] as string;
    await cluster.stopPrimary();
    const compute = {
      policies,
      cacheBytes: 2 ** 23,
      keepCache: false,
      prewarmBytes: 0,
      switches: { hedgedReads: false },
    };
    await withEnvironment({ AURORA_COMPUTE_SETTINGS: JSON.stringify(compute) }, () =>
      cluster.startPrimary(settings),
    );
  });
  after(() => cluster?.destroy());

  it('read ahead, choose the node and make images', async () => {
    const trace = await read(199, 0);
    assert.ok(trace.summary('ahead').count > 180, `${trace.summary('ahead').count} of 200 were read ahead`);
    const fetches = trace.events.flatMap((event) => (event.kind === 'commit' ? [] : event.fetches));
    assert.deepEqual([...new Set(fetches.map(({ node }) => node))], ['3']);
    // The default would leave ten inserts and more on each page.
    assert.ok(
      fetches.every(({ deltas, count }) => deltas < 3 * count),
      JSON.stringify(fetches),
    );
  });

  it('are told of reads, and decide what is evicted', async () => {
    await cluster.sql('update t set pad = pad where id = 3; checkpoint');
    await read(0, 199);
    assert.equal((await read(200, 249)).select('read').length, 50);
    const hasEvicted = async (): Promise<boolean> => {
      await read(1500, 500);
      return (await read(200, 249)).summary('disk').count === 0;
    };
    await eventually('the first blocks that the policy names are evicted', hasEvicted);
    assert.equal((await read(0, 199)).summary('disk').count, 200);
    const { hits, misses, writes } = JSON.parse(readFileSync(at('told'), 'utf8')) as {
      hits: number;
      misses: number;
      writes: number;
    };
    assert.ok(hits > 50 && misses > 200 && writes > 0, `${hits} hits, ${misses} misses, ${writes} writes`);
    assert.deepEqual((await status()).policyErrors, []);
  });

  it('are named in the status when they fail, and the defaults take over', async () => {
    writeFileSync(at('broken'), '');
    await cluster.sql('update t set pad = pad where id = 2');
    await read(BLOCKS - 1, 0);
    const { policyErrors, problem } = await status();
    assert.deepEqual(policyErrors.map((text) => text.split(' ')[1]).sort(), ['cache', 'readAhead']);
    assert.match(
      problem!,
      /policy cache of .*own.mjs was replaced by the default: keeps\(\) threw: .*own.mjs:\d+/,
    );
    await eventually('the nodes say so', async () =>
      (await cluster.status()).storage.every((node) =>
        /policy images .* answered 'soon'/.test(node.problem ?? ''),
      ),
    );
    writeFileSync(at('broken timer'), '');
    await eventually('an error in a timer replaces the last policy', async () =>
      /^policy routing .* its module threw: /.test((await status()).policyErrors!.at(-1)!),
    );
    await read(0, 9);
  });
});
