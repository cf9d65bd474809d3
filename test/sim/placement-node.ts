/**
 * A storage node in the simulation of moves. Its decisions come from the real rules: the planner, the register, fills
 * and drops, WAL retention and the giving up of pages. Pages, WAL and gossip are reduced to what those rules look at.
 */
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { groupsIn, hasGroup, maskOf, type GroupMask } from '../../src/engine/placement/group-mask.js';
import type { HeldGroups } from '../../src/engine/placement/held-groups.js';
import { irreplaceableGroups, type OtherCopy } from '../../src/engine/placement/last-copies.js';
import { both, either, without } from '../../src/engine/placement/mask-algebra.js';
import {
  answerOf,
  dropVerdict,
  lackingGroups,
  movesOf,
  namedMask,
  type HoldingsAnswer,
  type Move,
  type VolumeHoldings,
} from '../../src/engine/placement/moves.js';
import type { Placement } from '../../src/engine/placement/placement.js';
import { DeadTime } from '../../src/engine/placement/plan-dead-time.js';
import { isOverdue, type PlanMember } from '../../src/engine/placement/plan-members.js';
import type { Striping } from '../../src/engine/placement/striping.js';
import { walNeededByHolders } from '../../src/engine/placement/wal-need.js';
import { quorumOf } from '../../src/engine/quorum/membership.js';
import type { Configuration } from '../../src/engine/quorum/types.js';
import {
  parseDocument,
  type Accept,
  type MembersDocument,
  type RegisterState,
} from '../../src/engine/register/index.js';
import { isUnannounced, placementChange, type Planned } from '../../src/storage/node/placement/proposer.js';
import { propose } from './placement-proposal.js';
import { RegisterNode } from './register-node.js';
import type { World } from './world.js';
import { plan } from '../helpers/plan.js';

/** A rule that all nodes break, to see that the simulation finds out. */
export type BrokenMoveRule =
  | 'confirmation'
  | 'version'
  | 'own-version'
  | 'accepted'
  | 'retention'
  | 'configuration'
  | 'full';

export const STRIPING: Striping = { stripeBlocks: 1, groups: 8 };
/** The second is a branch of the first. */
export const VOLUMES = [0, 1] as const;
export const ROUND = 100;
/** The longest time from a node's question to its drop. */
export const STALL_MAX = 15 * ROUND;
export const COMMIT_BYTES = 2 ** 20;
const SILENT = 4 * ROUND;
const ANSWER = ROUND / 2;
const RETAINED_BYTES = 5 * COMMIT_BYTES;
const HISTORY_BYTES = 6 * COMMIT_BYTES;
const HISTORY = 5 * ROUND;
const DISK = { totalBytes: 2 ** 40, freeBytes: 2 ** 39, reserveBytes: 0 };
const FULL_DISK = { ...DISK, freeBytes: 0, reserveBytes: 1 };

/** A node's copy of one volume. It has the WAL from `start` to `end`, all of it applied. 0: it has no pages. */
export interface Copy {
  readonly start: number;
  readonly end: number;
  readonly held: GroupMask;
  readonly filling: GroupMask;
  readonly dropping: GroupMask;
  readonly since: readonly number[];
}

export const NO_COPY: Copy = { start: 0, end: 0, held: '', filling: '', dropping: '', since: [] };

interface Status {
  readonly sentAt: number;
  readonly placement: Placement | null;
  readonly copies: readonly Copy[];
  readonly isStuck: boolean;
  readonly isFull: boolean;
}

/** The other nodes, the choices of one seed, and the checks that nodes report to. */
export interface PlacementCluster {
  readonly world: World;
  readonly nodes: ReadonlyMap<string, PlacementNode>;
  readonly broken: BrokenMoveRule | null;
  readonly groupBytes: readonly number[];
  readonly counts: Record<'ballots' | 'plans' | 'fills' | 'drops' | 'rebuilds', number>;
  /** Every node runs the balancer, not only the first voter that it considers alive. */
  readonly allBalance: boolean;
  /** How often a node is held up between its question and its drop. */
  readonly stallRate: number;
  adopted(placement: Placement): void;
  dropped(node: PlacementNode, volume: number, group: number, version: number): void;
  /** Called before the node's pages go. */
  losing(node: PlacementNode): void;
  trimmed(volume: number): void;
}

