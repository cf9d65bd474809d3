/**
 * One attempt to bring main to a moment of the source at which its schema differs. Whatever happens to single tables, all
 * that have a position reach that moment. engine/copies/table-positions.ts has the rule.
 */
import {
  continuing,
  copiedAt,
  type TablePosition,
  type Trouble,
} from '../../engine/copies/table-positions.js';
import { existing, isStreamed, type Relation } from './source/catalog.js';
import { hasSuspendedChecks, RESUME_CHECKS, withChecks } from './checks.js';
import type { Connections } from './sessions/connections.js';
import { dumpMain } from './schema/dump.js';
import { readFingerprint } from './source/fingerprint.js';
import { reorderedChildren } from './schema/inheritance.js';
import { hasLargeObjects } from './large-objects.js';
import type { Moment, Schema } from './moment.js';
import type { LinkParts } from './parts.js';
import type { Refresher } from './refresh.js';
import { applyRoles, dropRoles, grantAllData } from './schema/roles.js';
import { SchemaChange } from './schema/change.js';
import type { Session } from './sessions/session.js';
import type { Stream } from './stream.js';
import { subscribeTo } from './subscription.js';
import { copyTable, forEachTable, repairTable, troubleWith, type Failure } from './tables.js';
import { withAncestors, Withholding } from './withholding.js';

/** The state has a line for each table, so it is not written after each small one. */
const SAVE_MS = 2000;
const WITHOUT_CHILD =
  'privileges on views, SECURITY DEFINER functions, tables with row security and the parents of what is missing: they are withheld while a partition or child table is left out, unless you exclude it';

export interface AttemptParts extends LinkParts {
  readonly source: Session;
  readonly main: Session;
  readonly stream: Stream;
  readonly refresher: Refresher;
  /** Advances the sequences that main has by then. Returns those that could not be read. */
  readonly advanceSequences: () => Promise<readonly Trouble[]>;
}

export class Attempt {
  private readonly change: SchemaChange;
  private readonly withholding: Withholding;
  /** All by the source's oids. The positions are ahead of the stored ones only by copies that are complete. */
  private readonly positions = new Map<number, TablePosition>();
  private readonly failures = new Map<number, Failure>();
  /** The tables that have been copied or compared in this snapshot. */
  private readonly current = new Set<number>();
  /** Those of them that are new here, and so have no older statistics. */
  private readonly analyzed = new Set<number>();
  /** Lines for LogicalState.leftOut. */
  private readonly ofRoles: string[] = [];

  constructor(
    private readonly parts: AttemptParts,
    private readonly connections: Connections,
    private readonly moment: Moment,
    private readonly schema: Schema,
  ) {
    const { context, keeper, main, retries } = parts;
    const { positions } = this;
    // Releases up to 0.10 kept no positions, and could lose rows. Their tables stay if they look right, and are compared.
    const recorded =
      keeper.state.tables ??
      schema.tables.map((one): TablePosition => ({
        ...copiedAt(one, isStreamed(one) ? keeper.state.since : null),
        rows: 'doubtful',
      }));
    for (const position of continuing(recorded, schema.tables)) positions.set(position.oid, position);
    for (const table of schema.tables) {
      const needsReading =
        !isStreamed(table) || (positions.get(table.oid)?.rows ?? 'doubtful') === 'doubtful';
      const trouble =
        schema.undumped.get(table.oid) ??
        (needsReading ? (schema.unreadable.get(table.oid) ?? retries.troubleOf(table.oid)) : null);
      if (trouble) this.fail(table.oid, trouble);
    }
    this.withholding = new Withholding(main, keeper, schema.rights, [...positions.values()]);
    this.change = new SchemaChange(
      schema.wanted,
      main,
      () => dumpMain(context.install.bindir, connections),
      context.log,
      () => this.withholding.withhold(),
    );
  }

