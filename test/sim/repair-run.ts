/**
 * The simulation of repair. One, two or all of three nodes lose one kind of file, stopped or running, or
 * find garbage at the end of their WAL. All steps then run
 * in random order, with stale gossip, and with crashes before any write. Safety is checked throughout. At last the
 * faults end, and each copy must heal, unless no node has what it lacks, which it must then report.
 */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { isDbError } from '../../src/base/errors.js';
import {
  encodeLogFrame,
  fileSalt,
  fileSequence,
  FRAME_HEADER,
  FRAME_TRAILER,
  FrameType,
  HEADER_AREA,
} from '../../src/engine/log/format.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { historyUpTo } from '../../src/engine/quorum/history.js';
import { commonPoint, type AppendAnswer, type EpochHistory } from '../../src/engine/quorum/index.js';
import { canStart, lacksData, WHOLE } from '../../src/engine/repair/condition.js';
import { Random } from '../chaos/random.js';
import { MemoryDirectory } from './repair-disk.js';
import {
  IDS,
  REJOIN_QUORUM,
  SEGMENT,
  segmentAt,
  SimNode,
  walBytes,
  type Bug,
  type Disk,
} from './repair-node.js';

const START = lsn(10 * SEGMENT);
const FIRST: EpochHistory = [{ epoch: 0, startLsn: START }];
const QUORUM = 2;

interface Loss {
  /** Returns the names to remove from the WAL's directory. `logs` are its WAL files, oldest first. */
  readonly files?: (logs: string[], others: string[], random: Random) => string[];
  readonly disk?: Partial<Disk>;
  /** Returns the newest WAL file as a power cut leaves it. `frame` is one that would continue it. */
  readonly end?: (bytes: Buffer, frame: Buffer, random: Random) => Buffer;
  /** It takes acknowledged WAL without a trace, which only a minority may lose. */
  readonly hitsOneNode?: boolean;
  /** Whether it can cost a node its promises. If a majority loses them, the volume stops for good. */
  readonly costsPromises?: boolean;
  readonly hitsRunningNodes?: boolean;
}

const firstOf = (logs: string[], random: Random): string[] => logs.slice(0, -random.between(1, 2));
const NO_PAGES = { flushedLsn: lsn(0), hasLostPageFile: false };

const garbage = (bytes: number): Buffer => Buffer.alloc(bytes, 'x');

const LOSSES: Readonly<Record<string, Loss>> = {
  'first WAL files': { files: (logs, _, random) => firstOf(logs, random), hitsRunningNodes: true },
  'first WAL files and the record': {
    files: (logs, others, random) => [...firstOf(logs, random), ...others],
  },
  'a middle WAL file': {
    files: (logs, _, random) => logs.slice(1, -1).splice(-random.between(1, 3), 1),
    hitsRunningNodes: true,
  },
  'nothing, but garbage follows the WAL': {
    end: (bytes, _, random) => Buffer.concat([bytes, garbage(random.between(1, 600))]),
  },
  'an unfinished write': {
    end: (bytes, frame, random) =>
      Buffer.concat([bytes, frame.fill('x', random.between(1, FRAME_HEADER + 100))]),
  },
  'the last sector': {
    end: (bytes) =>
      bytes.length > HEADER_AREA
        ? Buffer.concat([bytes.subarray(0, -FRAME_TRAILER - 4), garbage(FRAME_TRAILER + 4)])
        : bytes,
    hitsOneNode: true,
  },
  'the newest WAL file': { files: (logs) => logs.slice(-1), costsPromises: true },
  'the whole WAL': { files: (logs, others) => [...logs, ...others], costsPromises: true },
  'a file of the pages': { disk: { hasLostPageFile: true } },
  'unopenable pages': { disk: { ...NO_PAGES, arePagesDiscarded: true } },
  'all pages': { disk: NO_PAGES, costsPromises: true },
  'the identity': { disk: { identity: null }, costsPromises: true },
  'the disk': {
    files: (logs, others) => [...logs, ...others],
    disk: { ...NO_PAGES, identity: null },
    costsPromises: true,
  },
};

export type Totals = Record<string, number>;

class Run {
  private readonly disks = new Map<string, Disk>();
  private readonly nodes = new Map<string, SimNode>();
  /** The highest start that each WAL has had on purpose. */
  private readonly starts = new Map<string, number>();
  private writer = { epoch: 0, history: FIRST, end: START };
  private commitLsn = START;
  private tokens = 0;
  private crashRate = 0;

