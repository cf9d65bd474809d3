/**
 * What a day of history costs, beside a history that is always over: sysbench on one storage node, after WAL_MIB (1300)
 * of updates, which is more than the history's limit in bytes. SECONDS_EACH (5), ROUNDS (5).
 */
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { diskBytes } from '../lab/servers/postgres-instance.js';
import { sql } from '../lab/servers/sessions.js';
import { sysbench } from '../lab/workloads/sysbench.js';
import { numberSetting } from './benchmark.js';
import type { Build } from './builds.js';
import type { Comparison } from './comparison.js';
import { runSteps } from './runner.js';

const ROWS = 200_000;
const MIB = 1024 * 1024;
const AGEING = `update sbtest1 set c = md5(random()::text) || md5(random()::text) || left(c, 56), pad = reverse(pad) where random() < 0.5`;

export async function longHistory(bench: LabBench, [build]: readonly Build[]): Promise<Comparison> {
  const aged = async (timeMs: number): Promise<BuildCluster> => {
    const cluster = await bench.clusterOf(
      build!.directory,
      {},
      { initdb: ['--storage-nodes=1'], storage: { retention: { timeMs } } },
    );
    await sysbench(cluster, ROWS, ['oltp_read_write', 'prepare'], bench.signal);
    const isYoung = `select where pg_current_wal_lsn() - '0/0' < ${numberSetting('WAL_MIB', 1300) * MIB}`;
    while ((await sql(cluster, isYoung)).length > 0)
      for (const text of [AGEING, 'vacuum analyze sbtest1']) await sql(cluster, text);
    return cluster;
  };
  const [day, short] = await Promise.all([aged(86_400_000), aged(10_000)]);
  const measure = async (cluster: BuildCluster): Promise<Record<string, number>> => {
    const args = ['--threads=8', `--time=${numberSetting('SECONDS_EACH', 5)}`, 'oltp_read_write', 'run'];
    const { events, seconds } = await sysbench(cluster, ROWS, args, bench.signal);
    return {
      'sysbench read-write, tps': events / seconds,
      "the node's disk, MiB": (await diskBytes(`${cluster.root}/storage/1`)) / MIB,
    };
  };
  return runSteps(
    { 'a day': day, 'ten seconds': short },
    [{ prepare: measure, measure, skipsRests: true }],
    numberSetting('ROUNDS', 5),
  );
}
