/**
 * npm run bench -- far: a commit with hosts that are some distance apart. One client's TPC-B on OpenAurora with
 * three storage nodes and on PostgreSQL with two synchronous standbys, whose connections all go through the
 * same proxy, which holds bytes back in each direction. DELAYS ("0,1,2", milliseconds each way), SECONDS_EACH
 * (6), ROUNDS (3, the median counts).
 */
import type { Server } from '../../src/experiment/index.js';
import { numberSetting, numbersSetting, print } from './benchmark.js';
import { onNetwork, WRITER } from './network.js';
import { runSteps, type Step, type System } from './runner.js';

const seconds = numberSetting('SECONDS_EACH', 6);
const SCALE = 10;

await onNetwork(async ({ bench, net, cluster, postgres }) => {
  const [ours, theirs] = [await cluster(), await postgres()];
  const servers = { OpenAurora: ours.server, 'PostgreSQL, 2 standbys': theirs.server };
  for (const server of Object.values(servers)) await bench.fill(server, SCALE);
  const steps = numbersSetting('DELAYS', '0,1,2').map((delay): Step<Server & System> => ({
    async measure(server) {
      net.between(WRITER, [...ours.copies, ...theirs.copies], delay === 0 ? 'pass' : delay);
      return { [`${delay} ms each way`]: (await bench.load(server, { clients: 1, seconds })).latencyMs };
    },
  }));
  print(
    (await runSteps<Server & System>(servers, steps, numberSetting('ROUNDS', 3))).table('A transaction, ms'),
  );
});
