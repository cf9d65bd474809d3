/**
 * The clock of the WAL: the times of commits and aborts, as the primaries stamped them. If the clock steps
 * back, some times occur in the WAL twice. PostgreSQL's recovery always uses the first occurrence. That is
 * wrong if the clock had been ahead, because all later commits are left out. So we use the second occurrence
 * where the WAL shows that the clock was ahead, and report the choice.
 */
import { formatLsn, type Lsn } from './lsn.js';
import { formatMicros } from './moment.js';

/** Microseconds since 1970. */
export type Micros = number;

/**
 * A commit is stamped before it is inserted into the WAL, so even a correct clock appears to go back a
 * little.
 */
export const STEP_MICROS = 5_000_000;

/** The time changes by more than STEP_MICROS with the record after `lsn`. */
export interface ClockJump {
  readonly lsn: Lsn;
  readonly from: Micros;
  readonly to: Micros;
}

/** A jump back. */
export interface ClockStep extends ClockJump {
  /** The jump forward that it undoes; null if the WAL does not show which clock was wrong. */
  readonly leap: ClockJump | null;
}

/** Follows the ends of transactions in the order of the WAL. */
export class LogClock {
  constructor(
    /** The latest time since the last step; 0: none is known. */
    public latest: Micros,
    /** Jumps forward that a step may still undo: each is longer than all the time since, so they are few. */
    public leaps: readonly ClockJump[] = [],
    public steps: readonly ClockStep[] = [],
  ) {}

  /** Records the time of the record after `lsn`, and returns the step that it causes, if any. */
  observe(time: Micros, lsn: Lsn): ClockStep | null {
    if (this.latest - time > STEP_MICROS) return this.stepBack(time, lsn);
    if (time <= this.latest) return null;
    if (this.latest > 0 && time - this.latest > STEP_MICROS) {
      // A clock that was behind and catches up makes no leap.
      const from = newestTime(this.steps, this.latest, Infinity);
      if (time - from > STEP_MICROS) this.leaps = [...this.leaps, { lsn, from, to: time }];
    }
    this.latest = time;
    const isOpen = ({ from, to }: ClockJump): boolean => time - to < to - from;
    if (!this.leaps.every(isOpen)) this.leaps = this.leaps.filter(isOpen);
    return null;
  }

  /**
   * A clock was ahead if the times return into an earlier gap, and everything since the gap would fit into
   * it.
   */
  private stepBack(time: Micros, lsn: Lsn): ClockStep {
    const newest = newestTime(this.steps, this.latest, Infinity);
    const leap = this.leaps.find(({ from, to }) => time < to && newest - to <= time - from) ?? null;
    // The clock may still be ahead, by less.
    if (leap) this.leaps = [...this.leaps.slice(0, this.leaps.indexOf(leap)), { ...leap, to: time }];
    const step = { lsn, from: this.latest, to: time, leap };
    this.steps = [...this.steps, step];
    this.latest = time;
    return step;
  }
}

function wasAhead({ leap, from }: ClockStep, now: Micros): boolean {
  return leap !== null || from - now > STEP_MICROS;
}

/**
 * Returns the time of the newest commit, ignoring clocks that were ahead. `latest` is the latest time since
 * the last step.
 */
export function newestTime(steps: readonly ClockStep[], latest: Micros, now: Micros): Micros {
  const since = steps.findLastIndex((step) => wasAhead(step, now));
  return steps.slice(since + 1).reduce((newest, { from }) => Math.max(newest, from), latest);
}

/**
 * A time lies before the first end of a transaction that is later than `stamp`, after the first `passed`
 * steps.
 */
export interface TimeReading {
  readonly passed: number;
  readonly stamp: Micros;
}

export function readTime(steps: readonly ClockStep[], time: Micros, now: Micros): TimeReading {
  let passed = steps.findLastIndex((step) => step.to <= time && wasAhead(step, now)) + 1;
  // The clock was ahead by at least its step, so these commits had ended by then.
  const during = steps.slice(passed).find(({ leap }) => leap !== null && leap.from <= time);
  const stamp = during ? time + during.from - during.to : time;
  while (passed < steps.length && steps[passed]!.from <= stamp) passed++;
  return { passed, stamp };
}

/**
 * Returns a warning about how a wrong clock affects `time`, or null. `latest` is the latest time at the end
 * of the WAL. With `doubtsOnly`, there is no warning for a step back from a time that is still in the future
 * to before `time`, since that is unambiguous.
 */
export function clockWarning(
  { steps, latest }: Pick<LogClock, 'steps' | 'latest'>,
  time: Micros,
  now: Micros,
  doubtsOnly = false,
): string | null {
  const text = (micros: Micros): string => formatMicros(BigInt(micros));
  const advice = 'For an exact result, specify an LSN instead of a time';
  const { passed } = readTime(steps, time, now);
  const isPlain = ({ from, to }: ClockStep): boolean => to <= time && from - now > STEP_MICROS;
  const near = steps
    .filter((one) => !doubtsOnly || !isPlain(one))
    .filter(({ leap, from, to }) => (leap?.from ?? to) <= time && time < from);
  // A step that changes the answer matters most.
  const step = near.findLast((one) => wasAhead(one, now)) ?? near[0];
  if (!step) {
    if (latest - now <= STEP_MICROS) return null;
    return `the primary's clock is or was ahead: a commit is stamped ${text(latest)}, so commits made before the requested time may be left out. ${advice}`;
  }
  const back = `the primary's clock went back from ${text(step.from)} to ${text(step.to)} at ${formatLsn(step.lsn)}`;
  const ahead = `it is assumed to have been ahead${step.leap ? ` since ${formatLsn(step.leap.lsn)}` : ''}`;
  if (steps.indexOf(step) < passed)
    return `${back}; ${ahead}, and the commits from that period are included. ${advice}`;
  if (step.leap) return `${back}; ${ahead}, and some commits from that period may be left out. ${advice}`;
  return `${back}; commits after that are left out, even those stamped before the requested time. ${advice}`;
}
