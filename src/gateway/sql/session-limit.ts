/**
 * Limits the sessions that HTTP requests have on each branch. No session is reused, because nothing but a login
 * shows what a login would give: a login trigger may run any code, and DISCARD ALL leaves libraries as they are.
 */
import { within } from '../../base/time/waiting.js';
import { refused } from './errors.js';
import type { Caller } from './logins.js';

interface BranchSessions {
  count: number;
  /** Each gives a waiting request its turn; the earliest first. */
  readonly waiting: Set<() => void>;
}

export class SessionLimit {
  private readonly branches = new Map<string, BranchSessions>();

  /** `size`: the most sessions on one branch. `waitMs`: how long a request waits for its turn. */
  constructor(
    private readonly size: number,
    private readonly waitMs: number,
  ) {}

  /** Waits until the caller may open a session. Returns the function that ends its turn, the first time it is called. */
  async takeTurn({ branch: { label, name }, left }: Caller): Promise<() => void> {
    const sessions = this.branches.get(label) ?? { count: 0, waiting: new Set() };
    this.branches.set(label, sessions);
    if (sessions.count < this.size) sessions.count++;
    else if (!(await this.wait(sessions, left)))
      throw refused({
        sqlstate: '53300',
        message: `all ${this.size} sessions of branch "${name}" stayed in use for ${this.waitMs / 1000} s`,
        hint: "Send fewer queries at once, or raise the gateway's --sql-pool-size.",
      });
    let isOver = false;
    return () => {
      if (isOver) return;
      isOver = true;
      const [give] = sessions.waiting;
      if (give) {
        sessions.waiting.delete(give);
        give();
      } else if (--sessions.count === 0) this.branches.delete(label);
    };
  }

  private wait({ waiting }: BranchSessions, left: AbortSignal): Promise<boolean> {
    return within(this.waitMs, [left], async (over) => {
      if (over.aborted) return false;
      return new Promise<boolean>((resolve) => {
        const give = (): void => resolve(true);
        waiting.add(give);
        over.addEventListener('abort', () => waiting.delete(give) && resolve(false));
      });
    });
  }
}