/** What a node loses in a crash. */
class Memory {
  readonly peers = new Map<string, Status>();
  readonly deadTime = new DeadTime(3 * ROUND);
  /** When each group of each volume was first kept for its history. */
  readonly keptSince = new Map<string, number>();
  isStuck = false;
  isMoving = false;
  failedFills = 0;
  plannedFor = '';
  proposesAfter = 0;
  highest = 0;

  constructor(readonly startedAt: number) {}
}

export class PlacementNode {
  readonly register: RegisterNode;
  copies: Copy[] = VOLUMES.map(() => NO_COPY);
  placement: Placement | null = null;
  /** It takes no WAL and copies nothing, but answers and drops. */
  isFull = false;
  private readonly world: World;
  private memory: Memory;
  private parsed: { readonly text: string; readonly document: MembersDocument } | null = null;

  /** A node without a configuration is new. */
  constructor(
    readonly id: string,
    private readonly cluster: PlacementCluster,
    configuration: Configuration | null,
  ) {
    const { world, nodes } = cluster;
    const registers = (): RegisterNode[] => [...nodes.values()].map(({ register }) => register);
    this.world = world;
    this.memory = new Memory(world.now);
    const broken = cluster.broken === 'configuration' ? cluster.broken : null;
    this.register = new RegisterNode(id, world, 0, broken, registers, configuration);
    world.after(world.between(0, ROUND), () => this.round());
  }

  get isUp(): boolean {
    return this.register.up;
  }

  get configuration(): Configuration | null {
    return this.register.peek().configuration;
  }

  /** The document that it accepted last. */
  get accepted(): MembersDocument | null {
    const text = this.register.peek().state.accepted?.value.text;
    if (text === undefined) return null;
    if (text !== this.parsed?.text) this.parsed = { text, document: parseDocument(text) };
    return this.parsed.document;
  }

  get volumes(): VolumeHoldings[] {
    return this.copies.map(({ end, held, filling, dropping }, volume) => ({
      volumeId: String(volume),
      parentId: volume === 0 ? null : '0',
      state: end > 0 ? 'ready' : 'unready',
      held,
      filling,
      dropping,
    }));
  }

  crash(): void {
    this.register.up = false;
    this.memory = new Memory(Infinity);
  }

  restart(): void {
    if (this.isUp) return;
    this.memory = new Memory(this.world.now);
    this.register.restart();
  }

  wipe(): void {
    this.crash();
    this.register.wipe();
    this.placement = null;
    this.losePages();
  }

  adopt(placement: Placement): void {
    this.cluster.adopted(placement);
    if (placement.version > (this.placement?.version ?? 0)) this.placement = placement;
  }

  accept(request: Accept): RegisterState {
    const { state } = this.register.accept(request);
    const isRash = state.granted && this.cluster.broken === 'accepted';
    const placement = isRash ? this.accepted!.placement : undefined;
    if (placement) this.adopt(placement);
    return state;
  }

  /** A request from `from` to this node, and its answer. Either may be lost, late or repeated. */
  request<T>(from: string, ask: (node: PlacementNode) => T, hear: (answer: T) => void): void {
    const { world, id } = this;
    world.send(from, id, () => {
      if (!this.isUp) return;
      const answer = ask(this);
      world.send(id, from, () => hear(answer));
    });
  }

  change(volume: number, fields: Partial<Copy>): void {
    this.copies = this.copies.map((copy, i) => (i === volume ? { ...copy, ...fields } : copy));
  }

  private get status(): Status {
    const { placement, copies, isFull } = this;
    return { sentAt: this.world.now, placement, copies, isFull, isStuck: this.memory.isStuck };
  }

  private round(): void {
    const { world, cluster } = this;
    world.after(world.between(0.8 * ROUND, 1.2 * ROUND), () => this.round());
    const configuration = this.isUp ? this.configuration : null;
    if (!configuration) return;
    const { status } = this;
    const peers = configuration.members.flatMap(({ id }) => (id === this.id ? [] : cluster.nodes.get(id)!));
    for (const peer of peers) world.send(this.id, peer.id, () => peer.hear(this.id, status));
    if (world.chance(0.25)) this.trimWal(peers);
    this.giveUpIfStuck(peers);
    this.balance(configuration);
    this.move(peers);
  }

