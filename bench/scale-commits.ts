/** The part of bench -- scale that compares the processor time of commits. */
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { postgresMs, useOf } from '../lab/servers/processor-time.js';
import { median } from '../lab/statistics.js';
import { inTurns } from '../lab/turns.js';
import { numberSetting, numbersSetting, type Goal } from './benchmark.js';
import { Comparison } from './comparison.js';
import { atMost, nodesMs, NOISE, sum, type Finding } from './scale-moves.js';

const seconds = numberSetting('SECONDS_EACH', 2);
const clients = numbersSetting('CLIENTS', '1,8');
/** The speed of a virtual machine can halve from one round to the next. */
const rounds = numberSetting('COMMIT_ROUNDS', 15);
/** V8 has compiled the path of a commit after some thousands of them. */
const WARM_UP_S = 10;

interface Named {
  readonly name: string;
  readonly cluster: BuildCluster;
}

/** TPC-B in turns: on three nodes that hold everything, on six that are spread, and on an earlier build. */
export async function commits(
  bench: LabBench,
  whole: Named,
  six: Named,
  old: Named | null,
): Promise<Finding> {
  const all = [whole, six, old].filter((one) => one !== null);
  const pairs = [[six, whole], old && [whole, old]].filter((pair) => pair !== null);
  const tables = pairs.map((pair) => new Comparison(pair.map(({ name }) => name)));
  const goals: Goal[] = [];
  for (const { cluster } of all) {
    await bench.fill(cluster, 1);
    await bench.load(cluster, { clients: 8, seconds: WARM_UP_S });
    await cluster.rest();
  }
  for (const count of clients) {
    const results = await inTurns(all, rounds, async ({ name, cluster }) => {
      const { daemon, postmaster } = await cluster.computePids();
      const used = (): number[] => [
        useOf([daemon]).ms,
        sum(Object.values(postgresMs(postmaster))),
        nodesMs(cluster),
      ];
      const before = used();
      const { transactions, tps } = await bench.load(cluster, { clients: count, seconds });
      const [daemonUs, postgresUs, nodesUs] = used().map(
        (ms, i) => (1000 * (ms - before[i]!)) / transactions,
      );
      await cluster.rest();
      const figures = {
        tps,
        "compute's daemon, µs": daemonUs!,
        'whole compute, µs': daemonUs! + postgresUs!,
        'each node, µs': nodesUs! / cluster.nodePids.length,
        'all processes, µs': daemonUs! + postgresUs! + nodesUs!,
      };
      for (const [title, value] of Object.entries(figures))
        for (const found of tables) found.add(name, `${count} clients: ${title}`, value);
      return figures;
    });
    const ratio = (a: Named, b: Named, title: keyof (typeof results)[0][0]): number => {
      const [first, second] = [a, b].map((one) =>
        median(results[all.indexOf(one)]!.map((round) => round[title])),
      );
      return first! / second!;
    };
    const what = `with ${count} clients, the processor time of a commit`;
    goals.push(
      atMost(`${what} on the compute, six nodes to three`, 1.25, ratio(six, whole, 'whole compute, µs')),
      atMost('the same for its daemon alone', 1.25, ratio(six, whole, "compute's daemon, µs")),
    );
    if (old)
      goals.push(
        atMost(`${what} without a placement, to earlier`, NOISE, ratio(whole, old, 'all processes, µs')),
      );
  }
  return { text: tables.map((found) => found.table('TPC-B, for each commit')).join('\n\n'), goals };
}