  /**
   * Constraints that have changed are dropped before the stream continues, and created after it has reached the moment.
   * Returns whether main is consistent.
   */
  async run(): Promise<boolean> {
    const { keeper, main, stream, onActivity } = this.parts;
    const { change, moment, schema } = this;
    const wasChanging = keeper.state.changing !== null;
    await this.changeTables();
    // Values of regclass and its like may name objects that do not exist yet, or that now have other oids.
    await this.copy(
      this.unfailed.filter(({ oid, namesObjects }) => !this.positions.has(oid) && !namesObjects),
    );
    await this.refreshConstrained();
    await stream.pass(schema.tables, moment, moment.timeMs);
    stream.relay!.pause();
    // An earlier attempt may have changed objects, and ended before it had compared what depends on them.
    const mayBeStale = wasChanging || change.hasChangedFunctions;
    const isDoubtful = ({ oid, callsFunctions }: Relation): boolean =>
      this.positions.get(oid)?.rows === 'doubtful' ||
      (callsFunctions && mayBeStale && !this.current.has(oid));
    await this.repair(this.unfailed.filter((table) => isDoubtful(table) && !table.namesObjects));
    onActivity('creating indexes and constraints');
    await withChecks(main, () => change.createIndexes(this.connections));
    this.noteRefusedTables();
    const mayDangle =
      wasChanging || change.hasDropped || keeper.state.roles.length > schema.roles.names.length;
    const isDue = (table: Relation): boolean =>
      mayDangle ||
      isDoubtful(table) ||
      !this.positions.has(table.oid) ||
      this.withholding.needsFreshRows(table);
    await this.repair(this.unfailed.filter((table) => table.namesObjects && isDue(table)));
    return this.finish();
  }

  private get unfailed(): Relation[] {
    return this.schema.tables.filter(({ oid }) => !this.failures.has(oid));
  }

  /** Afterwards each table either has a position, or is empty, or has failed. */
  private async changeTables(): Promise<void> {
    const { from, keeper, main, onActivity } = this.parts;
    const { change, positions, schema } = this;
    const before = keeper.state;
    onActivity('changing the schema');
    await keeper.beginChange({
      tables: [...positions.values()],
      exclusions: from.exclusions,
      roles: [...new Set([...before.roles, ...schema.roles.names])],
      atRelease: [...new Set([...before.atRelease, ...schema.atRelease, RESUME_CHECKS])],
    });
    await this.withholding.begin();
    this.ofRoles.push(...(await applyRoles(main, schema.roles, before.roles)));
    await withChecks(main, async () => {
      if (!before.tables) await change.keepIdentical();
      await change.dropStale(before.objects, this.withoutPosition);
      const { keptTables } = change;
      for (const oid of positions.keys()) if (!keptTables.has(oid)) positions.delete(oid);
      await this.save();
      change.omit(this.failures.keys());
      await change.createTables();
      this.noteRefusedTables();
      const isLast = await this.withholding.grantedLast();
      await change.setPrivileges((object, acl) => !isLast(object, acl), { isLast: false });
      const streamed = this.unfailed.filter(isStreamed);
      await change.createKeys(streamed.flatMap(({ oid, key }) => (positions.has(oid) && key) || []));
      await subscribeTo(
        main,
        streamed.map(({ name }) => name),
      );
      // From here on a table that has been copied survives an interruption.
      if (!before.tables || this.unfailed.length > positions.size)
        await keeper.store({ objects: await change.records() });
    });
  }

  private get withoutPosition(): number[] {
    return this.schema.tables.flatMap(({ oid }) => (this.positions.has(oid) ? [] : oid));
  }

  private fail(oid: number, trouble: Trouble): void {
    this.positions.delete(oid);
    if (!this.failures.has(oid)) this.failures.set(oid, { ...trouble, tookMs: 0 });
  }

  private noteRefusedTables(): void {
    for (const table of this.schema.relations) {
      const reason = this.change.refusedTables.get(table.oid);
      if (reason !== undefined) this.fail(table.oid, troubleWith(table, 'lasting', reason));
    }
  }

  private async save(): Promise<void> {
    await this.parts.keeper.store({ tables: [...this.positions.values()] });
  }

  private async copy(tables: readonly Relation[]): Promise<void> {
    const { encoding } = this.schema.scope;
    if (tables.length > 0)
      this.parts.context.log.info({ tables: tables.length }, 'the schema has changed; copying tables');
    await this.read('copying', tables, async (table, source, main) => {
      await copyTable(table, source, main, { encoding, isNew: true });
      this.analyzed.add(table.oid);
    });
  }