  /** Gossip also stands for catching up with the peer's WAL, and for copying its common part. */
  private hear(from: string, status: Status): void {
    const { world, memory } = this;
    if (!this.isUp || status.sentAt < (memory.peers.get(from)?.sentAt ?? 0)) return;
    memory.peers.set(from, status);
    if (status.placement && status.placement !== this.placement && world.chance(0.3))
      this.adopt(status.placement);
    if (this.isFull) return;
    for (const volume of VOLUMES) {
      const [{ end }, theirs] = [this.copies[volume]!, status.copies[volume]!];
      if (end > 0 && theirs.start <= end && end < theirs.end) this.change(volume, { end: theirs.end });
      else if (end === 0 && !status.isStuck && (volume === 0 || this.copies[0]!.end > 0) && world.chance(0.2))
        this.change(volume, { start: theirs.end, end: theirs.end });
    }
  }

  private liveStatus(id: string): Status | null {
    const status = id === this.id ? this.status : this.memory.peers.get(id);
    return status && this.world.now - status.sentAt < SILENT ? status : null;
  }

  /** Asks the peers, and passes on the answers that have come after `waitFor`, unless this node has crashed. */
  private askAll<T>(
    peers: readonly PlacementNode[],
    ask: (peer: PlacementNode) => T,
    waitFor: number,
    then: (answers: Map<string, T>) => void,
  ): void {
    const { memory } = this;
    const answers = new Map<string, T>();
    for (const peer of peers) peer.request(this.id, ask, (answer) => answers.set(peer.id, answer));
    this.world.after(waitFor, () => this.memory === memory && then(answers));
  }

  private trimWal(peers: readonly PlacementNode[]): void {
    for (const volume of VOLUMES) {
      const own = this.copies[volume]!;
      const all = [own, ...peers.map(({ id }) => this.memory.peers.get(id)?.copies[volume])];
      const progress = all.map((copy) =>
        copy ? { holdings: holdingsOf(copy), appliedLsn: copy.end, durableLsn: copy.end } : null,
      );
      const needed = this.cluster.broken === 'retention' ? Infinity : walNeededByHolders(STRIPING, progress);
      const start = Math.min(own.end - RETAINED_BYTES, needed);
      if (start <= own.start) continue;
      this.change(volume, { start });
      this.cluster.trimmed(volume);
    }
  }

  /** A node that has fallen behind the WAL of its peers is rebuilt, if it can get all of its groups back. */
  private giveUpIfStuck(peers: readonly PlacementNode[]): void {
    const { memory, cluster } = this;
    const isStuckAmong = (copies: readonly Copy[], statuses: readonly Status[]): boolean =>
      copies.some(
        ({ end }, volume) =>
          end > 0 && end < continuousFrom(statuses.map((status) => status.copies[volume]!)),
      );
    memory.isStuck = isStuckAmong(this.copies, [
      this.status,
      ...peers.flatMap(({ id }) => this.liveStatus(id) ?? []),
    ]);
    if (!memory.isStuck || this.isFull) return;
    this.askAll(
      peers,
      ({ status }) => status,
      ANSWER,
      (answers) => {
        const statuses = [this.status, ...answers.values()];
        const others = [...answers].map(([id, { copies, isStuck }]): OtherCopy => ({
          id,
          holdings: holdingsOf(copies[0]!),
          appliedLsn: copies[0]!.end,
          condition: isStuck || isStuckAmong(copies, statuses) ? 'stuck' : 'sound',
          heldInAll: heldInAll(copies),
        }));
        const own = { id: this.id, groups: groupsIn(heldInAny(this.copies)), isDamaged: false };
        if (!isStuckAmong(this.copies, statuses) || irreplaceableGroups(own, others, peers.length).length > 0)
          return;
        cluster.counts.rebuilds++;
        this.losePages();
      },
    );
  }

  private losePages(): void {
    this.cluster.losing(this);
    this.copies = VOLUMES.map(() => NO_COPY);
    for (const volume of VOLUMES) this.cluster.trimmed(volume);
  }

