/**
 * The time from an API request for a new branch to the answer of the first query on it, for databases of several
 * sizes. The branch gets a password of its own, and the query reads the last row of the data over TCP.
 *
 *   npm run bench -- branch        (MB=100,5000 BRANCHES=11 FILL=100)
 */
import pg from 'pg';
import pino from 'pino';
import { RemoteBranches } from '../../src/api/client/branches.js';
import { serveApi } from '../../src/api/server/serve.js';
import { ApiKeys } from '../../src/api/store/keys.js';
import { freePort } from '../../src/cluster/ports.js';
import { DEFAULT_SETTINGS } from '../servers/postgres-instance.js';
import { quantile } from '../statistics.js';
import {
  describeMachine,
  judge,
  numberSetting,
  numbersSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
  timed,
} from './benchmark.js';
import { PageFiller } from './filler.js';
import { admitPasswords } from './passwords.js';

const sizes = numbersSetting('MB', '100,5000').sort((a, b) => a - b);
const branchCount = numberSetting('BRANCHES', 11);
const GOAL_MS = 1500;

async function firstQueryMs(branches: RemoteBranches, filler: PageFiller): Promise<number> {
  let client: pg.Client | undefined;
  try {
    return await timed(async () => {
      client = new pg.Client((await branches.create('measured', { password: true })).url);
      await client.connect();
      await filler.assertLastPage(client);
    });
  } finally {
    await client?.end();
    await branches.delete('measured', { ifExists: true });
  }
}

const machine = describeMachine();
await onBench(async (bench) => {
  const cluster = await bench.cluster({ settings: DEFAULT_SETTINGS });
  const { root } = cluster;
  await admitPasswords(cluster);
  const filler = await PageFiller.create(cluster, numberSetting('FILL', 100));
  const { key } = ApiKeys.use(root, (keys) => keys.create('benchmark'));
  const listen = { host: '127.0.0.1', port: await freePort() };
  const project = { projectId: 'aurora', branchesMax: 1, gateway: null };
  const log = pino({ level: 'error' }, process.stderr);
  const results = await serveApi({ root, listen, tls: null, rate: 1e6, log, ...project }, async ({ url }) => {
    const branches = new RemoteBranches({ url, key });
    const measured: { mb: number; times: number[] }[] = [];
    for (const mb of sizes) {
      say(`loading up to ${mb} MB`);
      await filler.growTo(mb);
      await cluster.settle();
      const times: number[] = [];
      while (times.length < branchCount) times.push(await firstQueryMs(branches, filler));
      measured.push({ mb, times });
    }
    return measured;
  });
  print(
    machine,
    table(
      ['Request to first answer', 'median, s', 'shortest, s', 'longest, s'],
      results.map(({ mb, times }) => [
        `${mb} MB, ${branchCount} branches`,
        ...[quantile(times, 0.5), Math.min(...times), Math.max(...times)].map((ms) => secondsText(ms)),
      ]),
    ),
    judge(
      results.map(({ mb, times }) => [
        `under 1.5 s at the median for ${mb} MB`,
        quantile(times, 0.5) < GOAL_MS,
      ]),
    ),
  );
});