  constructor(
    private readonly random: Random,
    private readonly count: (what: string) => void,
    private readonly bug?: Bug,
  ) {}

  async run(): Promise<void> {
    for (const id of IDS) {
      const identity = { promisedEpoch: 0, promisedTo: '', amnesia: false, floor: { epoch: 0, scl: START } };
      this.disks.set(id, {
        wal: new MemoryDirectory(),
        identity,
        flushedLsn: START,
        neededFrom: START,
        hasLostPageFile: false,
        arePagesDiscarded: false,
      });
      await this.start(id, FIRST);
    }
    for (let episode = 0; episode < 2; episode++) {
      await this.work();
      if (this.random.chance(0.3)) await this.returnWithoutWriter();
      await this.chaos(this.random.below(60));
      if (this.random.chance(0.7)) await this.settle();
      if (this.random.chance(0.5)) for (const node of this.running) node.flush();
      const [name, loss] = this.pick(
        Object.entries(LOSSES).slice(0, this.random.chance(0.5) ? 3 : undefined),
      );
      const spared = this.random.below(IDS.length);
      const victims = [...IDS.slice(spared), ...IDS.slice(0, spared)].slice(
        loss.hitsOneNode ? -1 : this.random.below(IDS.length),
      );
      if (loss.hitsOneNode) await this.commitWithout(IDS[spared]!);
      // A node that is being rebuilt already adds to the loss.
      const hit = IDS.filter((id) => victims.includes(id) || this.disks.get(id)!.identity?.amnesia);
      for (const id of victims) await this.lose(id, loss);
      if (loss.hitsOneNode) await this.electWithout(IDS[(spared + 1) % IDS.length]!);
      this.count(`losses on ${victims.length}`);
      await this.chaos(this.random.below(200));
      await this.settle();
      if (!(await this.checkOutcome(`after the loss of ${name} on ${victims.join()}`, loss, hit))) return;
    }
  }

  private get running(): SimNode[] {
    return [...this.nodes.values()];
  }

  private get isHealed(): boolean {
    return this.running.every(
      ({ repairer, status }) =>
        isDeepStrictEqual(repairer.condition, WHOLE) && status.voter && status.appliedLsn >= this.commitLsn,
    );
  }

  private pick<T>(items: readonly T[]): T {
    return items[this.random.below(items.length)]!;
  }

  private async start(id: string, first?: EpochHistory): Promise<void> {
    const node = await SimNode.start(id, this.disks.get(id)!, () => this.running, this.bug, first);
    assert.ok(
      node.log.startLsn <= (this.starts.get(id) ?? Infinity),
      `node ${id} takes lost WAL for removed WAL`,
    );
    this.starts.set(id, node.log.startLsn);
    this.nodes.set(id, node);
  }

  private afterCrash(id: string): Disk {
    const disk = this.disks.get(id)!;
    return { ...disk, wal: disk.wal.afterCrash(this.random.chance(0.5)) };
  }

  private stop(id: string, left = this.afterCrash(id)): void {
    this.nodes.delete(id);
    this.disks.set(id, left);
  }

  private async lose(id: string, loss: Loss): Promise<void> {
    if (loss.end) return this.cutPower(id, loss);
    if (!loss.hitsRunningNodes || this.random.chance(0.5)) this.stop(id);
    const disk = Object.assign(this.disks.get(id)!, loss.disk);
    const names = [...disk.wal.files.keys()].sort();
    const logs = names.filter((name) => name.endsWith('.log'));
    const lost =
      loss.files?.(
        logs,
        names.filter((name) => !logs.includes(name)),
        this.random,
      ) ?? [];
    disk.wal.remove(lost);
    if (loss.costsPromises || lost.some((name) => !logs.includes(name))) this.starts.delete(id);
  }

