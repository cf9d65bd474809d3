/**
 * One storage node with default settings, under small transactions over scattered keys, while a replica reads. MINUTES
 * (30), RATE (100 transactions a second), KEYS (500000). All builds run at the same time. Each sixth of the run reports
 * the node's cost, and the share of the time in which a pass of garbage collection was under way. A pass gets a tenth of
 * the node's thread, so garbage collection keeps up while that share is below 1.
 */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { sql } from '../lab/servers/sessions.js';
import { sizesOf } from './aged-store.js';
import { numberSetting, say } from './benchmark.js';
import type { Build } from './builds.js';
import { Comparison, figuresText } from './comparison.js';

const minutes = numberSetting('MINUTES', 30);
const rate = numberSetting('RATE', 100);
const keys = numberSetting('KEYS', 500_000);
const PERIODS = 6;
const seconds = Math.ceil((minutes * 60) / PERIODS);

const SCHEMA = `create table item (id int primary key, key uuid unique default gen_random_uuid(), body text);
  insert into item (id, body) select g, repeat(md5(g::text), 4) from generate_series(1, ${keys}) g`;
const PICK = `\\set id random(1, ${keys})\n`;
const WRITE = `${PICK}update item set key = gen_random_uuid() where id = :id;\n`;
const READ = `${PICK}select body from item where id = :id;\n`;

/** The duration of all passes that have ended. */
function passesMs({ root }: BuildCluster): number {
  return readFileSync(path.join(root, 'log', 'storage-1.log'), 'utf8')
    .split('\n')
    .filter((line) => line.includes('"history removed"'))
    .reduce((sum, line) => sum + (JSON.parse(line) as { tookMs: number }).tookMs, 0);
}

export async function pacedLoad(bench: LabBench, builds: readonly Build[]): Promise<Comparison> {
  const found = new Comparison(builds.map(({ name }) => name));
  const clusters = new Map<string, BuildCluster>();
  for (const { name, directory } of builds) {
    const cluster = await bench.clusterOf(directory, {}, { initdb: ['--storage-nodes=1'] });
    await sql(cluster, SCHEMA);
    await cluster.ensureReplica();
    clusters.set(name, cluster);
  }
  const run = async ([name, cluster]: [string, BuildCluster]): Promise<void> => {
    for (let period = 1; period <= PERIODS; period++) {
      const before = { ms: cluster.nodesMs(), passesMs: passesMs(cluster) };
      const [{ tps }] = await Promise.all([
        bench.load(cluster, { clients: 4, seconds, rate, script: WRITE }),
        bench.load(cluster.replicaAddress, { clients: 2, seconds, rate, script: READ }),
      ]);
      const when = `minute ${Math.round((period * seconds) / 60)}`;
      const figures = {
        [`${when}: tps`]: tps,
        [`${when}: processors used`]: (cluster.nodesMs() - before.ms) / 1000 / seconds,
        [`${when}: share of time in passes`]: (passesMs(cluster) - before.passesMs) / 1000 / seconds,
        ...(await sizesOf(cluster, when)),
      };
      say(`${name}: ${figuresText(figures)}`);
      for (const [title, value] of Object.entries(figures)) found.add(name, title, value);
    }
  };
  await Promise.all([...clusters].map(run));
  return found;
}
