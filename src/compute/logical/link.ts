/**
 * Follows the source for as long as nothing fails. step() passes on the transactions that precede any change of the
 * schema, and synchronize() brings main to one moment of the source, whatever has changed.
 */
import { DbError, errorMessage } from '../../engine/errors.js';
import { INVALID_LSN, parseLsn, type Lsn } from '../../engine/lsn.js';
import type { LogicalSource } from '../replication/logical-source.js';
import { mayWaitForFollower } from '../replication/source.js';
import type { RunContext } from '../run/context.js';
import { readFingerprint, scopeOf, type Relation, type Scope } from './catalog.js';
import { MAIN_SESSIONS, type Connections } from './connections.js';
import { dumpMain } from './dump.js';
import { readSchema, takeMoment, type Moment, type Schema, type Snapshot } from './moment.js';
import * as publication from './publication.js';
import { computeViews, copyRows, existing, VIEW_FAILURE, type Copied } from './refresh.js';
import { Relay, visibleIn, type Limit } from './relay.js';
import { applyRoles, dropRoles } from './roles.js';
import { SchemaChange } from './schema.js';
import { Sequences } from './sequences.js';
import { isFrom, isRefusal, type Session } from './session.js';
import type { StateKeeper } from './state-keeper.js';
import * as subscription from './subscription.js';

const GIVE_WAY_MS = 100;
const ALIVE_MS = 1000;
const BLOCKERS_MS = 5000;
const RETRY_MS_MIN = 200;
const RETRY_MS_MAX = 10_000;
/** A table that could not be published is tried again after this time. */
const POSTPONED_MS = 60_000;
/** Refreshing takes at most one part in so many of the time. */
const REFRESH_SHARE = 10;

/** Ends the sessions on main whose locks have kept ours waiting for 30 s, as a standby does with queries. */
const END_BLOCKERS = `with ours as (select pid from pg_stat_activity
      where application_name = '${MAIN_SESSIONS}' or backend_type = 'logical replication apply worker'),
    blocking as materialized (select unnest(pg_blocking_pids(pid)) as pid from pg_locks
      where pid in (table ours) and waitstart < now() - interval '30 s' except table ours)
  select pid from blocking where pg_terminate_backend(pid)`;

export interface LinkParts {
  readonly context: RunContext;
  readonly from: LogicalSource;
  readonly connections: Connections;
  readonly keeper: StateKeeper;
  readonly workers: subscription.WorkerSocket;
  /** Says what it is doing. `isWaiting`: that should take only a moment. */
  readonly onActivity: (text: string, isWaiting?: boolean) => void;
  /** The stream has advanced, or has nothing to bring. */
  readonly onProgress: () => void;
}

/** Runs while main equals the source at this moment. */
export type Inspection<T> = (connections: Connections, moment: Moment, schema: Schema) => Promise<T>;

export class Link {
  relay: Relay | null = null;
  sourceLsn: Lsn | null = null;
  isGuarded = true;
  /** How long the last look at the catalogs took. */
  pollMs = 0;
  private schema: Schema | null = null;
  private sequences = new Sequences([]);
  private copies = 0;
  /** The value of `changes` when the materialized views were computed. */
  private computedAt = -1;
  /** The source's snapshot at the last look at its catalogs. */
  private seen = '';
  private refreshDueMs = 0;
  private synchronizeDueMs = Infinity;

  private constructor(
    private readonly parts: LinkParts,
    readonly source: Session,
    readonly main: Session,
    private readonly scope: Scope,
  ) {}

  static async open(parts: LinkParts): Promise<Link> {
    const { connections, from, context } = parts;
    const source = await connections.source();
    await publication.endSessions(source, from.slot);
    const main = await connections.main();
    await publication.endSessions(main, MAIN_SESSIONS);
    connections.repeat(await connections.main(), BLOCKERS_MS, END_BLOCKERS, (pid) =>
      context.log.warn({ pid }, 'a session on main was ended, because its locks held up following'),
    );
    // The source's shutdown waits for its WAL senders, and ends other sessions first. So it need not wait for main.
    connections.repeat(await connections.source(), ALIVE_MS, 'select where false', () => undefined);
    return new Link(parts, source, main, await scopeOf(source, from.slot, from.exclusions));
  }

  /** Grows with everything that the source is found to have written. */
  get changes(): number {
    return this.copies + (this.relay?.transactions ?? 0);
  }