  private async cutPower(id: string, { end, hitsOneNode }: Loss): Promise<void> {
    this.stop(id);
    await this.start(id);
    const { log, status, disk } = this.nodes.get(id)!;
    this.nodes.delete(id);
    const name = [...disk.wal.files.keys()]
      .filter((one) => one.endsWith('.log'))
      .sort()
      .at(-1)!;
    const salt = fileSalt('v', id, fileSequence(name)!);
    const frame = Buffer.concat(encodeLogFrame(FrameType.data, log.endLsn, [garbage(200).fill('w')], salt));
    const { length } = disk.wal.files.get(name)!.synced;
    disk.wal.corrupt(name, (bytes) => end!(bytes, frame, this.random));
    // The last seconds before a crash are not recorded.
    if (hitsOneNode) disk.identity = { ...disk.identity!, floor: { epoch: 0, scl: START } };
    if (disk.wal.files.get(name)!.synced[length] !== garbage(1)[0]) return;
    await this.start(id);
    assert.equal(this.nodes.get(id)!.status.voter, status.voter, `garbage costs node ${id} its vote`);
  }

  /** Leaves the last commit on the two other nodes alone. */
  private async commitWithout(id: string): Promise<void> {
    await this.settle();
    this.stop(id);
    await this.write();
  }

  /** Gives the two other nodes the time to repair themselves, and to forget that commit. */
  private async electWithout(id: string): Promise<void> {
    this.stop(id);
    for (const other of IDS) if (other !== id && !this.nodes.has(other)) await this.start(other);
    await this.repair(4);
    await this.elect();
  }

  private async repair(rounds: number): Promise<void> {
    for (let round = 0; round < rounds; round++)
      for (const step of this.steps) for (const node of this.running) await this.on(node, () => step(node));
  }

  /** A node comes back to a stopped branch. It must say that it is behind, and get the commits from its peers. */
  private async returnWithoutWriter(): Promise<void> {
    const id = IDS.find((one) => !this.nodes.has(one));
    if (id === undefined) return;
    const known = Math.max(...this.running.map(({ acceptor }) => acceptor.readableLsn));
    await this.start(id);
    const node = this.nodes.get(id)!;
    if (node.acceptor.readableLsn >= known) return;
    node.gossip();
    assert.notEqual(node.repairer.condition.log, 'whole', `node ${id} hides that it is behind`);
    if (this.running.some(({ log }) => log.startLsn > node.log.endLsn)) return;
    // A start that fails leaves a promise. With that, a node no longer adopts the epochs before it.
    const { history, promisedEpoch } = this.running[0]!.status;
    await node.logService.startEpoch({ epoch: promisedEpoch, writerId: 'w', handshake: 0, history });
    const epoch = ++this.writer.epoch;
    for (const one of this.running) one.logService.promise({ epoch, writerId: 'failed' });
    await this.repair(3);
    assert.ok(node.acceptor.readableLsn >= known, `node ${id} stays behind`);
    this.count('returns without a writer');
    await this.elect();
  }

  /** Runs a step of a node, which may crash before any write. Returns its result only if it has not. */
  private async on<T>(node: SimNode, step: () => T | Promise<T>): Promise<T | undefined> {
    if (this.nodes.get(node.id) !== node) return undefined;
    let left: Disk | undefined;
    node.disk.wal.onChange = () => {
      if (!left && this.random.chance(this.crashRate)) left = this.afterCrash(node.id);
    };
    let result: T | undefined;
    try {
      result = await step();
    } catch (err) {
      if (!isDbError(err) || err.reaction === 'bug') throw err;
    }
    node.saveFloor();
    this.starts.set(node.id, Math.max(this.starts.get(node.id)!, node.log.startLsn));
    if (!left) return result;
    this.count('crashes');
    this.stop(node.id, left);
    return undefined;
  }

  private async elect(): Promise<void> {
    const epoch = 1 + Math.max(this.writer.epoch, ...this.running.map(({ status }) => status.promisedEpoch));
    if (this.running.filter(({ status }) => status.voter).length < QUORUM) return;
    const granted: SimNode[] = [];
    for (const node of this.running)
      if ((await this.on(node, () => node.logService.promise({ epoch, writerId: 'w' })))?.granted)
        granted.push(node);
    this.writer.epoch = epoch;
    if (granted.length < QUORUM) return;
    const [{ log }] = granted.sort(
      (a, b) => b.acceptor.lastLogEpoch - a.acceptor.lastLogEpoch || b.log.durableEnd - a.log.durableEnd,
    ) as [SimNode];
    const end = log.durableEnd;
    assert.ok(
      commonPoint(log.history, end, this.writer.history)! >= this.commitLsn,
      'an election loses a commit',
    );
    this.writer = { epoch, history: [...historyUpTo(log.history, end), { epoch, startLsn: end }], end };
  }

