/** The limits of the SQL port that count across clients: memory, and failed logins. Pure. */
import type { Refusal } from '../../pgwire/startup.js';

/** Each holder may have this much whatever the others have, so that large requests cannot stop small ones. */
export const SMALL_BYTES = 64 * 1024;
/** All holders together may have this many times the limit of one. */
const LARGEST_AT_ONCE = 8;
/** Roughly what a Buffer costs besides its bytes. It matters when a client sends one byte at a time. */
const PIECE_BYTES = 256;

const NO_MEMORY: Refusal = {
  sqlstate: '53200',
  message: 'the gateway has too many large requests and results in memory',
  hint: 'Try again later, or raise --sql-max-size.',
};

/** The memory of one request, result or WebSocket. */
export interface Reservation {
  /** States what it holds now, and in how many buffers. Returns the reason if that is too much. */
  hold(bytes: number, pieces?: number): Refusal | null;
  /** Gives the memory back for good. */
  release(): void;
}

export class MemoryBudget {
  private used = 0;

  /** `bytesMax`: the limit of each reservation. */
  constructor(private readonly bytesMax: number) {}

  reserve(what: 'request' | 'result'): Reservation {
    let counted = 0;
    let isReleased = false;
    return {
      hold: (bytes, pieces = 0) => {
        if (bytes > this.bytesMax)
          return {
            sqlstate: '54000',
            message: `the ${what} is larger than ${this.bytesMax / 2 ** 20} MiB`,
            hint: "Divide it, or raise the gateway's --sql-max-size.",
          };
        const more = isReleased ? 0 : Math.max(0, bytes + pieces * PIECE_BYTES - SMALL_BYTES) - counted;
        if (more > 0 && this.used + more > this.bytesMax * LARGEST_AT_ONCE) return NO_MEMORY;
        this.used += more;
        counted += more;
        return null;
      },
      release: () => {
        this.used -= counted;
        counted = 0;
        isReleased = true;
      },
    };
  }
}

/** So many different wrong passwords in a minute cause no delay. */
export const FAILURES_MAX = 20;
const FAILURES_MS = 60_000;
/** Each further one delays the answers to all later logins of its source by this time. */
export const GUESS_MS = 250;
/** Beyond this delay, logins are refused. */
export const DELAY_MS_MAX = 10_000;
const SOURCES_MAX = 10_000;

interface Failures {
  readonly sinceMs: number;
  readonly tried: Set<string>;
  /** No login is answered before this time. */
  nextMs: number;
}

/**
 * Slows down the guessing of passwords. It does not lock a source out, because several clients may share one. The
 * right password waits like a wrong one, or a quick answer would give it away. The same password counts once: after
 * a change, clients that still have the old one must not delay those that have the new one.
 */
export class FailedLogins {
  /** In the order of `sinceMs`. */
  private readonly sources = new Map<string, Failures>();

  /** Returns how long a client of the source must wait for the outcome of its login. */
  delayMs(source: string, nowMs: number): number {
    return Math.max(0, (this.sources.get(source)?.nextMs ?? 0) - nowMs);
  }

  /** `password`: a digest of it. */
  add(source: string, password: string, nowMs: number): void {
    for (const [other, { sinceMs }] of this.sources) {
      if (nowMs - sinceMs < FAILURES_MS && this.sources.size <= SOURCES_MAX) break;
      this.sources.delete(other);
    }
    const known = this.sources.get(source) ?? { sinceMs: nowMs, tried: new Set(), nextMs: 0 };
    this.sources.set(source, known);
    if (known.tried.has(password)) return;
    if (known.tried.add(password).size > FAILURES_MAX)
      known.nextMs = Math.max(known.nextMs, nowMs) + GUESS_MS;
  }
}
