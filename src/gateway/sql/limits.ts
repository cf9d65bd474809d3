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
export interface Share {
  /** States what it holds now, and in how many buffers. Returns the reason if that is too much. */
  hold(bytes: number, pieces?: number): Refusal | null;
  /** Gives the memory back for good. */
  release(): void;
}

export class MemoryBudget {
  private used = 0;

  /** `bytesMax`: the limit of each share. */
  constructor(private readonly bytesMax: number) {}

  share(what: 'request' | 'result'): Share {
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

export const FAILURES_MAX = 20;
const FAILURES_MS = 60_000;
const SOURCES_MAX = 10_000;

/**
 * Counts the wrong credentials that each source has tried within a minute. The same ones count once: after a
 * password was changed, clients that still have the old one must not lock out those that have the new one.
 */
export class FailedLogins {
  /** In the order of `sinceMs`. */
  private readonly sources = new Map<string, { readonly sinceMs: number; readonly tried: Set<string> }>();

  /** Returns the reason why a source may not try now. */
  refusal(source: string, nowMs: number): Refusal | null {
    const known = this.sources.get(source);
    const leftMs = known && known.tried.size >= FAILURES_MAX ? known.sinceMs + FAILURES_MS - nowMs : 0;
    if (leftMs <= 0) return null;
    return {
      sqlstate: '28000',
      message: 'too many failed logins to this branch from this address',
      hint: `Try again in ${Math.ceil(leftMs / 1000)} s.`,
    };
  }

  /** `credentials`: a digest of them. */
  add(source: string, credentials: string, nowMs: number): void {
    for (const [other, { sinceMs }] of this.sources) {
      if (nowMs - sinceMs < FAILURES_MS && this.sources.size <= SOURCES_MAX) break;
      this.sources.delete(other);
    }
    const known = this.sources.get(source) ?? { sinceMs: nowMs, tried: new Set() };
    if (known.tried.size < FAILURES_MAX) known.tried.add(credentials);
    this.sources.set(source, known);
  }
}
