/**
 * Detects servers whose host the gateway can no longer reach. TCP keepalives detect that only on an idle
 * connection: with unacknowledged bytes TCP retries for a quarter of an hour, and Node.js cannot set
 * TCP_USER_TIMEOUT. Routing does not help if the storage nodes still hear the server, or are unreachable too.
 */
import { isDbError } from '../base/errors.js';
import type { Target } from './routing.js';
import { connectTo, type Session } from './session.js';

const CHECK_MS = 4000;
/**
 * The number of checks for which a server may be silent; the second and third probe it. Its sessions end at
 * the next check, within 16 s.
 */
const SILENT_CHECKS_MAX = 3;

interface Watched {
  readonly server: Target;
  /** Sessions whose client has sent the last bytes. */
  readonly waiting: Set<Session>;
  /** Checks since the server's last sign of life, while sessions wait. */
  silentChecks: number;
}

/** Resolves with whether the server's host answers within the time. */
export type Probe = (server: Target, timeoutMs: number, signal: AbortSignal) => Promise<boolean>;

/**
 * Probes a server that keeps sessions waiting, which a long query also does, and reports it if it is
 * unreachable.
 */
export class SilenceWatch {
  private readonly watched = new Map<string, Watched>();
  private readonly closed = new AbortController();
  private readonly timer: NodeJS.Timeout;

  constructor(
    private readonly onLost: (server: Target, waiting: readonly Session[]) => void,
    private readonly probe: Probe = answers,
  ) {
    this.timer = setInterval(() => this.check(), CHECK_MS).unref();
  }

  /** The session's client has sent bytes. */
  asked(session: Session): void {
    const { server } = session;
    const known = this.watched.get(server.name);
    if (known) known.waiting.add(session);
    else this.watched.set(server.name, { server, waiting: new Set([session]), silentChecks: 0 });
  }

  /** The session's server has sent bytes. */
  answered(session: Session): void {
    const known = this.watched.get(session.server.name);
    if (!known) return;
    known.waiting.delete(session);
    known.silentChecks = 0;
  }

  ended(session: Session): void {
    this.watched.get(session.server.name)?.waiting.delete(session);
  }

  close(): void {
    clearInterval(this.timer);
    this.closed.abort();
  }

  check(): void {
    for (const [name, known] of this.watched) {
      if (known.waiting.size === 0) this.watched.delete(name);
      else if (++known.silentChecks > SILENT_CHECKS_MAX) {
        this.watched.delete(name);
        this.onLost(known.server, [...known.waiting]);
      } else if (known.silentChecks > 1)
        void this.probe(known.server, CHECK_MS, this.closed.signal).then((isThere) => {
          if (isThere) known.silentChecks = 0;
        });
    }
  }
}

/** PostgreSQL logs nothing for a connection that sends no bytes. A refusal is an answer of the host, too. */
async function answers(server: Target, timeoutMs: number, signal: AbortSignal): Promise<boolean> {
  try {
    (await connectTo(server, timeoutMs, signal)).destroy();
    return true;
  } catch (err) {
    if (!isDbError(err, 'GATEWAY_CONNECT')) throw err;
    const { code } = (err.cause ?? {}) as NodeJS.ErrnoException;
    // Other errors, such as too many open files, do not mean that the host is down.
    return code !== undefined && !['EHOSTUNREACH', 'ENETUNREACH', 'ETIMEDOUT'].includes(code);
  }
}
