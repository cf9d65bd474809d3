/** Compares main with the source at one moment, and makes sure before a promotion that the source is no longer written. */
import { setTimeout as sleep } from 'node:timers/promises';
import { someNames } from '../../engine/copies/logical-state.js';
import { DbError } from '../../engine/errors.js';
import { formatLsn } from '../../engine/lsn.js';
import type { Link } from './link.js';
import { literal } from './session.js';
import type { StateKeeper } from './state-keeper.js';
import { compareTable, forEachTable, needsCopy, type Comparison } from './tables.js';

/** The source must not be written for this long. */
const QUIET_MS = 1000;
/** Applications wait during a promotion, so it compares only the smallest tables, up to this size in all. */
const PROMOTION_BYTES = 128 * 1024 * 1024;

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
}

/** Main does not change meanwhile. What differs is copied again afterwards. */
export async function verify(
  link: Link,
  keeper: StateKeeper,
  bytesMax = Infinity,
): Promise<{ verified: Verified; skipped: string[] }> {
  return link.synchronize(async (connections, moment, schema) => {
    const { objects, leftOut } = keeper.state;
    const definitions = (await link.schemaChange(connections, schema).differences(objects)).filter(
      (label) => !leftOut.some((line) => line.startsWith(`${label}: `)),
    );
    const all = definitions.length > 0 ? [] : schema.relations.filter(({ kind }) => kind === 'r');
    let bytes = 0;
    const chosen: typeof all = [];
    const skipped: string[] = [];
    for (const table of all) {
      const size = Number(await link.main.value(`select pg_table_size(${literal(table.name)})`));
      if (bytes + size > bytesMax) skipped.push(table.name);
      else {
        chosen.push(table);
        bytes += size;
      }
    }
    const tables: Comparison[] = [];
    const suspects: number[] = [];
    const failures = await forEachTable(connections, moment.name, chosen, async (table, source, main) => {
      link.say(`comparing ${table.name}`);
      const comparison = await compareTable(table, source, main);
      tables.push(comparison);
      if (needsCopy(comparison)) suspects.push(table.oid);
    });
    if (failures.size > 0) return null;
    const isEqual = definitions.length === 0 && tables.every((table) => table.isEqual);
    if (suspects.length + definitions.length > 0) await keeper.beginChange({ suspects });
    tables.sort((a, b) => a.table.localeCompare(b.table));
    const at = new Date(moment.timeMs).toISOString();
    return { verified: { lsn: formatLsn(moment.lsn), at, isEqual, tables, definitions, leftOut }, skipped };
  });
}

export function differing({ tables, definitions }: Verified): string {
  return someNames([...definitions, ...tables.filter(({ isEqual }) => !isEqual).map(({ table }) => table)]);
}

/** What to do about the differences. */
export function remedyOf({ tables }: Verified): string {
  const names = tables.filter((table) => table.differsOnlyInGenerated).map(({ table }) => table);
  return names.length === 0
    ? 'What differs is being copied again. Then repeat the command.'
    : `The generated columns of ${someNames(names)} have other values at the source than their expressions give now. UPDATE those rows there, and repeat the command.`;
}

function refusal(message: string, hint: string): DbError {
  return new DbError('FOLLOW_INCOMPLETE', message, { reaction: 'usage', hint });
}

/** Brings main to the source's final state. Returns lines for the user. Throws FOLLOW_INCOMPLETE. */
export async function prepareToPromote(link: Link, keeper: StateKeeper): Promise<string[]> {
  const stillWritten = (why: string): DbError =>
    refusal(`the source is still being written: ${why}`, 'Stop its applications, and run the command again.');
  const others = `from pg_stat_activity where datname = current_database() and pid <> pg_backend_pid()
    and usesysid is not null and application_name <> current_setting('application_name')`;
  const assertNoWriter = async (): Promise<void> => {
    const writer = await link.source.value(`select 'process ' || pid ${others} and backend_xid is not null
      union all select 'prepared transaction ' || gid from pg_prepared_xacts where database = current_database()`);
    if (writer !== null) throw stillWritten(`${writer} has changes that are not committed`);
  };
  await assertNoWriter();
  await link.synchronize();
  const { changes } = link;
  await sleep(QUIET_MS);
  const { verified, skipped } = await verify(link, keeper, PROMOTION_BYTES);
  if (!verified.isEqual)
    throw refusal(`main differs from the source in ${differing(verified)}`, remedyOf(verified));
  // In this order, a transaction is either found open, or has committed and arrives.
  await assertNoWriter();
  const isCurrent = await link.isCurrent();
  if (!isCurrent || link.changes !== changes) throw stillWritten('it has changed since the command began');
  await link.setSequences();
  const sessions = await link.source.value(`select nullif(count(*), 0) ${others}`);
  const { tables, leftOut } = verified;
  return [
    `note: the schema and ${tables.length} tables were compared with the source, and are equal`,
    ...(skipped.length > 0 ? [`note: too large to be compared during the pause: ${someNames(skipped)}`] : []),
    ...(sessions
      ? [`warning: ${sessions} sessions are still connected to the source; what they write stays there`]
      : []),
    ...leftOut.map((line) => `warning: not as at the source: ${line}`),
  ];
}
