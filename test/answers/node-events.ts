/** The events of a spread cluster: nodes come, go and die while the twins' statements run. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { addMember, removeMember } from '../../src/cluster/change-members.js';
import { changePlacement } from '../../src/cluster/placement/change-placement.js';
import type { StorageNodeReport } from '../../src/cluster/status/status.js';
import {
  DEFAULT_REPLACE_AFTER_MS,
  namedGroups,
  type Placement,
} from '../../src/engine/placement/placement.js';
import type { Random } from '../chaos/random.js';
import { eventually, type TestCluster } from '../helpers/cluster.js';
import { settled, spreadOf } from '../helpers/spread.js';
import { pick } from './statements.js';
import { SLOW_MS, SPREAD_NODES } from './twins.js';

/**
 * move-kill: the source or the target of a move is killed. dead-node: a node stays down until the others have its
 * pages and its vote.
 */
export const NODE_EVENTS = ['add', 'drain', 'node-kill', 'move-kill', 'lost-disk', 'dead-node'] as const;
export type NodeEvent = (typeof NODE_EVENTS)[number];

/** Completes an event. */
type Ending = () => Promise<unknown>;

const REPLACE_AFTER_MS = 2000;

export class NodeEvents {
  constructor(
    private readonly cluster: TestCluster,
    private readonly random: Random,
  ) {}

  /** Runs `work` while the event happens. Afterwards all nodes run, and all groups are where they should be. */
  async during(event: NodeEvent, work: () => Promise<void>): Promise<void> {
    const end = await this.begin(event);
    await work();
    await end();
    await settled(this.cluster, undefined, SLOW_MS);
  }

  private async begin(event: NodeEvent): Promise<Ending> {
    const { cluster } = this;
    const { length } = cluster.storageNodes;
    const { id, dir } = pick(this.random, cluster.storageNodes);
    switch (event) {
      case 'add': {
        if (length > SPREAD_NODES) await this.remove();
        const added = await this.add();
        return () => settled(cluster, (placement) => namedGroups(placement, added).length > 0, SLOW_MS);
      }
      case 'drain': {
        if (length === SPREAD_NODES) await this.add();
        const removed = this.remove();
        removed.catch(() => undefined); // the ending reports it
        return () => removed;
      }
      case 'node-kill':
        await cluster.killStorage(id);
        return () => cluster.startStorage(id);
      case 'move-kill':
        return this.killInMove(id);
      case 'lost-disk':
        await cluster.killStorage(id);
        for (const name of await fs.readdir(dir)) await fs.rm(path.join(dir, name), { recursive: true });
        await cluster.startStorage(id);
        return () => this.until(`node ${id} is rebuilt`, id, ({ voter }) => voter === true);
      case 'dead-node':
        return this.letDie(id);
    }
  }

  private async killInMove(source: string): Promise<Ending> {
    const { cluster } = this;
    await this.change({ draining: [source] });
    const target = await eventually(
      'a node copies groups',
      async () => (await spreadOf(cluster))?.statuses.find(({ holdings }) => holdings?.filling)?.id,
      SLOW_MS,
    );
    const victim = pick(this.random, [source, target]);
    await cluster.killStorage(victim);
    return async () => {
      await cluster.startStorage(victim);
      await this.until(`node ${source} is empty`, source, ({ groups }) => groups?.held === 0);
      await this.change({ draining: [] });
      await settled(cluster, (placement) => namedGroups(placement, source).length > 0, SLOW_MS);
    };
  }

  private async letDie(id: string): Promise<Ending> {
    const { cluster } = this;
    await this.change({ replaceAfterMs: REPLACE_AFTER_MS });
    await cluster.killStorage(id);
    return async () => {
      await settled(cluster, (placement) => namedGroups(placement, id).length === 0, SLOW_MS);
      await eventually(
        `another node has the vote of node ${id}`,
        async () => {
          const { statuses = [] } = (await spreadOf(cluster)) ?? {};
          return statuses.some(
            ({ membership: { configuration, settled: generation } }) =>
              configuration?.generation === generation &&
              configuration.members.some((member) => member.id === id && !member.voter),
          );
        },
        SLOW_MS,
      );
      await this.change({ replaceAfterMs: DEFAULT_REPLACE_AFTER_MS });
      await cluster.startStorage(id);
      await settled(cluster, (placement) => namedGroups(placement, id).length > 0, SLOW_MS);
    };
  }

  private async add(): Promise<string> {
    return (await addMember({ ...this.options, id: 'auto' })).id;
  }

  /** Removes a node of the largest zone, so that each zone keeps two. */
  private async remove(): Promise<void> {
    const nodes = this.cluster.withManifest(({ configuration }) => configuration.members);
    const crowded = nodes.filter(({ zone }) => nodes.filter((other) => other.zone === zone).length > 2);
    await removeMember({ ...this.options, id: pick(this.random, crowded).id, deleteData: true });
  }

  private get options(): { root: string; timeoutMs: number; force: boolean } {
    return { root: this.cluster.layout.root, timeoutMs: SLOW_MS, force: false };
  }

  private async change(settings: Partial<Placement>): Promise<void> {
    await changePlacement(this.cluster.layout.root, (now) => now && { ...now, ...settings });
  }

  private async until(what: string, id: string, holds: (node: StorageNodeReport) => boolean): Promise<void> {
    const isSo = async (): Promise<boolean> =>
      (await this.cluster.status()).storage.some((node) => node.id === id && holds(node));
    await eventually(what, isSo, SLOW_MS);
  }
}
