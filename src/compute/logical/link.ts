/**
 * Follows the source for as long as no connection fails. step() passes on the transactions that precede any change of the
 * schema, and synchronize() brings main to one moment of the source, whatever has changed.
 */
import { isDeepStrictEqual } from 'node:util';
import { backoffMs } from '../../base/backoff.js';
import { continuing, mayCopyAt, type Trouble } from '../../engine/copies/table-positions.js';
import { DbError, isDbError } from '../../base/errors.js';
import { lsn, parseLsn, type Lsn } from '../../engine/lsn.js';
import { mayWaitForFollower } from '../replication/source.js';
import { Attempt } from './attempt.js';
import { existing, readRelations, scopeOf, type Scope } from './source/catalog.js';
import { RESUME_CHECKS, suspendChecks } from './checks.js';
import { readAllowance, shortageOf } from './source/connection-limits.js';
import { LANES, MAIN_SESSIONS, type Connections } from './sessions/connections.js';
import { readFingerprint } from './source/fingerprint.js';
import { ObjectRights, stateOfLargeObjects } from './large-objects.js';
import { LockWatch } from './sessions/lock-watch.js';
import { readSchema, takeMoment, type Moment, type Schema } from './moment.js';
import type { LinkParts } from './parts.js';
import { readRights } from './source/rights.js';
import * as publication from './source/publication.js';
import { Refresher } from './refresh.js';
import { visibleIn, type Limit } from './relay.js';
import { isOfUnreadSequence, Sequences } from './sequences.js';
import { isFrom, type Session } from './sessions/session.js';
import { readSettings } from './sessions/settings.js';
import { Stream } from './stream.js';
import { Withholding } from './withholding.js';

const RETRY_MS_MIN = 200;
const RETRY_MS_MAX = 3000;
/** A table that could not be published is tried again after this time. */
const POSTPONED_MS = 60_000;
/** New files of tables are recorded at most this often. */
const FILES_MS = 60_000;
/** The stream waits this long for a sequence that is locked. */
const SEQUENCES_MS = 5000;

/** Runs while main equals the source at this moment. */
export type Inspection<T> = (connections: Connections, moment: Moment, schema: Schema) => Promise<T>;
interface RefreshOptions {
  readonly locksTables?: boolean;
  /** Returns whether to continue. */
  readonly onceLoggedIn?: () => Promise<boolean>;
}
type Outcome = 'reached' | 'changed' | 'locked';

export class Link {
  readonly stream: Stream;
  readonly refresher: Refresher;
  sourceLsn: Lsn | null = null;
  isGuarded = true;
  /** How long the last look at the catalogs took. */
  pollMs = 0;
  /** While a command is waiting: how long the source's transactions may hold up a snapshot. */
  patienceMs = Infinity;
  /** The source's, as last read. Main has it while `isSynchronized`. */
  private schema: Schema | null = null;
  private isSynchronized = false;
  private sequences = new Sequences([]);
  private sequencesLockedMs: number | null = null;
  private copies = 0;
  private readonly objectRights: ObjectRights;
  /** The source's snapshot at the last look at its catalogs. */
  private seen = '';
  private files = { fingerprint: '', dueMs: 0 };
  private publishDueMs = Infinity;
  /** When synchronize() was last called, or has last got the schema. */
  private tryingSinceMs = 0;

  private constructor(
    readonly parts: LinkParts,
    readonly source: Session,
    readonly main: Session,
    readonly locks: LockWatch,
    private scope: Scope,
  ) {
    this.objectRights = new ObjectRights(main);
    this.stream = new Stream(parts, source, main);
    this.refresher = new Refresher(parts, main, () => this.changes);
  }

  static async open(parts: LinkParts): Promise<Link> {
    const { connections, from, context, keeper } = parts;
    const source = await connections.source();
    await publication.endSessions(source, from.slot);
    const main = await connections.main();
    await publication.endSessions(main, MAIN_SESSIONS);
    // A crash or a failed write may have left a version with `isAligned`.
    await keeper.store({});
    const locks = await LockWatch.start(connections, context.log);
    if (keeper.state.atRelease.includes(RESUME_CHECKS)) await suspendChecks(main);
    return new Link(parts, source, main, locks, await scopeOf(source, from.slot, from.exclusions));
  }

  /** Grows with everything that the source is found to have written. */
  get changes(): number {
    return this.copies + this.refresher.changes + (this.stream.relay?.transactions ?? 0);
  }

