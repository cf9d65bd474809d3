/** Compares main with the source, and records which tables were found equal. */
import { leftOutOf, someNames } from '../../engine/copies/logical-state.js';
import type { Trouble } from '../../engine/copies/table-positions.js';
import { formatLsn } from '../../engine/lsn.js';
import type { Relation } from './source/catalog.js';
import { withChecks } from './checks.js';
import { dumpMain } from './schema/dump.js';
import { lackingExtensionRows } from './extension-rows.js';
import type { Link } from './link.js';
import { missingOf } from './refresh.js';
import { SchemaChange } from './schema/change.js';
import { compareTable, forEachTable, needsCopy, type Comparison } from './tables.js';

/** A table that the source keeps locking or changing is tried so often. */
const ATTEMPTS = 5;

export interface Verified {
  /** The position in the source's WAL at which the two were compared. */
  readonly lsn: string;
  /** The time of that, in ISO 8601. */
  readonly at: string;
  readonly isEqual: boolean;
  readonly tables: readonly Comparison[];
  /** The objects that main lacks, has in another form, or should not have. */
  readonly definitions: readonly string[];
  /** What main is known to lack, each with the reason. */
  readonly leftOut: readonly string[];
  /** What is not followed or could not be read, each with the reason. */
  readonly notCompared: readonly string[];
  /** The objects that main could not create or compute, each with the reason. */
  readonly missing: readonly string[];
}

/** Main does not change meanwhile. What differs is copied again afterwards. */
export async function verify(
  link: Link,
  choose: (tables: readonly Relation[]) => Promise<readonly Relation[]> | readonly Relation[] = (all) => all,
): Promise<Verified> {
  const { context, keeper, retries, onActivity } = link.parts;
  /** A table that was equal at an earlier attempt is not read again, unless it has been copied since. */
  const found = new Map<number, Comparison>();
  let attempts = 0;
  retries.hurry();
  return link.synchronize(async (connections, moment, schema) => {
    const leftOut = leftOutOf(keeper.state);
    const dump = (): ReturnType<typeof dumpMain> => dumpMain(context.install.bindir, connections);
    const change = new SchemaChange(schema.wanted, link.main, dump, context.log, () => Promise.resolve());
    // Around what is not followed, definitions are known to differ.
    const different =
      keeper.troubles.length > 0
        ? []
        : await withChecks(link.main, () => change.differences(keeper.state.objects));
    const definitions = different.filter((label) => !leftOut.some((line) => line.startsWith(`${label}: `)));
    const rows = new Map(keeper.tables.map((table) => [table.oid, table.rows]));
    for (const oid of found.keys()) if (rows.get(oid) !== 'verified') found.delete(oid);
    const present = definitions.length > 0 ? [] : schema.tables.filter(({ oid }) => rows.has(oid));
    const chosen = (await choose(present)).filter(({ oid }) => !found.has(oid));
    const readable = chosen.filter(({ oid }) => !schema.unreadable.has(oid));
    const failures = await forEachTable(connections, moment.name, readable, async (table, source, main) => {
      onActivity(`comparing ${table.name}`);
      found.set(table.oid, await compareTable(table, source, main));
    });
    const ofExtensions = await lackingExtensionRows(connections, moment.name, link.main);
    const troubles: Trouble[] = [
      ...keeper.troubles,
      ...chosen.flatMap(({ oid }) => schema.unreadable.get(oid) ?? failures.get(oid) ?? []),
    ];
    const isRefreshed = link.refresher.failure === null;
    await keeper.store({
      tables: keeper.tables.map((table) => {
        const one = found.get(table.oid);
        return one ? { ...table, rows: one.isEqual ? 'verified' : 'copied' } : table;
      }),
    });
    if ((!isRefreshed || troubles.some(({ kind }) => kind !== 'lasting')) && ++attempts < ATTEMPTS)
      return null;
    const wrong = [...found].flatMap(([oid, one]) => (needsCopy(one) ? oid : []));
    if (wrong.length + definitions.length > 0) await keeper.forget(wrong);
    const tables = [...found.values()].sort((a, b) => a.table.localeCompare(b.table));
    const notCompared = [
      ...new Set(
        [
          ...troubles.map(({ object, reason }) => `${object}: ${reason}`),
          link.refresher.failure ?? [],
        ].flat(),
      ),
    ];
    const missing = [...missingOf(keeper.state), ...ofExtensions];
    return {
      lsn: formatLsn(moment.lsn),
      at: new Date(moment.timeMs).toISOString(),
      isEqual: missing.length === 0 && isOtherwiseEqual({ tables, definitions, notCompared }),
      tables,
      definitions,
      leftOut: [
        ...keeper.state.leftOut,
        ...ofExtensions,
        ...tables.flatMap((one) => computedDifferently(one, schema.scope.major)),
      ],
      notCompared,
      missing,
    };
  });
}

/** Apart from the objects that are missing. */
export const isOtherwiseEqual = ({
  tables,
  definitions,
  notCompared,
}: Pick<Verified, 'tables' | 'definitions' | 'notCompared'>): boolean =>
  definitions.length + notCompared.length === 0 && tables.every((table) => table.isEqual);

/** Its cause may be on this host, and gone by now, so a command has main try to create it again. */
export async function retryMissing({ parts: { keeper } }: Link): Promise<void> {
  if (keeper.state.missing?.length) await keeper.beginChange();
}

function computedDifferently({ table, isComputedDifferently }: Comparison, major: number): string[] {
  const why = `this PostgreSQL computes other values from the same rows than the source's, which is ${major}; main keeps its own, as a restored dump would`;
  return isComputedDifferently ? [`generated columns of ${table}: ${why}`] : [];
}

export function differing({ tables, definitions, notCompared, missing }: Verified): string {
  const unequal = tables.filter(({ isEqual }) => !isEqual).map(({ table }) => table);
  const explained = [...notCompared, ...missing];
  return someNames([...definitions, ...unequal, ...explained], explained.length > 0 ? '; ' : ', ');
}

/** What to do about the differences. */
export function remedyOf(verified: Verified): string {
  const { tables, notCompared } = verified;
  if (isOtherwiseEqual(verified))
    return 'Remove the cause, here or at the source, and repeat the command. To move in without those objects, give --allow-missing to "aurora follow promote".';
  if (notCompared.length > 0)
    return 'Remove the cause, or exclude the table with "aurora follow start --logical URL --exclude-table". Then repeat the command.';
  const names = tables.filter((table) => table.differsOnlyInGenerated).map(({ table }) => table);
  return names.length === 0
    ? 'What differs is being copied again. Then repeat the command.'
    : `The generated columns of ${someNames(names)} have other values at the source than their expressions give now. UPDATE those rows there, and repeat the command.`;
}
