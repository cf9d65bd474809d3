/** A second fault while the first is being repaired, and faults of single directions of the network. */
import { setTimeout as sleep } from 'node:timers/promises';
import { groupsIn } from '../../src/engine/placement/group-mask.js';
import { namedNodes } from '../../src/engine/placement/placement.js';
import { eventually } from '../helpers/cluster.js';
import { PRIMARY, signalIfThere, type ChaosCluster } from './cluster.js';
import { FAULTS, type FaultContext } from './faults.js';
import { conduct, watched, type Hit, type RoundOptions, type RoundResult } from './one-round.js';
import type { Workload } from './workload.js';
import { gone } from '../../src/base/daemon/pid-file.js';

export interface Combined {
  /** fault/target, as in the matrix. */
  readonly name: string;
  run(cluster: ChaosCluster, load: Workload, options: RoundOptions): Promise<RoundResult>;
}

const SESSIONS_GO_ON = { endsSessions: false, namedBy: null };

interface Script {
  /** Whether commits continue throughout. */
  readonly alwaysWorks: boolean;
  play(context: FaultContext, load: Workload): Promise<Hit>;
}

const combined = (name: string, { alwaysWorks, play }: Script): Combined => ({
  name,
  run: (cluster, load, options) =>
    conduct(cluster, load, options, async (context) => ({ hits: [await play(context, load)], alwaysWorks })),
});

const fault = (name: string): (typeof FAULTS)[number] => FAULTS.find((one) => one.name === name)!;
const kill = (context: FaultContext, party: string): Promise<void> => fault('kill -9').begin(context, party);
const wipe = (context: FaultContext, party: string): Promise<void> =>
  fault('wiped disk').begin(context, party);

const anyNode = ({ cluster: { nodeIds }, random }: FaultContext): string =>
  nodeIds[random.below(nodeIds.length)]!;

/** A fault of the network alone: some flows are disturbed for a while. */
function network(
  name: string,
  alwaysWorks: boolean,
  breakIt: (context: FaultContext, nodes: string[]) => string[],
  holdMs = 14_000,
): Combined {
  return combined(name, {
    alwaysWorks,
    play: async (context, load) => {
      const { cluster, random, tell } = context;
      const nodes = random.shuffle(cluster.nodeIds);
      let hit: string[] = [];
      return watched(context, load, nodes, SESSIONS_GO_ON, {
        async harm() {
          const before = cluster.net.bites;
          hit = breakIt(context, nodes);
          tell(`${name}: ${hit.join(', ')}`);
          await Promise.all([
            sleep(holdMs),
            alwaysWorks ? load.progress(50) : null,
            cluster.net.hasBitten(before),
          ]);
        },
        repair: () => Promise.resolve(cluster.net.heal()),
      });
    },
  });
}

/**
 * The node from which `id` is copying pages, and its progress; null if there is none yet. In a spread cluster most
 * pages come after the rebuild, in a fill from all holders.
 */
async function sourceOf(
  cluster: ChaosCluster,
  id: string,
): Promise<{ peer: string; progress: string } | null> {
  const client = await cluster.tool(id);
  try {
    const { rebuild, holdings, moves } = await client.status();
    if (!cluster.isSpread)
      return rebuild && rebuild.peer !== '' && rebuild.pagesDone > 0
        ? { peer: rebuild.peer, progress: `${rebuild.pagesDone} of ${rebuild.pagesTotal} pages` }
        : null;
    const [group] = groupsIn(holdings?.filling ?? '');
    const placement = await client.placement();
    if (group === undefined || !placement || !moves?.copiedBytes) return null;
    const peer = namedNodes(placement, group).find((other) => other !== id)!;
    return { peer, progress: `${moves.copiedBytes} bytes` };
  } finally {
    client.close();
  }
}

