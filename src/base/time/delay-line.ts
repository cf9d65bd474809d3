/**
 * Delays from a few microseconds to a second, for simulated disks and networks (engine/lab/switches.ts).
 * Node.js timers have only millisecond resolution. Here a separate thread sleeps until the deadline, as
 * precisely as the system can wake it, and spins for the last few microseconds; the event loop continues
 * meanwhile.
 */
/// <reference lib="es2024.sharedmemory" />
import { Worker } from 'node:worker_threads';

/** Indexes of the shared words: each counts, so that no wake-up is missed. */
const ASKED = 0;
const PASSED = 1;

/**
 * Plain JavaScript, because a worker's file would have to be found from the sources, from dist/ and from a
 * bundle. `timerslack_ns` lets Linux wake the thread at the moment that it asked for, rather than some 50
 * microseconds later.
 */
const SLEEPER = `
  const fs = require('node:fs');
  const { words, moment } = require('node:worker_threads').workerData;
  try {
    fs.writeFileSync('/proc/' + fs.readlinkSync('/proc/thread-self').split('/').pop() + '/timerslack_ns', '1');
  } catch {
    // Another system, or an old kernel: it spins a little longer.
  }
  const now = () => Number(process.hrtime.bigint()) / 1000;
  const never = new Int32Array(new SharedArrayBuffer(4));
  let lateUs = 50;
  for (let seen = 0; ; ) {
    Atomics.wait(words, ${ASKED}, seen);
    seen = Atomics.load(words, ${ASKED});
    for (let left = moment[0] - now(); left > 0; left = moment[0] - now()) {
      if (left <= lateUs + 5) continue;
      const wake = moment[0] - lateUs;
      Atomics.wait(never, 0, 0, (left - lateUs) / 1000);
      lateUs = Math.min(200, Math.max(5, lateUs + (now() - wake - lateUs) / 8));
    }
    Atomics.add(words, ${PASSED}, 1);
    Atomics.notify(words, ${PASSED});
  }
`;

const LATE_KEPT = 63;

const nowUs = (): number => Number(process.hrtime.bigint()) / 1000;

/** A link that carries one message after another. */
export class Bandwidth {
  private freeUs = 0;

  constructor(private readonly bytesPerSecond: number) {}

  /** Returns the time at which the link will have carried these bytes. */
  carry(bytes: number): number {
    return (this.freeUs = Math.max(this.freeUs, nowUs()) + (bytes * 1e6) / this.bytesPerSecond);
  }
}

/** Runs callbacks after a fixed delay, in the order of their arrival. */
export class DelayLine {
  private readonly words = new Int32Array(new SharedArrayBuffer(8));
  private readonly moment = new Float64Array(new SharedArrayBuffer(8));
  private readonly waiting: { readonly dueUs: number; readonly pass: () => void }[] = [];
  private readonly sleeper: Worker;
  private isRunning = false;
  /** The lateness of the last callbacks. */
  private readonly late = new Float64Array(LATE_KEPT);
  private passed = 0;

  constructor(
    readonly delayUs: number,
    private readonly bandwidth: Bandwidth | null = null,
  ) {
    const { words, moment } = this;
    this.sleeper = new Worker(SLEEPER, { eval: true, workerData: { words, moment } });
    this.sleeper.unref();
  }

  /** The median lateness of recent callbacks, in microseconds; 0 before the first. */
  get lateUs(): number {
    const known = this.late.slice(0, Math.min(this.passed, LATE_KEPT)).sort();
    return known[known.length >> 1] ?? 0;
  }

  /** Calls `pass` when the delay is over. With a bandwidth, the delay begins once `bytes` have been carried. */
  after(pass: () => void, bytes = 0): void {
    this.waiting.push({ dueUs: (this.bandwidth?.carry(bytes) ?? nowUs()) + this.delayUs, pass });
    if (!this.isRunning) void this.run();
  }

  wait(): Promise<void> {
    return new Promise((resolve) => this.after(resolve));
  }

  private async run(): Promise<void> {
    this.isRunning = true;
    this.sleeper.ref(); // a process that has nothing else to do ends, but not before this is over
    try {
      while (this.waiting.length > 0) {
        await this.until(this.waiting[0]!.dueUs);
        for (let now = nowUs(); this.waiting.length > 0 && this.waiting[0]!.dueUs <= now; now = nowUs()) {
          const { dueUs, pass } = this.waiting.shift()!;
          this.late[this.passed++ % LATE_KEPT] = now - dueUs;
          pass();
        }
      }
    } finally {
      this.isRunning = false;
      this.sleeper.unref();
    }
  }

  private async until(dueUs: number): Promise<void> {
    const before = Atomics.load(this.words, PASSED);
    this.moment[0] = dueUs;
    Atomics.add(this.words, ASKED, 1);
    Atomics.notify(this.words, ASKED);
    const told = Atomics.waitAsync(this.words, PASSED, before);
    if (told.async) await told.value;
  }
}
