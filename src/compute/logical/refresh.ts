/** Refreshes what the stream does not carry: tables that are not published, large objects and materialized views. */
import type { LogicalState } from '../../engine/copies/logical-state.js';
import { errorMessage } from '../../base/errors.js';
import { existing, isStreamed, type Relation } from './source/catalog.js';
import type { Connections } from './sessions/connections.js';
import { copyLargeObjects, hasLargeObjects } from './large-objects.js';
import type { Schema, Snapshot } from './moment.js';
import type { LinkParts } from './parts.js';
import { isFrom, isOfStatement, reasonOf, textArray, type Session } from './sessions/session.js';
import { settingsOfView } from './sessions/settings.js';
import { forEachTable, repairTable } from './tables.js';

/** Refreshing takes at most one part in so many of the time. */
const SHARE = 10;
const LARGE_OBJECTS = 'large objects';
export const VIEW_FAILURE = 'rows of materialized view ';

/** The objects that should have been followed, and that main could not create or compute. Each has its reason. */
export const missingOf = ({ missing = [], leftOut, guards = [] }: LogicalState): string[] => [
  ...missing,
  ...guards.flatMap(({ line, isLasting }) => (isLasting ? line : [])),
  ...leftOut.filter((line) => line.startsWith(VIEW_FAILURE)),
];

export type Refreshed = Pick<LogicalState, 'refreshed' | 'refreshedAtMs' | 'isAligned' | 'leftOut'>;

export class Refresher {
  /** The number of tables and large objects that it has written. */
  changes = 0;
  /** Why the last refresh has left something as it was; null if it has not. */
  failure: string | null = null;
  private dueMs = 0;
  /** The value of `sourceChanges` when the materialized views were computed. */
  private computedAt = -1;

  constructor(
    private readonly parts: LinkParts,
    private readonly main: Session,
    /** Grows with everything that the source is found to have written. */
    private readonly sourceChanges: () => number,
  ) {}

  get isDue(): boolean {
    return performance.now() >= this.dueMs;
  }

  hurry(): void {
    this.dueMs = 0;
  }

  /** Those that main has. */
  tablesOf({ tables }: Schema): Relation[] {
    const present = new Set(this.parts.keeper.tables.map(({ oid }) => oid));
    return tables.filter((table) => !isStreamed(table) && present.has(table.oid));
  }

  /**
   * Refreshes everything if that is due, and otherwise computes only the views that have no rows. `current`: tables that
   * have the snapshot's rows already. Returns the changes of the state, given its other lines about what is left out, and
   * provided that the stream is exactly at the snapshot.
   */
  async run(
    connections: Connections,
    snapshot: Snapshot,
    schema: Schema,
    { current = new Set(), leftOut }: { current?: ReadonlySet<number>; leftOut?: readonly string[] } = {},
  ): Promise<Refreshed> {
    const { context, from, keeper } = this.parts;
    const { state } = keeper;
    const isDue =
      this.isDue ||
      state.refreshed.length === 0 ||
      (schema.largeObjects === 'readable' && !state.refreshed.includes(LARGE_OBJECTS));
    const begun = performance.now();
    if (isDue) {
      const due = this.tablesOf(schema).filter(({ oid }) => !current.has(oid));
      const ofTables = await this.copyTables(connections, snapshot, schema, due);
      this.failure = (await this.copyObjects(connections, snapshot, schema)) ?? ofTables;
      if (this.failure) context.log.warn({ why: this.failure }, 'a refresh has left something as it was');
    }
    const ofViews = await this.computeViews(
      connections,
      schema,
      isDue && this.computedAt !== this.sourceChanges(),
    );
    const now = performance.now();
    if (isDue) this.dueMs = now + Math.max(from.refreshMs, (SHARE - 1) * (now - begun));
    const names = [...this.tablesOf(schema), ...viewsOf(schema)].map(({ name }) => name).sort();
    const isCurrent = isDue && this.failure === null;
    const refreshed = [...(schema.largeObjects === 'readable' ? [LARGE_OBJECTS] : []), ...names];
    return {
      refreshed,
      isAligned: isCurrent && refreshed.length > 0,
      refreshedAtMs: isCurrent ? snapshot.timeMs : state.refreshedAtMs,
      leftOut: [...(leftOut ?? state.leftOut).filter((line) => !line.startsWith(VIEW_FAILURE)), ...ofViews],
    };
  }

