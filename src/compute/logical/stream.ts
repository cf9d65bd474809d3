/** The slot, the subscription, and the relay between them. It makes sure that the stream continues main's tables. */
import { nextRange } from '../../engine/copies/table-positions.js';
import { DbError } from '../../base/errors.js';
import { guard } from '../../base/guards.js';
import { formatLsn, INVALID_LSN, lsn, parseLsn, type Lsn } from '../../engine/lsn.js';
import type { Relation } from './source/catalog.js';
import type { LinkParts } from './parts.js';
import * as publication from './source/publication.js';
import { Relay, type Limit } from './relay.js';
import { isRefusal, type Session } from './sessions/session.js';
import { giveToSuperuser, type Settings } from './sessions/settings.js';
import * as subscription from './subscription.js';

export class Stream {
  relay: Relay | null = null;
  /** The source's settings that main cannot have. See LogicalState. */
  leftOut: readonly string[] = [];
  private isChecked = false;

  constructor(
    private readonly parts: LinkParts,
    private readonly source: Session,
    private readonly main: Session,
  ) {}

  /** Creates the slot and the subscription, unless they continue main's tables. Then all tables lose their positions. */
  async ensure(settings: Settings): Promise<void> {
    const { connections, context, from, keeper, workers } = this.parts;
    const { source, main } = this;
    const [systemId, timeline] = await connections.during(
      async (inner) => (await (await inner.source(true)).query('IDENTIFY_SYSTEM'))[0]!,
    );
    if (guard('source is another system', systemId !== from.systemId))
      throw new DbError('FOLLOW_DIVERGED', 'another database system answers at the address of the source', {
        hint: 'If it has replaced the source, have it copied: aurora follow start --logical URL',
      });
    if (!this.isChecked) await publication.createGuard(source, from.slot, 'commit');
    const origin = async (): Promise<string> =>
      [systemId, timeline, from.slot, await publication.readPublication(source, from.slot)].join(' ');
    if (keeper.state.origin !== (await origin()) || !(await subscription.hasSubscription(main))) {
      if (guard('stream cannot be continued', keeper.state.origin !== null))
        context.log.warn('the stream cannot be continued, so all tables are copied again');
      await this.create();
      await keeper.store({ origin: await origin() });
    }
    const given = await giveToSuperuser(main, settings);
    this.leftOut = given.leftOut;
    if (given.isChanged) this.close(true);
    await subscription.enableSubscription(main);
    if (this.relay) return;
    const worker = await workers.worker(connections.signal);
    const confirmed = await this.checkHistory(worker.startLsn);
    if (confirmed === null) {
      context.log.warn('the source has gone back to an earlier state, so all tables are copied again');
      await keeper.beginChange({ origin: null });
      return this.ensure(settings);
    }
    const flush = (): Promise<unknown> =>
      main.query(
        "set local synchronous_commit = on; select pg_logical_emit_message(true, 'aurora_follower', '')",
      );
    this.relay = new Relay(connections, worker, confirmed, flush);
    this.isChecked = true;
  }

  /** Brings all tables that have a position to the limit. `timeMs`: when the source was there. */
  async pass(relations: readonly Relation[], limit: Limit, timeMs: number): Promise<void> {
    const { keeper, onActivity, onProgress } = this.parts;
    const relay = this.relay!;
    const byOid = new Map(relations.map((table) => [table.oid, table]));
    do {
      const { tables, until, endsAtCopy } = nextRange(keeper.tables, relay.position, limit.lsn);
      if (tables.length === 0 && endsAtCopy) {
        relay.pause(until);
        continue;
      }
      onActivity("applying the source's changes", true);
      const streamed = new Map(tables.map((oid) => [oid, byOid.get(oid)!]));
      const isOver = await relay.pass(streamed, { ...limit, lsn: until }).catch((err: unknown) => {
        this.parts.connections.close(err); // the worker may be within a transaction, so this link must end
        throw err;
      });
      onProgress();
      if (!keeper.state.changing)
        keeper.consistentAtMs = Math.max(keeper.consistentAtMs ?? 0, Math.min(relay.committedAtMs, timeMs));
      if (isOver && relay.position < until) return; // the limit does not admit the next transaction
    } while (relay.position < limit.lsn);
  }

  /** A worker that has got any of the stream is replaced, so that the next relay learns how far it has come. */
  close(replacesWorker = Boolean(this.relay?.first)): void {
    const { relay, parts } = this;
    if (relay) {
      relay.pause();
      parts.history.position = lsn(Math.max(parts.history.position ?? 0, relay.position));
      parts.history.lastCommit = relay.lastCommit ?? parts.history.lastCommit;
    }
    if (replacesWorker) parts.workers.dismiss();
    this.relay = null;
  }

  private async create(): Promise<void> {
    const { from, history, keeper, workers, onActivity } = this.parts;
    await keeper.beginChange({ origin: null, since: INVALID_LSN, objects: [], tables: [] });
    this.close();
    history.position = history.lastCommit = null;
    await subscription.dropSubscription(this.main);
    workers.dismiss();
    onActivity('creating the slot', true);
    await publication.createPublication(this.source, from.slot);
    await subscription.createSubscription(this.main);
  }

  /**
   * Returns the slot's position; null if the source's WAL ends before what main has. A source that is started from a
   * snapshot of its disk keeps its slot and timeline, and may have written past that point by now. Its slot is then behind
   * main, as it may also be after an ordinary restart. Unless main's last commit is found there, all tables are compared.
   */
  private async checkHistory(applied: Lsn): Promise<Lsn | null> {
    const { context, from, history, keeper } = this.parts;
    const [row] = await this.source.query(`select confirmed_flush_lsn, pg_current_wal_insert_lsn(),
      pg_postmaster_start_time() from pg_replication_slots where slot_name = '${from.slot}'`);
    if (!row) throw new DbError('FOLLOW_STALLED', 'the slot at the source has been dropped');
    const [confirmed, end, sourceStartedAt] = [parseLsn(row[0]!), parseLsn(row[1]!), row[2]!];
    const needed = keeper.tables.reduce((most, { since }) => lsn(Math.max(most, since ?? 0)), applied);
    if (guard('source has gone back', end < needed)) return null;
    const isRestarted = sourceStartedAt !== keeper.state.sourceStartedAt;
    const doubt =
      confirmed > (history.position ?? Infinity)
        ? 'somebody else has advanced the slot'
        : isRestarted && confirmed < needed && !(await this.hasLastCommit(needed))
          ? 'the source has been restarted, possibly from an earlier state'
          : null;
    if (guard('source may have gone back', doubt !== null && keeper.tables.length > 0)) {
      context.log.warn(`${doubt}, so all tables are compared`);
      await keeper.beginChange({ tables: keeper.tables.map((table) => ({ ...table, rows: 'doubtful' })) });
    }
    if (isRestarted) await keeper.store({ sourceStartedAt });
    return confirmed;
  }

  /** A Commit message has the position and the microsecond of its transaction. */
  private async hasLastCommit(needed: Lsn): Promise<boolean> {
    const { slot } = this.parts.from;
    const last = this.parts.history.lastCommit;
    if (last === null || last.end < needed) return false;
    const options = `'proto_version', '1', 'publication_names', '${publication.publicationOf(slot, last.table)}'`;
    try {
      const found = await this.source.query(`select from
        pg_logical_slot_peek_binary_changes('${slot}', '${formatLsn(last.end)}', null, ${options})
        where data = '\\x${last.message.toString('hex')}'`);
      return found.length > 0;
    } catch (err) {
      if (!isRefusal(err)) throw err;
      return false; // the publication is younger than the slot's position
    }
  }
}
