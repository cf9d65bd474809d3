/** Writes the state of logical following into the volume, and keeps the history of the last moment at which it was consistent. */
import { lastMoment, LOGICAL_STATE_FILE, type LogicalState } from '../../engine/copies/logical-state.js';
import type { TablePosition, Trouble } from '../../engine/copies/table-positions.js';
import { errorMessage } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { encodeFileMessage, FILE_MESSAGE_PREFIX } from '../../engine/pages/effects/files.js';
import { LeaseKeeper } from '../nodes/lease.js';
import { VolumeSessions } from '../postgres/sessions.js';
import type { RunContext } from '../run/context.js';

export class StateKeeper {
  /** The time of the source's state that main has, or last had in full. It is stored with each change. */
  consistentAtMs: number | null;
  private readonly sessions: VolumeSessions;
  private lease: LeaseKeeper | null = null;
  private isClosed = false;
  private writing: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly context: RunContext,
    public state: LogicalState,
  ) {
    this.sessions = new VolumeSessions({ ...context.config, log: context.log });
    this.consistentAtMs = state.consistentAtMs;
  }

  get tables(): readonly TablePosition[] {
    return this.state.tables ?? [];
  }

  get troubles(): readonly Trouble[] {
    return this.state.troubles ?? [];
  }

  /** These tables lose their positions, and are copied again. */
  async forget(oids: Iterable<number>): Promise<void> {
    const lost = new Set(oids);
    await this.beginChange({ tables: this.tables.filter(({ oid }) => !lost.has(oid)) });
  }

  /** Returns the end of its record. That is durable then, and so is all that main has committed before. */
  store(changes: Partial<LogicalState>): Promise<Lsn> {
    // A copy that was interrupted may still be storing its table's position.
    const stored = this.writing.then(() => this.write(changes));
    this.writing = Promise.allSettled([stored]);
    return stored;
  }

  /** With `isAligned`, branches may begin here. That version is replaced at once, before the stream continues. */
  async storeRefreshed(changes: Partial<LogicalState>): Promise<void> {
    const lsn = await this.store(changes);
    const { isAligned, changing, refreshedAtMs } = this.state;
    if (isAligned) await this.store(changing ? {} : { aligned: { lsn, atMs: refreshedAtMs! } });
  }

  private async write(changes: Partial<LogicalState>): Promise<Lsn> {
    const next = { ...this.state, consistentAtMs: this.consistentAtMs, isAligned: false, ...changes };
    const content = encodeFileMessage(
      this.context.secret,
      LOGICAL_STATE_FILE,
      Buffer.from(JSON.stringify(next)),
      Date.now(),
    );
    const end = await this.sessions.logMessage(FILE_MESSAGE_PREFIX, content);
    this.state = next;
    this.consistentAtMs = next.consistentAtMs;
    await this.keepHistory();
    return end;
  }

  /** Must precede anything after which main is not a consistent copy. It always writes, since a store() that failed may have too. */
  async beginChange(changes: Partial<LogicalState> = {}): Promise<void> {
    await this.store({ ...changes, changing: this.state.changing ?? { lsn: await this.store({}) } });
  }

  async keepHistory(): Promise<void> {
    const { config, links, log } = this.context;
    const at = (this.state.changing && lastMoment(this.state)?.lsn) ?? null;
    if (at === null) {
      this.lease?.close();
      this.lease = null;
    } else if (this.lease === null && !this.isClosed) {
      this.lease = new LeaseKeeper(`last consistent copy, for ${config.name}`, links, () => at, log);
      await this.lease
        .take()
        .catch((err: unknown) =>
          log.warn({ err: errorMessage(err) }, 'no branch can be made until main is a consistent copy again'),
        );
    }
  }

  /** The lease lasts for a while, so that the next run finds the history. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.lease?.leave();
    await this.sessions.close();
  }
}