  /** Looks at the source once, and catches up with what it has seen. */
  async step(): Promise<void> {
    const now = performance.now();
    const done = now >= this.refreshDueMs ? await this.refresh() : await this.catchUp(this.source);
    if (done === 'changed' || now >= this.synchronizeDueMs) await this.synchronize();
  }

  /** Tries until the source's schema has held still for long enough. `inspect` returns null to be called again. */
  async synchronize<T = true>(inspect?: Inspection<T | null>): Promise<T> {
    for (let pauseMs = RETRY_MS_MIN; ; pauseMs = Math.min(2 * pauseMs, RETRY_MS_MAX)) {
      const result = await this.givingWay(async (connections) => {
        const reached = await this.reachMoment(connections);
        return reached && (inspect ? inspect(connections, reached, this.schema!) : (true as T));
      });
      if (result !== null) return result;
      await this.parts.connections.pause(pauseMs);
    }
  }

  /** Catches up, unless the schema has changed or is being changed. */
  async isCurrent(): Promise<boolean> {
    return (await this.catchUp(this.source)) === 'reached';
  }

  /** For a promotion: sequences that the source has set back go back here too. */
  async setSequences(): Promise<void> {
    await this.sequences.advance(this.source, this.main, true);
  }

  say(activity: string): void {
    this.parts.onActivity(activity);
  }

  schemaChange(connections: Connections, { wanted }: Schema): SchemaChange {
    const { install, log } = this.parts.context;
    return new SchemaChange(wanted, this.main, () => dumpMain(install.bindir, connections), log);
  }

  /**
   * A transaction passes only if a snapshot saw it before the catalogs were found unchanged. So none reaches main that
   * follows a change of the schema, or has taken a value that main's sequences lack.
   */
  private async catchUp(reader: Session): Promise<'reached' | 'changed' | 'locked'> {
    const { keeper, onActivity } = this.parts;
    onActivity("reading the source's catalogs", true);
    const [timeMs, begun] = [Date.now(), performance.now()];
    const { snapshot, lsn } = await this.look(reader);
    if (snapshot !== this.seen && (await readFingerprint(reader, this.scope)) !== this.schema!.fingerprint)
      return 'changed';
    this.seen = snapshot;
    this.pollMs = performance.now() - begun;
    if (!(await this.advanceSequences())) return 'locked';
    await this.pass(this.schema!.streamed, { lsn, admits: visibleIn(snapshot) }, timeMs);
    keeper.consistentAtMs = timeMs;
    return 'reached';
  }

  /** Throws FOLLOW_OBSTACLE. */
  private async look(reader: Session): Promise<{ snapshot: string; lsn: Lsn }> {
    const [row] = await reader.query(
      "select pg_current_snapshot(), pg_current_wal_lsn(), current_setting('synchronous_standby_names')",
    );
    if (mayWaitForFollower(row![2]!))
      throw new DbError('FOLLOW_OBSTACLE', "the source's commits could wait for this cluster", {
        hint: 'Name its standbys in synchronous_standby_names, instead of "*".',
      });
    this.sourceLsn = parseLsn(row![1]!);
    return { snapshot: row![0]!, lsn: this.sourceLsn };
  }

  /** False if a migration has locked or dropped one. */
  private async advanceSequences(): Promise<boolean> {
    try {
      this.copies += await this.sequences.advance(this.source, this.main);
      return true;
    } catch (err) {
      if (!isFrom('the source', err) || !(publication.isLockTimeout(err) || isRefusal(err))) throw err;
      this.parts.onActivity(`waiting to read the sequences of ${errorMessage(err)}`, true);
      return false;
    }
  }

  private async pass(tables: ReadonlyMap<number, Relation>, limit: Limit, timeMs: number): Promise<void> {
    const { keeper, onActivity } = this.parts;
    const relay = this.relay!;
    for (let isReached = false; !isReached;) {
      onActivity("applying the source's changes", true);
      isReached = await relay.pass(tables, limit);
      this.parts.onProgress();
      if (!keeper.state.changing)
        keeper.consistentAtMs = Math.max(keeper.consistentAtMs ?? 0, Math.min(relay.committedAtMs, timeMs));
    }
  }

  /** Main stays consistent apart from what it names as older, so any snapshot will do, and none must be waited for. */
  private refresh(): Promise<'reached' | 'changed' | 'locked'> {
    return this.givingWay(async (connections) => {
      const [reader, timeMs] = [await connections.source(), Date.now()];
      const name = await reader.value('begin isolation level repeatable read; select pg_export_snapshot()');
      const done = await this.catchUp(reader);
      if (done !== 'reached') return done;
      const snapshot = { name: name!, timeMs, reader };
      await this.finish(snapshot, await this.copy(connections, snapshot, () => false));
      return done;
    });
  }

