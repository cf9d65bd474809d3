/** The part of a volume's history window that a node has trimmed for lack of disk space. */
import type { Logger } from 'pino';
import { errorMessage } from '../../../base/errors.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../../../engine/lsn.js';
import type { Memory, Shortened } from '../../identity.js';

/** The log says no more often than this that history was trimmed. */
const LOG_MS = 60_000;

/** The window's start passes `lsn` sooner or later, so the history grows back without any further step. */
export class Shortening {
  private last: Shortened | null;
  private loggedMs = -Infinity;

  /** Without `memory`, a restart forgets why the history is short. */
  constructor(
    private readonly memory: Memory<Shortened> | undefined,
    private readonly logger: Logger,
  ) {
    this.last = memory?.load() ?? null;
  }

  /** The window keeps no history before it. */
  get lsn(): Lsn {
    return this.last?.lsn ?? INVALID_LSN;
  }

  /** When history was last trimmed, in milliseconds since 1970; null if the window begins at `start` anyway. */
  atMs(start: number): number | null {
    return this.last && this.last.lsn > start ? this.last.atMs : null;
  }

  raise(to: Lsn): void {
    this.last = { lsn: to, atMs: Date.now() };
    const isLogged = performance.now() - this.loggedMs >= LOG_MS;
    if (isLogged) {
      this.loggedMs = performance.now();
      this.logger.warn({ before: formatLsn(to) }, 'the disk is nearly full: trimming the oldest history');
    }
    try {
      this.memory?.save(this.last);
    } catch (err) {
      // The record only explains a short history, and must not keep a full disk from being freed.
      if (isLogged) this.logger.warn({ err }, `the shorter history is not recorded: ${errorMessage(err)}`);
    }
  }
}