  /** The writer keeps only the WAL that is not committed. */
  private async write(bytes = this.random.between(100, 500)): Promise<void> {
    if (this.writer.epoch === 0) await this.elect();
    const { epoch, history } = this.writer;
    const { startLsn, epoch: begun } = history.at(-1)!;
    if (begun !== epoch) return;
    const end = (this.writer.end = lsn(this.writer.end + bytes));
    let acknowledged = 0;
    for (const node of this.running) {
      const answer = await this.on(node, async () => {
        const { logService, log } = node;
        await logService.startEpoch({ epoch, writerId: 'w', handshake: 1, history });
        const begin = lsn(Math.max(log.endLsn, this.commitLsn, startLsn));
        let answered: AppendAnswer | undefined;
        const append = { epoch, begin, commitLsn: this.commitLsn, bytes: walBytes(history, begin, end) };
        logService.acceptLog({ answer: (one) => (answered = one) }, append);
        await logService.sync();
        return answered;
      });
      if (answer?.kind === 'accepted' && answer.learner === null && answer.scl === end) acknowledged++;
    }
    if (acknowledged >= QUORUM) this.commitLsn = end;
  }

  private readonly steps: readonly ((node: SimNode) => unknown)[] = [
    (node) => node.gossip(),
    (node) => node.log.checkFiles(),
    (node) => this.catchUp(node),
    (node) => node.ingest(),
    (node) => node.rebuild(),
    (node) => this.register(node),
    (node) => this.round(node),
  ];

  private async catchUp(node: SimNode): Promise<void> {
    const isExtending = node.repairer.next.action === 'extend WAL' && node.status.voter;
    await node.catchUp.step();
    if (!isExtending) return;
    this.count('fetches of older WAL');
    assert.ok(node.status.voter, `older WAL costs node ${node.id} its vote`);
  }

  private register(node: SimNode): void {
    const request = node.logService.registration(node.id, `token ${this.tokens++}`);
    // After a crash in that write, no request would have left the node.
    node.disk.wal.onChange = () => undefined;
    for (const peer of request ? this.running.filter((one) => one !== node) : [])
      node.logService.registered(peer.id, peer.logService.register(request!), REJOIN_QUORUM);
  }

  private async round(node: SimNode): Promise<void> {
    const [start, wasAmnesic] = [node.log.startLsn, node.acceptor.learner === 'amnesia'];
    if (this.crashRate > 0 && this.random.chance(0.5)) node.gossip(this.pick(IDS));
    for (let i = this.random.between(2, 8); i > 0; i--) await node.repairer.round();
    if (node.log.startLsn > start) {
      this.count('drops');
      assert.ok(node.log.startLsn <= node.disk.flushedLsn, `node ${node.id} drops WAL that its pages need`);
    }
    if (wasAmnesic || node.acceptor.learner !== 'amnesia') return;
    this.count('rebuilds');
    const voters = this.running.filter(({ status }) => status.voter);
    assert.ok(voters.length >= REJOIN_QUORUM, `node ${node.id} gives up a vote that it cannot get back`);
  }

  /** A node may be away meanwhile, for longer than its peers keep the WAL. */
  private async work(): Promise<void> {
    if (this.random.chance(0.3)) this.stop(this.pick(IDS));
    for (let i = this.random.between(8, 20); i > 0; i--) await this.write();
    for (const node of this.running.filter(() => this.random.chance(0.7)))
      await this.on(node, () => node.ingest().then(() => (node.flush(), node.collectGarbage())));
  }

  private async chaos(steps: number): Promise<void> {
    this.crashRate = 0.01;
    for (let i = 0; i < steps; i++) {
      const id = this.pick(IDS);
      const [node, dice] = [this.nodes.get(id), this.random.next()];
      if (!node) await (dice < 0.2 && this.start(id));
      else if (dice < 0.01) this.stop(id);
      else if (dice < 0.04) await this.elect();
      else if (dice < 0.12) await this.write();
      else if (dice < 0.17) await this.on(node, () => node.flush());
      else if (dice < 0.21) await this.on(node, () => node.collectGarbage());
      else await this.on(node, () => this.pick(this.steps)(node));
    }
    this.crashRate = 0;
  }

