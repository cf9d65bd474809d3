/** Copies what the stream does not carry: new tables, tables that are not published, large objects and materialized views. */
import type { Relation, Scope } from './catalog.js';
import type { Connections } from './connections.js';
import { copyLargeObjects, hasLargeObjects } from './large-objects.js';
import type { Schema, Snapshot } from './moment.js';
import { reasonOf } from './schema.js';
import { isRefusal, textArray, type Session } from './session.js';
import { compareTable, copyTable, forEachTable, needsCopy } from './tables.js';

export interface Copied {
  /** The number of tables and large objects that were written. */
  readonly changes: number;
  /** See forEachTable(). */
  readonly failures: ReadonlyMap<number, string>;
  /** The names of what is not streamed, unless there are failures. */
  readonly refreshed: string[];
}

export interface CopyOptions {
  readonly scope: Scope;
  readonly schema: Schema;
  readonly main: Session;
  /** Whether main's table is empty. Others are copied only if they are not streamed, and differ. */
  readonly isNew: (table: Relation) => boolean;
  readonly onProgress: (text: string) => void;
}

export async function copyRows(
  connections: Connections,
  snapshot: Snapshot,
  options: CopyOptions,
): Promise<Copied> {
  const { scope, schema, main, isNew, onProgress } = options;
  const tables = schema.relations.filter(({ kind }) => kind === 'r');
  const unstreamed = tables.filter(({ oid }) => !schema.streamed.has(oid));
  const due = tables.filter((table) => isNew(table) || !schema.streamed.has(table.oid));
  let [begun, changes] = [0, 0];
  const failures = await forEachTable(connections, snapshot.name, due, async (table, source, receiver) => {
    onProgress(`copying ${table.name}, table ${++begun} of ${due.length}`);
    if (!isNew(table) && !needsCopy(await compareTable(table, source, receiver))) return;
    await copyTable(table, source, receiver, { encoding: scope.encoding, isNew: isNew(table) });
    if (isNew(table)) await receiver.query(`analyze ${table.name}`);
    changes++;
  });
  // The snapshot may be gone, and the tables that have been copied are to be kept.
  if (failures.size > 0) return { changes, failures, refreshed: [] };
  const hasObjects = await hasLargeObjects(snapshot.reader);
  if (hasObjects || (await hasLargeObjects(main))) {
    onProgress('copying large objects');
    changes += await copyLargeObjects(connections, snapshot.name, scope);
  }
  const names = [...unstreamed, ...viewsOf(schema)].map(({ name }) => name).sort();
  return { changes, failures, refreshed: [...(hasObjects ? ['large objects'] : []), ...names] };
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

export const VIEW_FAILURE = 'rows of materialized view ';

/** Computes them from main's rows. Returns lines for LogicalState.leftOut. */
export async function computeViews(main: Session, schema: Schema): Promise<string[]> {
  const failures: string[] = [];
  for (const { name } of await existing(main, viewsOf(schema)))
    await main.query(`refresh materialized view ${name}`).catch((err: unknown) => {
      if (!isRefusal(err)) throw err;
      failures.push(`${VIEW_FAILURE}${name}: ${reasonOf(err)}`);
    });
  return failures;
}

/** Those that were not left out. */
export async function existing(main: Session, relations: readonly Relation[]): Promise<Relation[]> {
  const names = textArray(relations.map(({ name }) => name));
  const found = await main.query(
    `select name from unnest(${names}) name where to_regclass(name) is not null`,
  );
  const present = new Set(found.flat());
  return relations.filter(({ name }) => present.has(name));
}
