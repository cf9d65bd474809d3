/**
 * Hosts that form a cluster by the real decisions (src/serve/forming/decide.ts), from a seed. They start in any order,
 * are killed at any step, stall between two answers, are cut off, lose their disks, and get older ones back.
 */
import assert from 'node:assert/strict';
import { decide, type Holding, type PeerAnswer, type PeerReport } from '../../src/serve/forming/decide.js';
import { Random } from '../chaos/random.js';

const FAULTY_STEPS = 3000;
const QUIET_STEPS = 3000;

/** A directory's record of its cluster. Each generation adds a voter. */
interface Disk {
  readonly id: string;
  readonly voters: readonly string[];
}

export interface FormingTotals {
  created: number;
  joined: number;
  adopted: number;
  wipes: number;
}

class Host {
  disk: Disk | null = null;
  snapshot: Disk | null = null;
  isCutOff = false;
  stalledUntil = 0;
  process: {
    instance: string;
    changes: number;
    isBusy: boolean;
    isRunning: boolean;
    steps: Generator;
  } | null = null;

  constructor(readonly name: string) {}
}

class World {
  private readonly hosts: Host[];
  private readonly names: string[];
  private readonly random: Random;
  private count = 0;
  private now = 0;

  constructor(
    seed: number,
    private readonly decision: typeof decide,
    private readonly totals: FormingTotals,
  ) {
    this.random = new Random(seed);
    this.names = ['a', 'b', 'c', 'd'].slice(0, 2 + this.random.below(3));
    this.hosts = this.names.map((name) => new Host(name));
  }

  run(): void {
    const faultRate = [0.005, 0.03, 0.1][this.random.below(3)]!;
    for (; this.now < FAULTY_STEPS; this.now++) {
      const { now } = this;
      const host = this.hosts[this.random.below(this.hosts.length)]!;
      if (this.random.next() < faultRate) this.fault(host, now);
      else if (host.stalledUntil <= now) this.step(host);
    }
    for (const host of this.hosts) host.isCutOff = false;
    for (let now = 0; now < QUIET_STEPS; now++) this.step(this.hosts[this.random.below(this.hosts.length)]!);
    assert.ok(
      this.hosts.every(({ process }) => process?.isRunning),
      'a host has not started',
    );
    assert.equal(new Set(this.hosts.map(({ disk }) => disk!.id)).size, 1, 'there are several clusters');
  }

  private fault(host: Host, now: number): void {
    const kind = this.random.below(8);
    if (kind === 0) host.isCutOff = true;
    else if (kind === 1 || kind === 2) for (const one of this.hosts) one.isCutOff = false;
    else if (kind === 3) host.stalledUntil = now + this.random.below(150);
    else if (kind === 4) host.snapshot = host.disk;
    else host.process = null;
    if (kind === 6) this.wipe(host);
    // Nobody can know of a cluster, or of members, that exist only in a snapshot.
    const { snapshot } = host;
    if (
      kind === 7 &&
      snapshot &&
      this.hosts.some(
        ({ disk }) => disk && disk.id === snapshot.id && disk.voters.length >= snapshot.voters.length,
      )
    )
      host.disk = snapshot;
  }

  private wipe(host: Host): void {
    Object.assign(host, { disk: null, process: null });
    this.totals.wipes++;
  }

  /** Some faults matter only at one moment, which chance would rarely hit. */
  private isUnlucky(chance: number): boolean {
    return this.now < FAULTY_STEPS && this.random.chance(chance);
  }

  private step(host: Host): void {
    host.process ??= {
      instance: String(this.count++),
      changes: 0,
      isBusy: false,
      isRunning: false,
      steps: this.life(host),
    };
    host.process.steps.next();
  }