  /** Writes no new WAL, which would end the loss of a last segment without any repair. */
  private async settle(): Promise<void> {
    for (const id of IDS) if (!this.nodes.has(id)) await this.start(id);
    for (let round = 0; round < 40 && !(round > 0 && this.isHealed); round++) {
      if (round % 8 === 4) await this.elect();
      if (round % 4 === 0) await this.write(0);
      await this.repair(1);
    }
  }

  /** Whether a peer can read WAL that the node needs just before its own. */
  private async lacksOlderLog({ log: { startLsn }, disk }: SimNode): Promise<boolean> {
    for (const peer of startLsn > disk.neededFrom ? this.running : [])
      if (await this.on(peer, () => peer.read(lsn(startLsn - 1), startLsn))) return true;
    return false;
  }

  /** Whether the node could serve a start, by what it can read rather than by what it says. */
  private async hasLastSegment(node: SimNode, end: Lsn = node.log.endLsn): Promise<boolean> {
    return (
      node.log.history.length > 0 && (await this.on(node, () => node.read(segmentAt(end), end))) !== undefined
    );
  }

  /** Returns whether all has healed. */
  private async checkOutcome(when: string, loss: Loss, victims: readonly string[]): Promise<boolean> {
    const { running } = this;
    const conditions = running.map(({ repairer }) => repairer.condition);
    const state = running.map(({ status, repairer }, i) =>
      JSON.stringify([conditions[i], repairer.next, { ...status, history: undefined }]),
    );
    const check = (holds: boolean, what: string): void =>
      assert.ok(holds, `${what} ${when}\n${state.join('\n')}`);
    const hasSegment = await Promise.all(running.map((node) => this.hasLastSegment(node)));
    for (const [i, { log }] of conditions.entries())
      check(
        log !== 'whole' || hasSegment[i]! || running[i]!.log.endLsn % SEGMENT === 0,
        'a node hides its loss',
      );
    const { isHealed } = this;
    this.count(isHealed ? 'healed' : 'not healed');
    if (isHealed) {
      for (const node of running)
        check(!(await this.lacksOlderLog(node)), 'a node hides that it lacks older WAL');
      return true;
    }
    check(!loss.end, 'garbage has not healed');
    check(victims.length > 1, 'a minority has not healed');
    // Without enough voters nobody is rebuilt. The status has its own advice for that.
    if (loss.costsPromises || conditions.some(({ vote }) => vote === 'lost')) return false;
    // The pages of all nodes are damaged, and rebuild-source.ts merges them, which is not modelled.
    if (
      running.every(({ arePagesDamaged, appliedLsn }) => arePagesDamaged || appliedLsn === 0) &&
      running.some(({ appliedLsn }) => appliedLsn > 0)
    )
      return false;
    check(
      conditions.some(({ isBeyondRepair }) => isBeyondRepair),
      'no node reports the loss',
    );
    if (running.every(({ appliedLsn }) => appliedLsn === 0)) return false;
    if (running.every(({ appliedLsn }) => appliedLsn < this.commitLsn)) {
      const newest = lsn(Math.max(...running.map(({ appliedLsn }) => appliedLsn)));
      for (const node of running)
        check(
          (await this.on(node, () => node.read(newest, this.commitLsn))) === undefined,
          'a node has the WAL for the pages',
        );
      return false;
    }
    check(
      running.every(({ status }) => status.voter),
      'a node does not vote, although the pages have the lost WAL',
    );
    this.count('lost last segments');
    const statuses = running.map(({ status }) => status);
    const lacking = statuses.filter((_, i) => lacksData(conditions[i]!));
    for (const node of running)
      check(!(await this.hasLastSegment(node, this.writer.end)), 'a peer has the WAL');
    check(!canStart(statuses, lacking), 'a restore would accept the volume');
    return false;
  }
}

/** Throws at the first seed that fails. Returns how often each thing has happened. */
export async function runRepair(first: number, count: number, bug?: Bug): Promise<Totals> {
  const totals: Totals = {};
  for (let seed = first; seed < first + count; seed++)
    try {
      await new Run(new Random(seed), (what) => (totals[what] = (totals[what] ?? 0) + 1), bug).run();
    } catch (cause) {
      const replay = `npm run sim -- --only repair --seed ${seed}`;
      throw new Error(`seed ${seed} failed: ${(cause as Error).message}\nreplay with: ${replay}`, { cause });
    }
  return totals;
}