  /** Looks at the source once, and catches up with what it has seen. */
  async step(): Promise<void> {
    const done = this.refresher.isDue ? await this.refresh() : await this.catchUp(this.source);
    const isRetryDue = performance.now() >= Math.min(this.publishDueMs, this.parts.retries.dueMs);
    if (done === 'changed' || isRetryDue) await this.synchronize();
  }

  /** Tries until main is consistent. With `inspect`, everything is refreshed first; it returns null to be called again. */
  async synchronize<T = true>(inspect?: Inspection<T | null>): Promise<T> {
    this.tryingSinceMs = performance.now();
    for (let failures = 0; ; failures++) {
      if (inspect) this.refresher.hurry();
      const result = await this.givingWay(async (connections, shortage) => {
        const reached = await this.reachMoment(connections, shortage);
        return reached && (inspect ? inspect(connections, reached, this.schema!) : (true as T));
      });
      if (result !== null) return result;
      await this.parts.connections.pause(backoffMs(failures, RETRY_MS_MIN, RETRY_MS_MAX));
    }
  }

  /** Catches up, unless the schema has changed or is being changed. */
  async isCurrent(): Promise<boolean> {
    return (await this.catchUp(this.source)) === 'reached';
  }

  /** For a promotion: sequences that the source has set back go back here too. False if one could not be read. */
  async setSequences(): Promise<boolean> {
    await this.sequences.advance(this.source, this.main, true);
    return this.sequences.troubles.length === 0;
  }

  /**
   * Main stays consistent apart from what it names as older, so any snapshot will do, and none must be waited for. With
   * `locksTables`, a statement that writes one of the tables meanwhile makes it give way, and the outcome is "locked".
   * With `onceLoggedIn`, all sessions with the source are opened before that is called, and none after it.
   */
  refresh({ locksTables = false, onceLoggedIn }: RefreshOptions = {}): Promise<Outcome> {
    const { refresher } = this;
    return this.givingWay(async (connections, shortage) => {
      if (shortage !== null) return locksTables ? 'locked' : this.catchUp(this.source);
      if (onceLoggedIn) {
        // One keeps the snapshot, and one reads large objects.
        await connections.openAhead(connections.lanes + 2);
        if (!(await onceLoggedIn())) return 'changed';
      }
      const [reader, timeMs] = [await connections.source(), Date.now()];
      const locked = locksTables
        ? refresher.tablesOf(this.schema!).filter(({ isLockable }) => isLockable)
        : [];
      const locks = locked.map(({ name }) => `lock table only ${name} in share mode;`).join('');
      const name = await unlessEnded(
        reader.value(`begin isolation level repeatable read; ${locks} select pg_export_snapshot()`),
      );
      if (name === null) return 'locked';
      const end = parseLsn((await reader.value('select pg_current_wal_insert_lsn()'))!);
      if ((await stateOfLargeObjects(reader)) !== this.schema!.largeObjects) return 'changed';
      const done = await this.catchUp(reader);
      if (done !== 'reached') return done;
      if (connections.lanes < LANES) this.stream.relay!.pause();
      refresher.hurry();
      // The stream stops at the first transaction that the snapshot does not see, and it may see later ones.
      const isExact = this.stream.relay!.position >= end;
      const refreshed = await refresher.run(connections, { name, timeMs, reader }, this.schema!);
      await this.parts.keeper.storeRefreshed({ ...refreshed, ...(!isExact && { isAligned: false }) });
      const waiters = `select count(*) from pg_locks where not granted and pg_backend_pid() = any (pg_blocking_pids(pid))`;
      return locksTables && (await unlessEnded(reader.value(waiters))) !== '0' ? 'locked' : done;
    });
  }

  /**
   * A transaction passes only if a snapshot saw it before the catalogs were found unchanged. So none reaches main that
   * follows a change of the schema, or has taken a value that main's sequences lack.
   */
  private async catchUp(reader: Session, most?: Lsn): Promise<Outcome> {
    const { keeper, onActivity } = this.parts;
    onActivity("reading the source's catalogs", true);
    const [timeMs, begun] = [Date.now(), performance.now()];
    const { snapshot, limit } = await this.look(reader, most);
    if (snapshot !== this.seen) {
      const { definitions, files } = await readFingerprint(reader, this.scope);
      if (definitions !== this.schema!.fingerprint) return 'changed';
      await this.objectRights.follow(reader, this.schema!);
      this.pollMs = performance.now() - begun;
      await this.recordFiles(files);
    } else this.pollMs = performance.now() - begun;
    this.seen = snapshot;
    if (!(await this.followSequences())) return 'locked';
    await this.stream.pass(this.schema!.tables, limit, timeMs);
    keeper.consistentAtMs = timeMs;
    return 'reached';
  }