  /** As storage/node/placement/balancer.ts, but from gossip alone: old statuses must do no harm. */
  private balance(configuration: Configuration): void {
    const { world, cluster, memory } = this;
    const { placement } = this;
    if (!placement) return;
    const { voters, electQuorum } = quorumOf(configuration);
    const silent = configuration.members.filter(({ id }) => !this.liveStatus(id)).map(({ id }) => id);
    const live = voters.filter((id) => !silent.includes(id));
    memory.deadTime.observe(
      world.now,
      world.now - memory.startedAt < SILENT ? [] : silent,
      live.length >= electQuorum,
    );
    if (world.now < memory.proposesAfter) return;
    if (isUnannounced(this.accepted, placement, configuration))
      return world.chance(0.3) ? this.propose(configuration, null) : undefined;
    if (!cluster.allBalance && live[0] !== this.id) return;
    const members = configuration.members.map(({ id, zone, host, voter }): PlanMember => {
      const status = this.liveStatus(id);
      const copies = status?.copies ?? [NO_COPY];
      const holdings = { heldInAll: heldInAll(copies), heldInAny: heldInAny(copies), recent: '' };
      const deadMs = status?.placement ? null : memory.deadTime.of(id);
      const isReady = deadMs === null && copies[0]!.end > 0 && !status!.isStuck && !status!.isFull;
      const disk = status?.isFull ? FULL_DISK : DISK;
      return { id, zone, host, voter, deadMs, isReady, disk, ...holdings };
    });
    const facts = members.map(
      (member) =>
        `${member.deadMs === null} ${isOverdue(member, placement)} ${member.isReady} ${member.heldInAll} ${member.heldInAny}`,
    );
    const plannedFor = `${placement.version} ${configuration.generation} ${facts.join()}`;
    if (plannedFor === memory.plannedFor) return;
    const { next } = plan({ placement, members, groupBytes: cluster.groupBytes });
    memory.plannedFor = next ? '' : plannedFor;
    if (!next) return;
    cluster.counts.plans++;
    this.propose(configuration, { from: placement, next });
  }

  private propose(configuration: Configuration, planned: Planned | null): void {
    const { world, cluster, memory, register } = this;
    memory.proposesAfter = world.now + world.between(ROUND / 2, 2 * ROUND);
    propose(cluster, {
      by: this.id,
      configuration,
      highest: Math.max(memory.highest, register.peek().state.promised?.number ?? 0),
      apply: placementChange(configuration, planned),
      reach: 1,
      isAlive: () => this.memory === memory,
      onBallot: (highest) => (memory.highest = Math.max(memory.highest, highest)),
      onChosen: (document) => {
        register.configure(document.configuration, 0);
        const { placement } = document;
        if (!placement) return;
        this.adopt(placement);
        for (const peer of cluster.nodes.values())
          world.send(this.id, peer.id, () => peer.isUp && peer.adopt(placement));
      },
    });
  }

  private moves(): Move[] {
    const { id: nodeId, placement, volumes } = this;
    if (!placement) return [];
    const holders = [...this.cluster.nodes.keys()].flatMap((id) => this.liveStatus(id) ?? []);
    const lacking = lackingGroups(
      placement,
      holders.map(({ copies }) => heldInAll(copies)),
    );
    const moves = movesOf({ nodeId, placement, volumes, lacking });
    return moves.filter(({ kind }) => !this.isFull || (kind !== 'fill' && kind !== 'continue'));
  }

  /** Any of the moves that the rules allow, not only the most urgent. */
  private move(peers: readonly PlacementNode[]): void {
    const { world, placement, copies } = this;
    const named = placement && namedMask(placement, this.id);
    const isDone = copies.every(({ held, filling, dropping }) => held === named && filling + dropping === '');
    const moves = isDone || this.memory.isMoving ? [] : this.moves();
    if (moves.length === 0) return;
    const { kind, volumeId, groups } = world.pick(moves);
    const volume = Number(volumeId);
    const copy = copies[volume]!;
    if (kind === 'drop') return this.drop(peers, volume, groups);
    if (kind === 'delete') this.change(volume, { dropping: '' });
    else if (kind === 'abandon') this.abandon(volume, groups);
    else {
      const since = Array.from({ length: STRIPING.groups }, (_, group) =>
        kind === 'fill' && hasGroup(groups, group) ? copy.end : (copy.since[group] ?? 0),
      );
      this.change(volume, { filling: groups, since });
      return this.fill(peers, volume);
    }
    this.move(peers);
  }

  private abandon(volume: number, groups: GroupMask): void {
    const { filling, dropping } = this.copies[volume]!;
    this.change(volume, { filling: without(filling, groups), dropping: either(dropping, groups) });
  }

