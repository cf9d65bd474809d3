/** Log lines about refused connections and requests, at a bounded rate. */
import type { Logger } from 'pino';
import type { DbError } from '../../base/errors.js';

/** Lines that may be written at once. */
const BURST = 20;
/** Time after which one more line may be written. */
const REFILL_MS = 1000;
const MESSAGE_MAX = 300;
/** An unauthenticated client may send any code as its reason for closing. */
const CODE_MAX = 40;
const CODES_MAX = 32;

/**
 * Logs refusals with their code, but no more lines than a person can read: a client that sends garbage must
 * not fill the disk. Omitted refusals are counted by code, and reported with the next line or, if none comes,
 * in a line of their own.
 */
export class RefusalLog {
  private tokens = BURST;
  private refilledMs = performance.now();
  private suppressed = new Map<string, number>();
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly logger: Logger,
    private readonly what: string,
  ) {}

  refused(remote: string, err: DbError): void {
    const code = err.code.slice(0, CODE_MAX);
    if (!this.take()) {
      const key = this.suppressed.has(code) || this.suppressed.size < CODES_MAX ? code : 'OTHER';
      this.suppressed.set(key, (this.suppressed.get(key) ?? 0) + 1);
      this.timer ??= setTimeout(() => this.flush(), 10 * REFILL_MS).unref();
      return;
    }
    const message = `${this.what} refused: ${err.message}`.slice(0, MESSAGE_MAX);
    this.logger.warn({ remote, code, ...this.takeSuppressed() }, message);
  }

  /** Logs the counts of the refusals omitted so far. */
  flush(): void {
    const counts = this.takeSuppressed();
    if (counts.suppressed)
      this.logger.warn({ code: 'NET_REFUSED_MANY', ...counts }, `${this.what}: more were refused`);
  }

  private take(): boolean {
    const gained = Math.floor((performance.now() - this.refilledMs) / REFILL_MS);
    if (gained > 0) {
      this.tokens = Math.min(BURST, this.tokens + gained);
      this.refilledMs += gained * REFILL_MS;
    }
    if (this.tokens === 0) return false;
    this.tokens -= 1;
    return true;
  }

  private takeSuppressed(): { suppressed?: Record<string, number> } {
    clearTimeout(this.timer);
    this.timer = undefined;
    if (this.suppressed.size === 0) return {};
    const suppressed = Object.fromEntries(this.suppressed);
    this.suppressed = new Map();
    return { suppressed };
  }
}