  /** Runs work that locks tables of the source. A session of ours is ended as soon as another waits for it. */
  private givingWay<T>(work: (connections: Connections) => Promise<T>): Promise<T> {
    const { connections: all, context, from } = this.parts;
    return all.during(async (connections) => {
      connections.repeat(await connections.source(), GIVE_WAY_MS, publication.givingWay(from.slot), (pid) =>
        context.log.info(
          { pid },
          'a session of ours at the source was ended, because another waited for its lock',
        ),
      );
      return work(connections);
    });
  }

  /** Null: it must be tried again. */
  private async reachMoment(connections: Connections): Promise<Moment | null> {
    const { context, keeper, onActivity } = this.parts;
    const { source, scope } = this;
    this.relay?.pause();
    await this.look(source);
    await this.ensureStream(connections);
    onActivity('publishing tables', true);
    const postponed = await publication.updatePublication(source, scope);
    this.isGuarded = await publication.isGuarded(source, scope.name);
    onActivity('waiting for transactions that are running at the source', true);
    const moment = await takeMoment(connections);
    if (moment.lsn < this.relay!.position) {
      context.log.warn('the source has gone back to an earlier state');
      await keeper.beginChange({ origin: null });
      return null;
    }
    onActivity("reading the source's schema", true);
    const schema = await readSchema(connections, moment, {
      scope,
      bindir: context.install.bindir,
      known: this.schema,
    });
    const waiting = schema?.relations.filter(publication.isMisplaced) ?? [];
    if (schema === null || waiting.some(({ oid }) => !postponed.has(oid))) return null;
    this.synchronizeDueMs = waiting.length > 0 ? performance.now() + POSTPONED_MS : Infinity;
    this.schema = schema;
    this.seen = '';
    const isChanged = keeper.state.changing !== null || keeper.state.schema !== schema.digest;
    const isReached = await (isChanged
      ? this.change(connections, moment, schema)
      : this.continueTo(connections, moment, schema));
    this.relay!.pause();
    return isReached ? moment : null;
  }

  /** Creates the slot and the subscription, unless they continue main's tables. Then all tables will be copied. */
  private async ensureStream(connections: Connections): Promise<void> {
    const { context, from, keeper, workers, onActivity } = this.parts;
    const { source, main } = this;
    const [systemId, timeline] = await connections.during(async (inner) => {
      return (await (await inner.source(true)).query('IDENTIFY_SYSTEM'))[0]!;
    });
    if (systemId !== from.systemId)
      throw new DbError('FOLLOW_DIVERGED', 'another database system answers at the address of the source', {
        hint: 'If it has replaced the source, have it copied: aurora follow start --logical URL',
      });
    if (this.relay === null) await publication.createGuard(source, from.slot, 'commit');
    const origin = async (): Promise<string> =>
      [systemId, timeline, from.slot, await publication.readPublication(source, from.slot)].join(' ');
    if (keeper.state.origin !== (await origin()) || !(await subscription.hasSubscription(main))) {
      if (keeper.state.origin !== null)
        context.log.warn('the stream cannot be continued, so all tables are copied again');
      await keeper.beginChange({ origin: null, since: INVALID_LSN, objects: [] });
      this.close();
      await subscription.dropSubscription(main);
      workers.dismiss();
      onActivity('creating the slot, which waits for transactions that are running at the source', true);
      await publication.createPublication(source, from.slot);
      await subscription.createSubscription(main);
      await keeper.store({ origin: await origin() });
    }
    await subscription.enableSubscription(main);
    const flush = (): Promise<unknown> =>
      main.query(
        "set local synchronous_commit = on; select pg_logical_emit_message(true, 'aurora_follower', '')",
      );
    this.relay ??= new Relay(
      this.parts.connections,
      await workers.worker(connections.signal),
      keeper.state.since,
      flush,
    );
  }

  /** The schema is as main has it, so main is consistent throughout. */
  private async continueTo(connections: Connections, moment: Moment, schema: Schema): Promise<boolean> {
    await this.findSequences(schema);
    if (!(await this.advanceSequences())) return false;
    await this.pass(schema.streamed, moment, moment.timeMs);
    this.parts.keeper.consistentAtMs = moment.timeMs;
    return this.finish(moment, await this.copy(connections, moment, () => false));
  }