  /** A group is filled from any holder that has its pages as of the fill's LSN. */
  private fill(peers: readonly PlacementNode[], volume: number): void {
    const { memory } = this;
    const { filling, since } = this.copies[volume]!;
    memory.isMoving = true;
    this.askAll(
      peers,
      ({ copies }) => copies[volume]!,
      ANSWER,
      (answers) => {
        memory.isMoving = false;
        const own = this.copies[volume]!;
        if (own.since !== since) return; // the pages were given up meanwhile
        const serves = (source: Copy, group: number): boolean =>
          hasGroup(source.held, group) &&
          (source.since[group] ?? 0) <= since[group]! &&
          since[group]! <= source.end;
        const filled = groupsIn(filling).filter((group) =>
          [...answers.values()].some((copy) => serves(copy, group)),
        );
        this.cluster.counts.fills += filled.length;
        this.change(volume, {
          held: either(own.held, maskOf(filled)),
          filling: without(filling, maskOf(filled)),
        });
        if (filled.length === 0 && ++memory.failedFills % 3 === 0) this.abandon(volume, filling);
      },
    );
  }

  private answer(volume: number, groups: GroupMask): HoldingsAnswer {
    const { id: nodeId, placement } = this;
    const { end, held, since } = this.copies[volume]!;
    const isSound = end > 0 && !this.memory.isStuck && !(this.isFull && this.cluster.broken === 'full');
    return answerOf(
      { nodeId, placement, isSound, appliedLsn: lsn(end), held, since: sinceIn(since) },
      groups,
    );
  }

  private drop(peers: readonly PlacementNode[], volume: number, asked: GroupMask): void {
    const { world, cluster, memory } = this;
    const { broken } = cluster;
    const askedUnder = this.placement!;
    const waitFor = world.chance(cluster.stallRate) ? world.between(ANSWER, STALL_MAX) : ANSWER;
    memory.isMoving = true;
    this.askAll(
      peers,
      (peer) => peer.answer(volume, asked),
      waitFor,
      (answers) => {
        memory.isMoving = false;
        const placement = broken === 'own-version' ? askedUnder : this.placement!;
        const { end, held, dropping, since } = this.copies[volume]!;
        const still = movesOf({ nodeId: this.id, placement, volumes: this.volumes, lacking: '' }).find(
          (move) => move.kind === 'drop' && move.volumeId === String(volume),
        );
        if (broken === 'version')
          for (const [id, answer] of answers) answers.set(id, { ...answer, version: Infinity });
        const keyOf = (group: number): string => `${volume} ${group}`;
        const dropper = {
          nodeId: this.id,
          placement,
          appliedLsn: lsn(end),
          horizon: lsn(Math.max(0, end - HISTORY_BYTES)),
          since: sinceIn(since),
          oldestLease: Infinity,
          isDiskShort: this.isFull,
          isFull: (id: string) => this.liveStatus(id)?.isFull === true,
          hasWaited: (group: number) =>
            world.now >= (memory.keptSince.get(keyOf(group)) ?? Infinity) + HISTORY,
        };
        const groups = groupsIn(both(asked, still?.groups ?? '')).filter((group) => {
          const verdict = dropVerdict(dropper, group, answers);
          if (verdict !== 'history') memory.keptSince.delete(keyOf(group));
          else if (!memory.keptSince.has(keyOf(group))) memory.keptSince.set(keyOf(group), world.now);
          return verdict === 'drop' || (verdict === 'unconfirmed' && broken === 'confirmation');
        });
        this.change(volume, {
          held: without(held, maskOf(groups)),
          dropping: either(dropping, maskOf(groups)),
        });
        for (const group of groups) cluster.dropped(this, volume, group, placement.version);
      },
    );
  }
}

/** The oldest LSN from which these copies together have all WAL up to the newest. */
export function continuousFrom(copies: readonly Copy[]): number {
  const newestFirst = copies.filter(({ end }) => end > 0).sort((a, b) => b.end - a.end);
  let from = newestFirst[0]?.end ?? 0;
  for (const { start, end } of newestFirst) if (end >= from) from = Math.min(from, start);
  return from;
}

function sinceIn(since: readonly number[]): (group: number) => Lsn {
  return (group) => lsn(since[group] ?? 0);
}

function holdingsOf({ held, filling, dropping }: Copy): HeldGroups {
  return { striping: STRIPING, held, filling, dropping };
}

function heldInAll(copies: readonly Copy[]): GroupMask {
  return copies.map(({ held }) => held).reduce(both);
}

function heldInAny(copies: readonly Copy[]): GroupMask {
  return copies.map(({ held }) => held).reduce(either);
}
