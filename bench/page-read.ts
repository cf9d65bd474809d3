/**
 * What one page costs that the compute lacks: one backend reads scattered blocks, one after another, from a single
 * storage node with a new store. PAGE_READS (2000) in each pass; the table has 256 kB for each.
 */
import type { Figures } from '../src/experiment/index.js';
import { metricsAt, valueOf } from '../lab/experiments/metrics.js';
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { useOf } from '../lab/servers/processor-time.js';
import { sql } from '../lab/servers/sessions.js';
import { numberSetting } from './benchmark.js';
import type { Build } from './builds.js';
import type { Comparison } from './comparison.js';
import { runSteps, type Step } from './runner.js';

// This is about the nodes' work, which the page pool would spare them when pages are read again.
process.env['AURORA_POOL_SIZE'] ??= '0';

const reads = numberSetting('PAGE_READS', 2000);
const ROUNDS = 3;
/** A pass reads one block in this many: too few for the compute to fetch their neighbours, or to see a scan. */
const STRIDE = 32;
/** Each pass has its own block within the stride. During the first, the daemons still compile their code. */
const PASSES = { 'first reads': 0, 'later reads': 11 };
const ROWS_PER_BLOCK = 61;
/** The node's cache must hold both passes and the catalogs. A slightly smaller one would evict each page before its turn. */
const NODE = { initdb: ['--storage-nodes=1'], storage: { pages: { pageCachePages: 2 * reads + 4096 } } };

const SCHEMA = `create table account (id int, branch int, balance int, filler char(84)) with (autovacuum_enabled = off);
  insert into account select g, 1, 0, '' from generate_series(1, ${reads * STRIDE * ROWS_PER_BLOCK}) g;
  create function micros_per_read(first int) returns float8 language plpgsql as $$
    declare at tid; begun timestamptz := clock_timestamp();
    begin
      for at in select format('(%s,1)', b * ${STRIDE} + first)::tid from generate_series(0, ${reads - 1}) b
        order by md5(b::text)
      loop perform from account where ctid = at; end loop;
      return extract(epoch from clock_timestamp() - begun) * 1e6 / ${reads};
    end $$`;

async function cacheHits({ nodePorts }: BuildCluster): Promise<number> {
  return valueOf(await metricsAt(nodePorts[0]!), 'aurora_storage_page_cache_hits_total');
}

/** Starts the stopped primary on an empty disk, and measures the passes. `source`: where the node finds the pages. */
async function coldPasses(cluster: BuildCluster, source: string): Promise<Figures> {
  await cluster.startPrimaryCold();
  const { daemon } = await cluster.computePids();
  const client = await cluster.client();
  await client.query('select from account limit 0'); // fetches the catalogs
  await cluster.rest();
  const figures: Record<string, number> = {};
  for (const [pass, first] of Object.entries(PASSES)) {
    const [nodeMs, daemonMs] = [useOf(cluster.nodePids).ms, useOf([daemon]).ms];
    const { rows } = await client.query<{ us: number }>(`select micros_per_read(${first}) as us`);
    const title = `${source}, ${pass}`;
    figures[`${title}: elapsed, µs`] = rows[0]!.us;
    figures[`${title}: the node, µs`] = ((useOf(cluster.nodePids).ms - nodeMs) * 1000) / reads;
    figures[`${title}: the compute's daemon, µs`] = ((useOf([daemon]).ms - daemonMs) * 1000) / reads;
  }
  return figures;
}

const READS: Step<BuildCluster> = {
  async prepare(cluster) {
    await sql(cluster, SCHEMA);
    await sql(cluster, 'vacuum account');
  },
  async measure(cluster) {
    // A restart empties the node's caches.
    await cluster.stopAll();
    await cluster.startAll();
    await cluster.findProcesses();
    await cluster.stopPrimary();
    const fromStore = await coldPasses(cluster, 'from the store');
    await cluster.stopPrimary();
    const before = await cacheHits(cluster);
    const fromCache = await coldPasses(cluster, "from the node's cache");
    const hits = (await cacheHits(cluster)) - before;
    if (!(hits >= 2 * reads))
      throw new Error(`only ${hits} of ${2 * reads} pages came from the node's cache`);
    return { ...fromStore, ...fromCache };
  },
};

/** Compares the elapsed time, and the processor time of both daemons, in microseconds for one page. */
export async function pageReads(bench: LabBench, builds: readonly Build[]): Promise<Comparison> {
  const clusters: Record<string, BuildCluster> = {};
  for (const { name, directory } of builds) clusters[name] = await bench.clusterOf(directory, {}, NODE);
  return runSteps(clusters, [READS], ROUNDS);
}