  /** Constraints that have changed are dropped before the stream continues, and created after it has reached the moment. */
  private async change(connections: Connections, moment: Moment, schema: Schema): Promise<boolean> {
    const { context, from, keeper, onActivity } = this.parts;
    const { main } = this;
    const { roles, streamed, atRelease } = schema;
    onActivity('changing the schema');
    const former = keeper.state.roles;
    await keeper.beginChange({
      exclusions: from.exclusions,
      roles: [...new Set([...former, ...roles.names])],
    });
    this.copies++;
    await applyRoles(main, roles, former);
    const change = this.schemaChange(connections, schema);
    await change.dropStale(keeper.state.objects, keeper.state.suspects);
    const kept = change.keptTables;
    await change.createTables();
    const isNew = ({ kind, oid }: Relation): boolean => kind === 'r' && !kept.has(oid);
    context.log.info(
      { tables: schema.relations.filter(isNew).length },
      'the schema has changed; copying tables',
    );
    const copied = await this.copy(connections, moment, isNew);
    const continued = new Map([...streamed].filter(([oid]) => kept.has(oid)));
    if (continued.size > 0) await this.pass(continued, moment, moment.timeMs);
    this.relay!.pause(moment.lsn);
    onActivity('creating indexes and constraints');
    await change.createIndexes(connections);
    const isComplete = copied.failures.size === 0;
    if (isComplete) await change.createRest();
    await subscription.subscribeTo(
      main,
      [...streamed.values()].map(({ name }) => name),
    );
    const objects = await change.records(new Set(copied.failures.keys()));
    await keeper.store({ objects, suspects: [], since: moment.lsn, atRelease });
    await this.findSequences(schema);
    if (!isComplete) onActivity(`trying again: ${[...copied.failures.values()][0]}`);
    if (!isComplete || !(await this.advanceSequences())) return false;
    const staying = await dropRoles(
      main,
      former.filter((name) => !roles.names.includes(name)),
    );
    return this.finish(moment, copied, {
      changing: null,
      consistentAtMs: moment.timeMs,
      schema: schema.digest,
      roles: [...roles.names, ...staying],
      leftOut: [...schema.leftOut, ...change.leftOut],
    });
  }

  private async findSequences({ relations }: Schema): Promise<void> {
    this.sequences = new Sequences(
      await existing(
        this.main,
        relations.filter(({ kind }) => kind === 'S'),
      ),
    );
  }

  private async copy(
    connections: Connections,
    snapshot: Snapshot,
    isNew: (table: Relation) => boolean,
  ): Promise<Copied> {
    const { scope, main } = this;
    const onProgress = this.parts.onActivity;
    const copied = await copyRows(connections, snapshot, {
      scope,
      main,
      schema: this.schema!,
      isNew,
      onProgress,
    });
    this.copies += copied.changes;
    return copied;
  }

  /** Computes the materialized views, and records the age of what was refreshed. False if not all of it could be. */
  private async finish(
    { timeMs }: Snapshot,
    { failures, refreshed }: Copied,
    changes: Partial<StateKeeper['state']> = {},
  ): Promise<boolean> {
    const { context, from, keeper, onActivity } = this.parts;
    let { leftOut } = { ...keeper.state, ...changes };
    if (this.computedAt !== this.changes) {
      onActivity('computing materialized views');
      const others = leftOut.filter((line) => !line.startsWith(VIEW_FAILURE));
      leftOut = [...others, ...(await computeViews(this.main, this.schema!))];
      this.computedAt = this.changes;
    }
    for (const why of failures.values()) context.log.warn({ why }, 'a table keeps its older rows for now');
    const isComplete = failures.size === 0;
    await keeper.store({ ...changes, leftOut, ...(isComplete && { refreshed, refreshedAtMs: timeMs }) });
    // A change of the schema says nothing about the cost of a refresh.
    const tookMs = changes.schema === undefined ? Date.now() - timeMs : 0;
    this.refreshDueMs = performance.now() + Math.max(from.refreshMs, (REFRESH_SHARE - 1) * tookMs);
    return isComplete;
  }

  /** Ends the stream. A worker that has got any of it is replaced, so that the next link learns how far it has come. */
  close(): void {
    this.relay?.pause();
    if (this.relay?.first) this.parts.workers.dismiss();
    this.relay = null;
  }
}