  /** While main cannot get the source's schema, the tables whose rows that leaves as they are need not wait. */
  private async streamMeanwhile(most?: Lsn): Promise<void> {
    const { keeper } = this.parts;
    const { source } = this;
    // During the first copy the tables have no keys yet.
    if (!keeper.state.tables || keeper.state.changing?.lsn === null) return;
    if (this.isSynchronized && !keeper.state.changing && (await this.catchUp(source, most)) !== 'changed')
      return;
    const { limit } = await this.look(source, most);
    const relations = await readRelations(source, this.scope);
    const tables = continuing(keeper.tables, relations);
    if (!keeper.state.changing || tables.length < keeper.tables.length) await keeper.beginChange({ tables });
    await new Withholding(this.main, keeper, await readRights(source, this.scope), tables).begin();
    await this.stream.pass(relations, limit, Date.now());
  }

  /** Throws FOLLOW_OBSTACLE. */
  private async look(reader: Session, most = Infinity): Promise<{ snapshot: string; limit: Limit }> {
    const [row] = await reader.query(
      "select pg_current_snapshot(), pg_current_wal_lsn(), current_setting('synchronous_standby_names')",
    );
    const [snapshot, end, standbys] = row as [string, string, string];
    if (mayWaitForFollower(standbys))
      throw new DbError('FOLLOW_OBSTACLE', "the source's commits could wait for this cluster", {
        hint: 'Name its standbys in synchronous_standby_names, instead of "*".',
      });
    this.sourceLsn = parseLsn(end);
    return { snapshot, limit: { lsn: lsn(Math.min(this.sourceLsn, most)), admits: visibleIn(snapshot) } };
  }

  /** Otherwise a TRUNCATE and a column's GRANT, however far apart, would together look like a rewrite of the table. */
  private async recordFiles(fingerprint: string): Promise<void> {
    const { keeper } = this.parts;
    if (fingerprint === this.files.fingerprint || performance.now() < this.files.dueMs) return;
    const tables = continuing(keeper.tables, await readRelations(this.source, this.scope));
    const isNew = tables.length === keeper.tables.length && !isDeepStrictEqual(tables, keeper.tables);
    if (isNew) await keeper.store({ tables });
    this.files = { fingerprint, dueMs: isNew ? performance.now() + FILES_MS : 0 };
  }

  /** False if the stream is to wait for one that is locked. After a while that one is named instead. */
  private async followSequences(): Promise<boolean> {
    const { keeper, onActivity } = this.parts;
    this.copies += await this.sequences.advance(this.source, this.main);
    const unread = this.sequences.troubles;
    const fresh = unread.find(({ object }) => !keeper.troubles.some((one) => one.object === object));
    this.sequencesLockedMs = fresh ? (this.sequencesLockedMs ?? performance.now()) : null;
    if (fresh && performance.now() < this.sequencesLockedMs! + SEQUENCES_MS) {
      onActivity(`waiting to read ${fresh.object}`, true);
      return false;
    }
    const troubles = [...keeper.troubles.filter((one) => !isOfUnreadSequence(one)), ...unread];
    if (fresh || troubles.length !== keeper.troubles.length) await keeper.store({ troubles });
    return true;
  }

  private async findSequences(): Promise<void> {
    const wanted = this.schema!.relations.filter(({ kind }) => kind === 'S');
    this.sequences = new Sequences(await existing(this.main, wanted));
  }

  /**
   * Runs work that locks tables of the source. A session of ours is ended as soon as another waits for it. `shortage` says
   * why the work must not open connections.
   */
  private async givingWay<T>(
    work: (connections: Connections, shortage: string | null) => Promise<T>,
  ): Promise<T> {
    const allowance = await readAllowance(this.source, this.scope);
    this.locks.givesWay = true;
    return this.parts.connections
      .during((connections) => work(connections, shortageOf(allowance)), allowance.lanes)
      .finally(() => (this.locks.givesWay = false));
  }

