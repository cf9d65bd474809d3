/**
 * npm run bench -- steady: what storage costs on a cluster that is no longer new. PARTS ("aged,page,again,paced,history"), EARLIER
 * (none; a directory with a build, or a commit). The files of the parts list their settings.
 * "again" repeats pgbench's load of SCALE (20) and an UPDATE of a quarter of its rows on three nodes.
 */
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { sql } from '../lab/servers/sessions.js';
import { agedStore } from './aged-store.js';
import { describeMachine, namesSetting, numberSetting, onBench, print } from './benchmark.js';
import { buildsToCompare, type Build } from './builds.js';
import type { Comparison } from './comparison.js';
import { longHistory } from './long-history.js';
import { pacedLoad } from './paced-load.js';
import { pageReads } from './page-read.js';
import { runSteps } from './runner.js';

const scale = numberSetting('SCALE', 20);
const UPDATE = `update pgbench_accounts set abalance = abalance + 1 where aid <= ${scale * 25_000}`;

async function loadAgain(bench: LabBench, builds: readonly Build[]): Promise<Comparison> {
  const clusters: Record<string, BuildCluster> = {};
  for (const { name, directory } of builds)
    clusters[name] = await bench.clusterOf(directory, { autovacuum: 'off' });
  const seconds = async (cluster: BuildCluster, work: Promise<unknown>): Promise<number> => {
    const before = cluster.nodesMs();
    await work;
    await cluster.rest();
    return (cluster.nodesMs() - before) / 1000;
  };
  const measure = async (cluster: BuildCluster): Promise<Record<string, number>> => ({
    'pgbench -i: processor time, s': await seconds(cluster, bench.fill(cluster, scale)),
    'its UPDATE: processor time, s': await seconds(cluster, sql(cluster, UPDATE)),
  });
  return runSteps(clusters, [{ prepare: measure, measure }], 3);
}

const PARTS = { aged: agedStore, page: pageReads, again: loadAgain, paced: pacedLoad, history: longHistory };
const builds = buildsToCompare();
print(`Machine: ${describeMachine()}`);
for (const part of namesSetting('PARTS', Object.keys(PARTS) as (keyof typeof PARTS)[]))
  print((await onBench((bench) => PARTS[part](bench, builds))).table(part));