  /** A table whose rows main refuses loses its position, and is then copied before it gets its constraints. */
  private async copyTables(
    connections: Connections,
    snapshot: Snapshot,
    { scope }: Schema,
    tables: readonly Relation[],
  ): Promise<string | null> {
    const { keeper, onActivity } = this.parts;
    const failures = await forEachTable(connections, snapshot.name, tables, async (table, source, main) => {
      onActivity(`refreshing ${table.name}`);
      if (await repairTable(table, source, main, scope.encoding)) this.changes++;
    });
    const refused = [...failures].flatMap(([oid, { kind }]) => (kind === 'lasting' ? oid : []));
    if (refused.length > 0) await keeper.forget(refused);
    const [first] = failures.values();
    return first ? `${first.object}: ${first.reason}` : null;
  }

  /** Returns why the large objects stay as they were; null if they are as in the snapshot. */
  async copyObjects(connections: Connections, snapshot: Snapshot, schema: Schema): Promise<string | null> {
    const { largeObjects, scope } = schema;
    if (largeObjects === 'unreadable' || (largeObjects === 'none' && !(await hasLargeObjects(this.main))))
      return null;
    this.parts.onActivity('copying large objects');
    try {
      this.changes += await copyLargeObjects(connections, snapshot.name, scope);
      return null;
    } catch (err) {
      if (connections.signal.aborted || !isFrom('the source', err)) throw err;
      return `${LARGE_OBJECTS}: ${errorMessage(err)}`;
    }
  }

  /** Computes them from main's rows: all, or those that have none or have failed. Returns lines for `leftOut`. */
  private async computeViews(
    connections: Connections,
    schema: Schema,
    areAllDue: boolean,
  ): Promise<string[]> {
    const { keeper, onActivity } = this.parts;
    for (const { name } of await existing(
      this.main,
      schema.relations.filter(({ isPopulated }) => !isPopulated),
    ))
      await this.main.query(`refresh materialized view ${name} with no data`);
    const views = await existing(this.main, viewsOf(schema));
    const empty = await this.main
      .query(`select name from unnest(${textArray(views.map(({ name }) => name))}) name
      join pg_class on oid = name::regclass where not relispopulated`);
    const isDue = ({ name }: Relation): boolean =>
      areAllDue ||
      empty.some(([one]) => one === name) ||
      keeper.state.leftOut.some((line) => line.startsWith(`${VIEW_FAILURE}${name}: `));
    const failures: string[] = [];
    for (const { name } of views.filter(isDue)) {
      onActivity(`computing materialized view ${name}`);
      // Only a new session has the database's present settings. Policies apply to the view's owner, as at the source.
      await connections
        .during(async (inner) =>
          (await inner.main()).query(
            `${settingsOfView(name, schema.settings)}; set row_security = on; refresh materialized view ${name}`,
          ),
        )
        .catch((err: unknown) => {
          if (!isOfStatement(err)) throw err;
          failures.push(`${VIEW_FAILURE}${name}: ${reasonOf(err)}`);
        });
    }
    if (areAllDue) this.computedAt = this.sourceChanges();
    return failures;
  }
}

/** The materialized views that can be read at the source, each after those that it reads. */
function viewsOf({ relations, wanted }: Schema): Relation[] {
  const views = new Map(
    relations.filter((one) => one.kind === 'm' && one.isPopulated).map((one) => [one.oid, one]),
  );
  return [...wanted.values()].flatMap(
    ({ kind, oid }) => (kind === 'MATERIALIZED VIEW' && views.get(oid)) || [],
  );
}
