/** `aurora inspect placement`: asks the storage nodes once, or with --wait until all pages are in place. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster } from '../../cluster/records/cluster.js';
import { memberTroubles, moveObstacles } from '../../cluster/spread/obstacles.js';
import { withNodes } from '../../cluster/connections/node-clients.js';
import { DbError } from '../../base/errors.js';
import {
  placementReport,
  samplePlacement,
  type PlacementOptions,
  type PlacementReport,
  type PlacementSample,
} from './report.js';
import { whyUnsettled } from './unsettled.js';

const POLL_MS = 1000;
/** The balancer learns by gossip that a move has ended, and only then plans one that had to wait for it. */
const GOSSIP_MS = 2500;

interface Wait {
  readonly timeoutMs: number;
  /** Called before each pause. */
  onWait(groupsLeft: number): void;
}

/** `home` is the cluster's directory. Throws CLUSTER_MISSING, CLUSTER_TIMEOUT, INSPECT_NO_NODE, USAGE_RELATION. */
export function inspectPlacement(
  root: string,
  { wait, ...options }: PlacementOptions & { readonly wait?: Wait | undefined } = {},
): Promise<{ report: PlacementReport; home: string }> {
  const volumeId = Cluster.use(root, ({ manifest }) => manifest.cluster.firstVolume.volumeId);
  return withNodes(root, 'inspect', (nodes) =>
    withNodes(root, { volumeId }, async (ofFirstVolume) => {
      const take = (): Promise<PlacementSample> => samplePlacement(nodes, ofFirstVolume);
      const sample = await (wait ? settledSample(nodes.home, take, wait) : take());
      return { report: await placementReport(nodes, sample, options), home: nodes.home };
    }),
  );
}

async function settledSample(
  home: string,
  take: () => Promise<PlacementSample>,
  { timeoutMs, onWait }: Wait,
): Promise<PlacementSample> {
  const deadline = performance.now() + timeoutMs;
  let movingAtMs = -Infinity;
  for (;;) {
    const sample = await take();
    const { spread } = sample;
    if (!spread) return sample;
    const reason = whyUnsettled(spread, spread.balancer);
    const now = performance.now();
    if (spread.coverage.moving.length > 0) movingAtMs = now;
    if (reason === null && (now - movingAtMs >= GOSSIP_MS || now >= deadline)) return sample;
    if (now >= deadline) {
      const reasons = [reason, ...memberTroubles(spread.members), ...moveObstacles(home, spread.members)];
      throw new DbError(
        'CLUSTER_TIMEOUT',
        `the pages are not in place after ${timeoutMs / 1000} s: ${reasons.join('; ')}`,
        {
          hint: spread.summary.hint ?? 'Without --wait, this command shows what each node is doing.',
        },
      );
    }
    onWait(spread.coverage.groups.filter(({ state }) => state !== 'ok').length);
    await sleep(POLL_MS);
  }
}
