// Three nodes' gossip services and a compute's beacon with their real paces, on a clock and a network of the simulator.
import { EventEmitter } from 'node:events';
import { setImmediate as turn } from 'node:timers/promises';
import { Beacon } from '../../src/compute/failover/beacon.js';
import { ActivityWatch } from '../../src/compute/nodes/activity.js';
import type { StorageLinks } from '../../src/compute/nodes/links.js';
import { DEFAULT_FAILOVER_TIMES } from '../../src/engine/computes/policy.js';
import { ComputeRegistry } from '../../src/engine/computes/registry.js';
import type { ComputeHeartbeat, ComputesView } from '../../src/engine/computes/types.js';
import { lsn } from '../../src/engine/lsn.js';
import type { Cancel, Clock } from '../../src/base/time/clock.js';
import { gossipIn } from '../../src/net/codecs.js';
import { decodeFrame } from '../../src/net/messages.js';
import { Pace } from '../../src/base/time/pace.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { GossipService } from '../../src/storage/volume/members/gossip-service.js';
import type { Peers } from '../../src/storage/volume/members/peers.js';
import { IDLE_INTERVALS } from '../../src/storage/volume/volume.js';
import { silent } from '../compute/fake-storage.js';
import { knownCompute } from '../helpers/known-compute.js';
import { ROUND, stateAt } from './gossip-run.js';
import { World } from './world.js';

const IDS = ['n1', 'n2', 'n3'];

/** A process: its clock, and the counts of what wakes it. */
class SimProcess implements Clock {
  readonly pace = new Pace(this);
  /** The moments at which a timer fired. */
  readonly wakeUps = new Set<number>();
  received = 0;
  isFrozen = false;

  constructor(protected readonly world: World) {}

  now(): number {
    return this.world.now;
  }

  after(ms: number, work: () => void): Cancel {
    let isWanted = true;
    this.world.after(ms, () => {
      if (!isWanted || this.isFrozen) return;
      this.wakeUps.add(Math.round(this.world.now));
      work();
    });
    return () => void (isWanted = false);
  }

  atTick(ms: number, work: () => void): Cancel {
    return this.after(ms - ((this.world.now + 0.001) % ms) + 0.001, work);
  }

  /** Sends this process a message. */
  deliver(handle: () => void): void {
    this.world.send('', '', () => {
      if (this.isFrozen) return;
      this.received += 1;
      handle();
    });
  }
}

class SimNode extends SimProcess {
  readonly gossip: GossipService;
  readonly computes = new ComputeRegistry();
  progress = 1;

  constructor(
    readonly id: string,
    sim: IdleModeSim,
  ) {
    super(sim.world);
    const configs = IDS.filter((other) => other !== id).map((other) => ({ id: other, host: other, port: 1 }));
    const linkTo = (to: string): unknown => {
      const peer = sim.node(to);
      const sendEncoded = (frame: Buffer): void =>
        peer.deliver(() => peer.gossip.receive(id, gossipIn(decodeFrame(frame))!));
      return { hasDetails: false, client: { isOpen: true, bufferedAmount: 0, sendEncoded } };
    };
    const nothing = (): void => undefined;
    const peers = { configs, all: configs, linkTo, on: nothing, absorb: nothing, endRound: nothing };
    this.gossip = new GossipService(
      {
        nodeId: id,
        generation: 1,
        intervalMs: ROUND,
        idleMs: IDLE_INTERVALS.home * ROUND,
        pace: this.pace,
        state: () => stateAt(this.progress),
        isBusy: () => false,
        random: () => sim.world.random(),
      },
      peers as unknown as Peers,
      silent,
    );
    this.pace.allowIdleMode();
    this.gossip.start(`${id}:1`);
  }

  sees(id: string): { state: string; epoch: number } {
    return this.gossip.view().members.find((member) => member.id === id)!;
  }
}

export class SimCompute extends SimProcess {
  readonly beacon: Beacon;
  /** Heartbeats sent to any one node. */
  beats = 0;

  constructor(sim: IdleModeSim, beat: ComputeHeartbeat) {
    super(sim.world);
    const clients = sim.nodes.map((node) => this.clientOf(node));
    const links = Object.assign(new EventEmitter(), { pace: this.pace, connected: () => clients });
    new ActivityWatch(links as unknown as StorageLinks, silent);
    this.beacon = new Beacon(links as unknown as StorageLinks, silent, () => beat);
    this.beacon.start(beat.name, DEFAULT_FAILOVER_TIMES);
  }

  /** The node's side follows the routes of a volume. */
  private clientOf(node: SimNode): StorageClient {
    const ask = <T>(serve: () => T | Promise<T>): Promise<T> =>
      new Promise((resolve) =>
        node.deliver(
          () => void Promise.resolve(serve()).then((answer) => this.deliver(() => resolve(answer))),
        ),
      );
    const beat = (body: ComputeHeartbeat): Promise<ComputesView> => {
      if (node.id === IDS[0]) this.beats += 1;
      return ask(() => {
        if (node.computes.heartbeat(body, this, node.now())) node.pace.markActive();
        return {
          promisedEpoch: 3,
          promisedTo: '',
          commitLsn: lsn(100),
          computes: node.computes.list(node.now()),
        };
      });
    };
    return {
      nodeId: node.id,
      isOpen: true,
      heartbeat: beat,
      gossipView: () => ask(() => node.pace.markActive()),
      awaitActivity: () => ask(() => node.pace.awake()),
    } as unknown as StorageClient;
  }
}

export class IdleModeSim {
  readonly world: World;
  readonly nodes: SimNode[];
  private readonly computes: SimCompute[] = [];

  constructor(seed: number) {
    this.world = new World(seed, { dropRate: 0, duplicateRate: 0, delayMin: 0.5, delayTail: 0.5 });
    this.nodes = IDS.map((id) => new SimNode(id, this));
  }

  node(id: string): SimNode {
    return this.nodes.find((node) => node.id === id)!;
  }

  addCompute(name: string, beat: Partial<ComputeHeartbeat>): SimCompute {
    const compute = new SimCompute(this, knownCompute(name, beat));
    this.computes.push(compute);
    return compute;
  }

  /** Runs for `ms`, or until `done`; returns the time that has passed. Promises settle after each event. */
  async run(ms: number, done: () => boolean = () => false): Promise<number> {
    const begun = this.world.now;
    while (this.world.now < begun + ms && !done()) {
      this.world.run(begun + ms, () => true);
      await turn();
    }
    return this.world.now - begun;
  }

  /** Runs for a minute, and counts from 0. */
  async minute(): Promise<void> {
    for (const one of [...this.nodes, ...this.computes]) {
      one.wakeUps.clear();
      one.received = 0;
    }
    for (const compute of this.computes) compute.beats = 0;
    await this.run(60_000);
  }
}