  /** Streamed tables must have reached the moment. */
  private repair(tables: readonly Relation[]): Promise<void> {
    return this.read('comparing', tables, async (table, source, main) => {
      const isDoubtful = this.positions.get(table.oid)?.rows === 'doubtful';
      if (
        (await repairTable(table, source, main, this.schema.scope.encoding)) &&
        isDoubtful &&
        isStreamed(table)
      )
        this.parts.context.log.warn(
          { table: table.name },
          'a table differed from the source, and was copied again',
        );
    });
  }

  /** Older rows could violate a new constraint, or be shown to a role that was never meant to see them. */
  private async refreshConstrained(): Promise<void> {
    const { main } = this.parts;
    const { constrained } = this.change;
    // A table that names objects is compared later, when they exist.
    const isDue = (one: Relation): boolean =>
      (constrained.has(one.oid) ||
        ((one.kind === 'm' || !one.namesObjects) && this.withholding.needsFreshRows(one))) &&
      !this.current.has(one.oid);
    await this.repair(
      this.unfailed.filter((one) => isDue(one) && !isStreamed(one) && this.positions.has(one.oid)),
    );
    for (const { name } of await existing(
      main,
      this.schema.relations.filter((one) => one.kind === 'm' && isDue(one)),
    ))
      await main.query(`refresh materialized view ${name} with no data`);
  }

  /** Each table gets the moment as its position once `work` has given it the snapshot's rows. */
  private async read(
    activity: string,
    tables: readonly Relation[],
    work: (table: Relation, source: Session, main: Session) => Promise<void>,
  ): Promise<void> {
    if (tables.length === 0) return;
    const { connections, moment } = this;
    let [begun, saveAtMs] = [0, performance.now() + SAVE_MS];
    const failures = await forEachTable(connections, moment.name, tables, async (table, source, main) => {
      this.parts.onActivity(`${activity} ${table.name}, table ${++begun} of ${tables.length}`);
      await work(table, source, main);
      this.positions.set(table.oid, copiedAt(table, isStreamed(table) ? moment.lsn : null));
      this.current.add(table.oid);
      if (performance.now() < saveAtMs) return;
      saveAtMs = performance.now() + SAVE_MS;
      await this.save();
    });
    for (const [oid, failure] of failures) {
      this.failures.set(oid, failure);
      if (failure.kind === 'lasting') this.positions.delete(oid);
    }
    await this.save();
  }

  /** The source prints values such as an enum's by its present catalogs, so main may accept them after the next change. */
  private async troubles(): Promise<Trouble[]> {
    const { schema, failures } = this;
    const hasChanged =
      failures.size > 0 &&
      (await readFingerprint(this.parts.source, schema.scope)).definitions !== schema.fingerprint;
    const ofTables = [...failures].map(([oid, { object, reason, kind }]): Trouble => {
      const isUncertain = kind === 'lasting' && hasChanged && !schema.unreadable.has(oid);
      return { object, reason, kind: isUncertain ? 'busy' : kind };
    });
    const all = [...schema.troubles, ...(await this.parts.advanceSequences()), ...ofTables];
    return [...new Map(all.map((one) => [one.object, one])).values()];
  }

  /** An empty or incomplete table would give wrong answers, so it is dropped. */
  private async leaveOutFailed(): Promise<void> {
    const { change, failures } = this;
    for (const [oid, { tookMs, ...trouble }] of failures) {
      this.positions.delete(oid);
      this.parts.retries.postpone(oid, trouble, tookMs);
    }
    await this.save();
    await change.leaveOut([...failures.keys()]);
    const { keptTables } = change;
    for (const table of this.unfailed)
      if (!keptTables.has(table.oid))
        this.fail(table.oid, troubleWith(table, 'busy', 'it needs a table that is left out'));
  }