  /** Null: it must be tried again. */
  private async reachMoment(connections: Connections, shortage: string | null): Promise<Moment | null> {
    const { context, from, onActivity } = this.parts;
    const { source, stream } = this;
    stream.relay?.pause();
    await this.look(source);
    const scope = (this.scope = await scopeOf(source, from.slot, from.exclusions));
    const settings = await readSettings(source);
    await stream.ensure(settings);
    if (shortage !== null) {
      await this.streamMeanwhile();
      onActivity(`waiting for the source: ${shortage}`, true);
      return null;
    }
    onActivity('publishing tables', true);
    const postponed = await publication.updatePublication(source, scope);
    this.isGuarded = await publication.isGuarded(source, scope.name);
    const moment = await this.awaitMoment(connections).catch((err: unknown) =>
      this.streamDespite(err, connections),
    );
    if (moment === null || !mayCopyAt(stream.relay!.position, moment.lsn)) return null;
    onActivity("reading the source's schema", true);
    const options = { scope, settings, bindir: context.install.bindir, known: this.schema };
    const schema = await readSchema(connections, moment, source, options).catch((err: unknown) =>
      this.streamDespite(err, connections),
    );
    if (schema === null) return null;
    // Until it is published, such a table is treated as one without a key.
    const pauses = schema.tables
      .filter(publication.isMisplaced)
      .map(({ oid }) => (postponed.has(oid) ? POSTPONED_MS : 0));
    this.publishDueMs = performance.now() + Math.min(...new Set(pauses));
    [this.schema, this.seen, this.isSynchronized] = [schema, '', false];
    this.isSynchronized = await (this.hasSchema(schema)
      ? this.continueTo(connections, moment, schema)
      : this.change(connections, moment, schema));
    this.tryingSinceMs = performance.now();
    stream.relay!.pause();
    return this.isSynchronized ? moment : null;
  }

  /** An attempt has got no snapshot or no schema from the source. Its `connections` are ended. */
  private async streamDespite(err: unknown, connections: Connections): Promise<null> {
    if (connections.signal.aborted || !isDbError(err) || !isFrom('the source', err)) throw err;
    connections.endAll();
    await this.streamMeanwhile();
    if (err.details!['isLasting'] === true) throw err;
    if (performance.now() > this.tryingSinceMs + this.patienceMs)
      throw new DbError('FOLLOW_INCOMPLETE', `nothing can be compared with ${err.message}`);
    this.parts.onActivity(`trying again to read the schema of ${err.message}`, true);
    return null;
  }

  /** Throws FOLLOW_INCOMPLETE. */
  private awaitMoment(connections: Connections): Promise<Moment> {
    const say = (): void => this.parts.onActivity('taking a snapshot of the source', true);
    const begun = performance.now();
    const run = async (most: Lsn): Promise<void> => {
      const { waitingFor } = this.locks;
      if (waitingFor !== null && performance.now() - begun > this.patienceMs)
        throw new DbError(
          'FOLLOW_INCOMPLETE',
          `the comparison is waiting for the transaction of ${waitingFor}`,
          {
            hint: 'Repeat the command when that has ended, or with a longer --timeout.',
          },
        );
      await this.streamMeanwhile(most);
      say();
    };
    say();
    return takeMoment(connections, this.source, { run, end: () => this.stream.relay!.pause() });
  }

  private hasSchema({ digest, tables, troubles }: Schema): boolean {
    const { keeper } = this.parts;
    const { changing, schema, rights } = keeper.state;
    if (changing !== null || !rights || schema !== digest || troubles.length + keeper.troubles.length > 0)
      return false;
    return (
      keeper.tables.length === tables.length && continuing(keeper.tables, tables).length === tables.length
    );
  }

  /** The schema is as main has it, so main is consistent throughout. */
  private async continueTo(connections: Connections, moment: Moment, schema: Schema): Promise<boolean> {
    const { keeper, retries } = this.parts;
    await this.findSequences();
    if (!(await this.followSequences())) return false;
    await this.stream.pass(schema.tables, moment, moment.timeMs);
    this.stream.relay!.pause();
    keeper.consistentAtMs = moment.timeMs;
    const refreshed = await this.refresher.run(connections, moment, schema);
    await keeper.storeRefreshed({ ...refreshed, tables: continuing(keeper.tables, schema.tables) });
    return retries.accepts([], []) && !keeper.state.changing;
  }

  private change(connections: Connections, moment: Moment, schema: Schema): Promise<boolean> {
    const { parts, source, main, stream, refresher } = this;
    const advanceSequences = async (): Promise<Trouble[]> => {
      await this.findSequences();
      await this.sequences.advance(source, main);
      return this.sequences.troubles;
    };
    this.copies++;
    return new Attempt(
      { ...parts, source, main, stream, refresher, advanceSequences },
      connections,
      moment,
      schema,
    ).run();
  }
}

/** Null if the session has given way, or the source's locks or tables have changed. */
function unlessEnded<T>(answer: Promise<T>): Promise<T | null> {
  return answer.catch((err: unknown) => {
    if (!isFrom('the source', err)) throw err;
    return null;
  });
}