  private report({ name, disk, process }: Host): PeerReport {
    const { instance, changes, isBusy } = process!;
    const holding: Holding =
      isBusy || !disk
        ? { kind: isBusy ? 'busy' : 'nothing' }
        : {
            kind: 'cluster',
            isWaiting: false,
            id: disk.id,
            generation: disk.voters.length,
            isSelfSufficient: disk.voters.join() === name,
            isCopy: false,
            isJoining: false,
          };
    return { instance, changes, peers: this.names, holding };
  }

  private reach(from: Host, peer: string): Host | null {
    const to = this.hosts.find(({ name }) => name === peer)!;
    return to.process && (to === from || !(to.isCutOff || from.isCutOff)) ? to : null;
  }

  /** Follows Forming in form.ts. Other hosts act at each `yield`. */
  private *life(host: Host): Generator {
    const process = host.process!;
    const setBusy = (isBusy: boolean): void =>
      void Object.assign(process, { isBusy, changes: process.changes + 1 });
    for (let before: PeerAnswer[] | null = null; !process.isRunning;) {
      const answers: PeerAnswer[] = [];
      for (const left = [...this.names]; left.length > 0;) {
        const peer = left.splice(this.random.below(left.length), 1)[0]!;
        const other = this.reach(host, peer);
        answers.push(
          other ? { peer, report: this.report(other) } : { peer, report: null, problem: 'is silent' },
        );
        if (other && !other.disk && this.isUnlucky(0.05)) host.stalledUntil = this.now + 100;
        yield;
      }
      const decision = this.decision(this.report(host), answers, before);
      before = answers;
      if (decision.step === 'create') {
        setBusy(true);
        yield;
        assert.ok(
          this.hosts.every(({ disk }) => !disk),
          'a second cluster was made',
        );
        host.disk = { id: String(this.count++), voters: [host.name] };
        this.totals.created++;
        setBusy(false);
      } else if (decision.step === 'join') {
        setBusy(true);
        yield;
        const invitation = this.reach(host, decision.through[0]!)?.disk ?? null;
        yield;
        host.disk = invitation;
        if (invitation) this.totals.joined++;
        if (invitation && this.isUnlucky(0.4))
          this.wipe(this.hosts.find(({ name }) => name === decision.through[0])!);
        setBusy(false);
      } else if (decision.step === 'start' && decision.newer !== null) {
        const newer = this.reach(host, decision.newer)?.disk;
        if (!newer || newer.voters.length <= host.disk!.voters.length) continue;
        host.disk = newer;
        this.totals.adopted++;
      } else if (decision.step === 'start') process.isRunning = true;
    }
    yield* this.serve(host);
  }

  /** Adds the host as a voter once all present voters run. */
  private *serve(host: Host): Generator {
    const { id, voters } = host.disk!;
    // Snapshots aside, a newer generation has a voter that can say so.
    if (voters.join() === host.name)
      assert.ok(
        !this.hosts.some(
          ({ disk, process }) => process?.isRunning && disk!.id === id && disk!.voters.length > 1,
        ),
        'an old directory serves alone',
      );
    for (;;) {
      yield;
      const own = host.disk!;
      const members = own.voters.map((name) => this.reach(host, name));
      if (!members.every((member) => member?.process!.isRunning && member.disk!.id === id)) continue;
      const newest = members
        .map((member) => member!.disk!)
        .find((disk) => disk.voters.length > own.voters.length);
      if (newest) host.disk = newest;
      else if (!own.voters.includes(host.name))
        for (const member of [...members, host]) member!.disk = { id, voters: [...own.voters, host.name] };
    }
  }
}

/** `decision`: a test may break a rule, to show that the simulation notices. */
export function runForming(first: number, count: number, decision = decide): FormingTotals {
  const totals = { created: 0, joined: 0, adopted: 0, wipes: 0 };
  for (let seed = first; seed < first + count; seed++)
    try {
      new World(seed, decision, totals).run();
    } catch (cause) {
      throw new Error(`forming, seed ${seed}: ${(cause as Error).message}`, { cause });
    }
  return totals;
}