  /** Main has all rows, policies and functions of the moment by now, so the order of the grants does not matter. */
  private async grant(): Promise<void> {
    const { change, schema, withholding } = this;
    const { relations } = schema.rights;
    await withholding.renewStatistics(schema.relations.filter(({ oid }) => !this.analyzed.has(oid)));
    await withholding.record(this.positions.keys());
    // A condition such as NOT EXISTS fails for a table that is missing, but takes its parent for complete.
    if (relations.some(({ oid, parents }) => parents.length > 0 && this.failures.has(oid))) {
      const nameOf = ({ schema: prefix, name }: { schema: string; name: string }): string =>
        `${prefix}\0${name}`;
      const partial = withAncestors(relations, ({ oid }) => this.failures.has(oid));
      const plain = new Set(relations.filter(({ oid, isPlain }) => isPlain && !partial.has(oid)).map(nameOf));
      const isLast = await withholding.grantedLast();
      await change.setPrivileges(
        (object, acl) => !object || !isLast(object, acl) || plain.has(nameOf(object)),
      );
      change.leftOut.push(WITHOUT_CHILD);
    } else {
      await change.setPrivileges(() => true);
      this.ofRoles.push(...(await grantAllData(this.parts.main, schema.roles)));
    }
    await change.createWaiting();
  }

  /** Older large objects could be shown to a role that was never meant to see them. Null: they are not older. */
  private async refreshLargeObjects(): Promise<string | null> {
    const { main, refresher } = this.parts;
    if (!this.withholding.mayShowMore || !(await hasLargeObjects(main))) return null;
    return refresher.copyObjects(this.connections, this.moment, this.schema);
  }

  private async finish(): Promise<boolean> {
    const { context, keeper, main, refresher, retries, stream, onActivity } = this.parts;
    const { change, moment, positions, schema } = this;
    const failure = await this.refreshLargeObjects();
    if (failure !== null) {
      onActivity(`trying again, because of ${failure}`);
      return false;
    }
    let troubles = await this.troubles();
    const isAccepted = retries.accepts(troubles, keeper.troubles);
    const objects = await withChecks(main, async () => {
      if (isAccepted && this.failures.size > 0) {
        await this.leaveOutFailed();
        troubles = await this.troubles();
      }
      if (isAccepted) await change.createRest().then(() => this.grant());
      return change.records();
    });
    // If a table that was kept contradicts a new index, a new copy may not. What is known to fail is not tried for ever.
    const isKnown = (label: string): boolean =>
      keeper.state.leftOut.some((line) => line.startsWith(`${label}: `));
    const wrong = [...change.contradicted].filter(
      ([oid, label]) =>
        positions.has(oid) && !this.current.has(oid) && schema.troubles.length === 0 && !isKnown(label),
    );
    for (const [oid] of wrong) positions.delete(oid);
    const atRelease = [...schema.atRelease, RESUME_CHECKS];
    await keeper.store({
      objects,
      tables: [...positions.values()],
      suspects: [],
      since: moment.lsn,
      atRelease,
    });
    if (!isAccepted) onActivity(`trying again, because of ${troubles[0]!.object}: ${troubles[0]!.reason}`);
    if (!isAccepted || wrong.length > 0) return false;
    const staying = await dropRoles(
      main,
      keeper.state.roles.filter((name) => !schema.roles.names.includes(name)),
    );
    const reordered = await reorderedChildren(main, schema.tables);
    const leftOut = [...schema.leftOut, ...stream.leftOut, ...this.ofRoles, ...change.leftOut, ...reordered];
    const missing = [...change.lacking].flatMap(([line, oids]) =>
      oids.some((oid) => schema.excused.has(oid)) ? [] : line,
    );
    const refreshed = await refresher.run(this.connections, moment, schema, {
      current: this.current,
      leftOut,
    });
    if (keeper.tables.length < positions.size || refreshed.refreshedAtMs === null) {
      refresher.hurry();
      return false;
    }
    for (const { object, reason } of troubles)
      if (!keeper.troubles.some((one) => one.object === object))
        context.log.warn({ object, reason }, 'an object is not followed');
    await keeper.storeRefreshed({
      ...refreshed,
      changing: null,
      consistentAtMs: moment.timeMs,
      schema: schema.digest,
      roles: [...schema.roles.names, ...staying],
      troubles,
      missing: [...this.ofRoles, ...missing, ...reordered],
      hasSuspendedChecks: await hasSuspendedChecks(main),
      guards: schema.guards,
    });
    return true;
  }
}
