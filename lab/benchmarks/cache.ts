/**
 * npm run bench -- cache: a compute whose disk holds a part of the database, compared with a PostgreSQL that has
 * all of it on its disk and as much memory: its shared buffers are as large as ours and the cache together,
 * and it reads with direct I/O, bypassing the kernel's cache. Both run, and take turns. SHARE (0.1; of the
 * data), SCALE (40), CLIENTS (8), SECONDS_EACH (10), ROUNDS (3; the median counts). Prints Markdown.
 */
import type { AuroraCluster } from '../servers/aurora-cluster.js';
import type { PlainPostgres } from '../servers/plain-postgres.js';
import { databaseBytes, sql } from '../servers/sessions.js';
import { numberSetting, onBench, print } from './benchmark.js';
import { runSteps, type Step } from './runner.js';

const share = numberSetting('SHARE', 0.1);
const scale = numberSetting('SCALE', 40);
const clients = numberSetting('CLIENTS', 8);
const seconds = numberSetting('SECONDS_EACH', 10);
const rounds = numberSetting('ROUNDS', 3);
const MIB = 1024 * 1024;
const BUFFERS_MIB = 64;

await onBench(async (bench) => {
  const cluster = await bench.cluster({ settings: { shared_buffers: `${BUFFERS_MIB}MB` } });
  await bench.fill(cluster, scale);
  const sizeMib = (await databaseBytes(cluster)) / MIB;
  const cacheMib = Math.ceil(sizeMib * share);
  // The load has left the whole database on the compute's disk.
  await cluster.reconfigure({ cacheBytes: cacheMib * MIB }, { erase: true });
  const postgres = await bench.postgres({
    settings: { shared_buffers: `${BUFFERS_MIB + cacheMib}MB`, debug_io_direct: 'data' },
  });
  await bench.fill(postgres, scale);
  const step: Step<AuroraCluster | PlainPostgres> = {
    // Fills the caches.
    async prepare(server) {
      await server.settle();
      await sql(server, 'select sum(abalance) from pgbench_accounts');
      await bench.load(server, { clients, seconds, kind: 'read' });
    },
    measure: async (server) => ({ tps: (await bench.load(server, { clients, seconds, kind: 'read' })).tps }),
  };
  const found = await runSteps(
    { OpenAurora: cluster, 'PostgreSQL, all on its disk': postgres },
    [step],
    rounds,
  );
  print(found.table(`${cacheMib} of ${Math.round(sizeMib)} MiB on the compute's disk`));
});