export const COMBINED: readonly Combined[] = [
  network('one way/a node is not heard', true, ({ cluster }, [node]) => {
    for (const other of cluster.parties) if (other !== node) cluster.net.set(node!, other, 'drop');
    return [node!];
  }),
  network('one way/a node does not hear', true, ({ cluster }, [node]) => {
    for (const other of cluster.parties) if (other !== node) cluster.net.set(other, node!, 'drop');
    return [node!];
  }),
  network('partition/two nodes of each other', true, ({ cluster }, [a, b]) => {
    cluster.net.between(a!, [b!], 'drop');
    return [a!, b!];
  }),
  network('partition/primary sees one node', false, ({ cluster }, nodes) => {
    const unseen = nodes.slice(0, -1);
    cluster.net.between(PRIMARY, unseen, 'drop');
    return unseen;
  }),
  network('slow network/one node', true, ({ cluster }, [node]) => {
    cluster.net.between(node!, cluster.parties, 300);
    return [node!];
  }),

  combined('connections reset again and again/all', {
    alwaysWorks: false,
    play: (context, load) =>
      watched(context, load, context.cluster.nodeIds, SESSIONS_GO_ON, {
        async harm() {
          const { cluster, random } = context;
          const before = cluster.net.bites;
          for (let i = 0; i < 30; i++) {
            const node = anyNode(context);
            const flow = random.below(3) === 0 ? 'drop' : 'cut';
            cluster.net.between(node, cluster.parties, flow);
            await sleep(random.between(20, 400));
            cluster.net.heal();
          }
          await cluster.net.hasBitten(before + 15);
        },
        repair: () => Promise.resolve(context.cluster.net.heal()),
      }),
  }),

  combined('kill -9 within an election/one node', {
    alwaysWorks: false,
    play: async (context, load) => {
      const { cluster, tell } = context;
      const victim = anyNode(context);
      let starting: Promise<void> = Promise.resolve();
      return watched(
        context,
        load,
        [victim, PRIMARY],
        { endsSessions: true, namedBy: null },
        {
          async harm() {
            const before = (await cluster.base.status()).volume.epoch!;
            await kill(context, PRIMARY);
            starting = cluster.startPrimary();
            const client = await cluster.tool(victim);
            try {
              await eventually(
                'the victim promises an epoch',
                async () => (await client.status()).promisedEpoch > before,
              );
            } finally {
              client.close();
            }
            tell(`kill -9: ${victim}, which has just promised`);
            await kill(context, victim);
            await starting;
          },
          repair: () => cluster.startNode(victim),
        },
      );
    },
  }),

  combined('kill -9 within a rebuild/the source', {
    alwaysWorks: false,
    play: async (context, load) => {
      const { cluster, random, tell } = context;
      const lost = anyNode(context);
      let source = '';
      return watched(context, load, [lost], SESSIONS_GO_ON, {
        async harm() {
          await wipe(context, lost);
          await cluster.startNode(lost);
          const { peer, progress } = await eventually('the rebuild has a source', () =>
            sourceOf(cluster, lost),
          );
          source = peer;
          tell(`kill -9: ${source}, with ${progress} copied`);
          await kill(context, source);
          await sleep(random.between(500, 3000));
          tell(`kill -9: ${lost}`);
          await kill(context, lost);
        },
        async repair() {
          await cluster.startNode(lost);
          await cluster.startNode(source);
        },
      });
    },
  }),

  combined('kill -9 at a switch of the WAL segment/one node', {
    alwaysWorks: true,
    play: async (context, load) => {
      const { cluster, random, tell } = context;
      const victim = anyNode(context);
      const client = await cluster.base.client();
      try {
        return await watched(context, load, [victim], SESSIONS_GO_ON, {
          async harm() {
            const pid = cluster.pidsOf(victim)[0]!;
            const switched = client.query('select pg_switch_wal()');
            await sleep(random.between(0, 30));
            signalIfThere(pid, 'SIGKILL');
            tell(`kill -9: ${victim}`);
            await switched;
            if (!(await gone(pid, 20_000))) throw new Error(`pid ${pid} does not die`);
            await client.query('select pg_switch_wal()');
            await load.progress(50);
          },
          repair: () => cluster.startNode(victim),
        });
      } finally {
        await client.end();
      }
    },
  }),

  combined('kill -9 on a full disk/one node', {
    alwaysWorks: true,
    play: async (context, load) => {
      const { cluster, tell } = context;
      const victim = anyNode(context);
      return watched(context, load, [victim], SESSIONS_GO_ON, {
        async harm() {
          await fault('full disk').begin(context, victim);
          await eventually('the disk is full', () => {
            const { writesRefused, roomTold } = cluster.faultsOf(victim).bites();
            return writesRefused > 0 || roomTold > 0;
          });
          await kill(context, victim);
          const started = await cluster.startNode(victim).then(
            () => 'it starts all the same',
            (err: Error) => `it does not start: ${err.message}`,
          );
          tell(`on a full disk ${started}`);
          await load.progress(50);
        },
        async repair() {
          cluster.faultsOf(victim).setRoom(null);
          if (cluster.base.storagePid(victim) === null) await cluster.startNode(victim);
        },
      });
    },
  }),
];
