/**
 * npm run bench -- cold-read: random reads of a compute with an empty disk, from three nodes whose stores are being
 * written. SIZE_GB (0.3), DELAY_MS (2), ROUNDS (3), EARLIER (none; a directory with a build, or a commit).
 *
 * The table is loaded once for each build. Each pass starts the primary on an empty disk, and reads single rows of
 * blocks that no pass has read before, in random order, while another client updates random rows. That is done with the
 * machine's own disk, and then with DELAY_MS added to each read that misses a modelled cache of 8 MiB (lab/slow-disk/).
 */
import type { Figures } from '../src/experiment/index.js';
import { metricsAt, valueOf } from '../lab/experiments/metrics.js';
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { sql } from '../lab/servers/sessions.js';
import { SlowDisk } from '../lab/slow-disk/slow-disk.js';
import { median } from '../lab/statistics.js';
import { pgbench } from '../lab/workloads/pgbench.js';
import { describeMachine, numberSetting, onBench, print } from './benchmark.js';
import { buildsToCompare } from './builds.js';
import type { Comparison } from './comparison.js';
import { runSteps, type Step } from './runner.js';
import { randomBelow, whileWriting } from './while-writing.js';

const sizeGb = numberSetting('SIZE_GB', 0.3);
const delayMs = numberSetting('DELAY_MS', 2);
const rounds = numberSetting('ROUNDS', 3);
for (const [name, value] of Object.entries({ SIZE_GB: sizeGb, DELAY_MS: delayMs, ROUNDS: rounds }))
  if (!(value > 0)) throw new Error(`${name} must be a number above 0`);

const ROWS_PER_BLOCK = 40;
const blocks = Math.round((sizeGb * 1e9) / 8192);
/** During these passes the nodes still compile their code. */
const FIRST_PASSES = 2;
/**
 * Each pass has its own block among this many. With fewer than ten, the compute would fetch a block's neighbours with
 * it.
 */
const stride = Math.max(10, 2 * (FIRST_PASSES + rounds));
const READS_MAX = 12_000;
/** Without autovacuum, which would read the whole table into the compute. */
const LOAD = [
  `create table t with (autovacuum_enabled = off) as select i id, 0 k, m || reverse(m) || repeat(left(m, 8), 12) c
     from generate_series(1, ${(blocks + stride) * ROWS_PER_BLOCK}) i, md5(i::text) m`,
  'vacuum analyze t',
];
const UPDATE = 'update t set k = k + 1 where ctid = $1::tid';
const randomRow = (): string => `(${randomBelow(blocks)},${1 + randomBelow(ROWS_PER_BLOCK)})`;

/** The passes that a cluster has had. */
const passes = new Map<BuildCluster, number>();

const FAST = 'own disk, 4 clients';
const SLOW = `${delayMs} ms, 16 clients`;
const RATE = 'reads a second';
const TIME = "the nodes' processor time for a page, µs";

async function pagesServed({ nodePorts }: BuildCluster): Promise<number> {
  const all = await Promise.all(nodePorts.map((port) => metricsAt(port)));
  return all.reduce((sum, metrics) => sum + valueOf(metrics, 'aurora_storage_pages_served_total'), 0);
}

function coldReads(
  bench: LabBench,
  disk: SlowDisk,
  title: string,
  clients: number,
  ms: number,
): Step<BuildCluster> {
  const places = Math.floor(blocks / stride);
  const each = Math.floor(Math.min(places, READS_MAX) / clients);
  if (each === 0) throw new Error(`SIZE_GB is too small for ${clients} clients`);
  const args = [
    '-n',
    '-M',
    'prepared',
    '-c',
    String(clients),
    '-j',
    '2',
    '-t',
    String(each),
    '-D',
    'n=-1',
    '-f',
    '-',
  ];
  const measure = async (cluster: BuildCluster): Promise<Figures> => {
    const pass = passes.get(cluster) ?? 0;
    passes.set(cluster, pass + 1);
    const script = `\\set n :n + 1
      \\set b permute(:n * ${clients} + :client_id, ${places}, ${pass}) * ${stride} + ${pass}
      select c from t where ctid = format('(%s,1)', :b::int)::tid;`;
    await cluster.stopPrimary();
    await cluster.startPrimaryCold();
    await sql(cluster, 'select from t limit 0'); // fetches the catalogs
    const pagesBefore = await pagesServed(cluster);
    const [msBefore, before] = [cluster.nodesMs(), disk.counts];
    let out = '';
    disk.setDelay(ms);
    const writer = await cluster.client();
    const updatesMs = await whileWriting(
      () => writer.query(UPDATE, [randomRow()]),
      async () => {
        out = await pgbench(cluster, args, { input: script, signal: bench.signal });
      },
    ).finally(() => disk.setDelay(0));
    const [nodesMs, after] = [cluster.nodesMs() - msBefore, disk.counts];
    const pages = (await pagesServed(cluster)) - pagesBefore;
    const delayed = after.reads - before.reads;
    if (ms > 0 && delayed === 0)
      throw new Error('no read of the nodes was delayed: is the library preloaded?');
    return {
      [`${title}: ${RATE}`]: Number(/tps = ([\d.]+)/.exec(out)![1]),
      [`${title}: ${TIME}`]: (nodesMs * 1000) / pages,
      [`${title}: pages for a read`]: pages / (each * clients),
      [`${title}: an update beside them, median, ms`]: median(updatesMs),
      ...(ms > 0 && {
        [`${title}: disk reads for a page`]: delayed / pages,
        [`${title}: of those on a main thread, %`]: (100 * (after.mainReads - before.mainReads)) / delayed,
      }),
    };
  };
  const prepare = async (cluster: BuildCluster): Promise<void> => {
    for (let pass = 0; pass < FIRST_PASSES; pass++) await measure(cluster);
  };
  return { prepare, measure };
}

async function compare(bench: LabBench): Promise<Comparison> {
  const disk = await SlowDisk.create(bench.root);
  try {
    Object.assign(process.env, disk.environment);
    const clusters: Record<string, BuildCluster> = {};
    for (const { name, directory } of builds) {
      const cluster = (clusters[name] = await bench.clusterOf(directory, {}));
      for (const statement of LOAD) await sql(cluster, statement);
      await cluster.rest();
    }
    const steps = [coldReads(bench, disk, FAST, 4, 0), coldReads(bench, disk, SLOW, 16, delayMs)];
    return await runSteps(clusters, steps, rounds);
  } finally {
    for (const name of Object.keys(disk.environment)) delete process.env[name];
    disk.close();
  }
}

const builds = buildsToCompare();
print(`Machine: ${describeMachine()}`);
const found = await onBench(compare);
print(found.table(`Cold reads of ${sizeGb} GB`));
