/** Makes sure before a promotion that every table has been compared, and that the source is no longer written. */
import { setTimeout as sleep } from 'node:timers/promises';
import { leftOutOf, type LogicalState } from '../../engine/copies/logical-state.js';
import { DbError } from '../../base/errors.js';
import type { Relation } from './source/catalog.js';
import type { Link } from './link.js';
import { literal } from './sessions/session.js';
import { missingOf } from './refresh.js';
import { differing, isOtherwiseEqual, remedyOf, retryMissing, verify, type Verified } from './verify.js';

/** The source must not be written for this long. */
const QUIET_MS = 1000;
/** A transaction that stays open for this long would hold up the comparison, and the promotion would be refused anyway. */
const OPEN_MS = 2000;
/** Applications wait during a promotion, so it compares only the smallest tables a second time, up to this size in all. */
const SECOND_TIME_BYTES = 128 * 1024 * 1024;

const OTHER_SESSIONS = `from pg_stat_activity where datname = current_database() and pid <> pg_backend_pid()
  and usesysid is not null and application_name <> current_setting('application_name')`;

interface Comparing {
  readonly verified: Verified;
  readonly isQuiet: boolean;
}

function refusal(message: string, hint: string): DbError {
  return new DbError('FOLLOW_INCOMPLETE', message, { reaction: 'usage', hint });
}

const stillWritten = (why: string): DbError =>
  refusal(`the source is still being written: ${why}`, 'Stop its applications, and run the command again.');

const warningsOf = (leftOut: readonly string[]): string[] =>
  leftOut.map((line) => `warning: not as at the source: ${line}`);

function assertEqual(verified: Verified, allowsMissing: boolean): void {
  if (!(allowsMissing ? isOtherwiseEqual(verified) : verified.isEqual))
    throw refusal(`main differs from the source in ${differing(verified)}`, remedyOf(verified));
}

function unverified({ parts }: Link, tables: readonly Relation[]): Relation[] {
  const verified = new Set(parts.keeper.tables.flatMap(({ oid, rows }) => (rows === 'verified' ? oid : [])));
  return tables.filter(({ oid }) => !verified.has(oid));
}

/**
 * Compares the tables that have not been compared since their last copy. Applications may be writing. Returns lines for
 * the user. Throws FOLLOW_INCOMPLETE.
 */
export async function compareUnverified(link: Link, allowsMissing: boolean): Promise<string[]> {
  const { keeper } = link.parts;
  const isComplete = keeper.troubles.length === 0 && (allowsMissing || missingOf(keeper.state).length === 0);
  if (isComplete && keeper.tables.every(({ rows }) => rows === 'verified')) return [];
  await assertNoWriter(link, OPEN_MS);
  await retryMissing(link);
  const verified = await verify(link, (tables) => unverified(link, tables));
  assertEqual(verified, allowsMissing);
  return warningsOf(verified.leftOut);
}

async function dueInPause(link: Link, tables: readonly Relation[]): Promise<Relation[]> {
  const due = new Set(unverified(link, tables));
  let bytes = 0;
  for (const table of tables) {
    const size = Number(await link.main.value(`select pg_table_size(${literal(table.name)})`));
    if (bytes + size > SECOND_TIME_BYTES) continue;
    bytes += size;
    due.add(table);
  }
  return [...due];
}

/** Those that end within `graceMs` do not count. */
async function assertNoWriter({ source }: Link, graceMs = 0): Promise<void> {
  const query = `select backend_xid, 'process ' || pid ${OTHER_SESSIONS} and backend_xid is not null
    union all select transaction, 'prepared transaction ' || gid from pg_prepared_xacts where database = current_database()`;
  let writers = await source.query(query);
  if (writers.length > 0 && graceMs > 0) {
    const open = new Set(writers.map(([xid]) => xid));
    await sleep(graceMs);
    writers = (await source.query(query)).filter(([xid]) => open.has(xid));
  }
  if (writers[0]) throw stillWritten(`${writers[0][1]} has changes that are not committed`);
}

async function assertRefreshed(link: Link, onceLoggedIn?: () => Promise<boolean>): Promise<void> {
  const outcome = await link.refresh({ locksTables: true, ...(onceLoggedIn && { onceLoggedIn }) });
  if (outcome !== 'reached' || link.refresher.failure !== null)
    throw stillWritten('a table that is not streamed has been written or locked');
  await assertNoWriter(link);
}

/** Compares the two sides. `isQuiet`: the source has not been written from before that until now. */
async function compareWhileQuiet(link: Link, compare: () => Promise<Verified>): Promise<Comparing> {
  const snapshot = (): Promise<string | null> => link.source.value('select pg_current_snapshot()');
  link.refresher.hurry();
  await link.synchronize();
  const { changes } = link;
  await sleep(QUIET_MS);
  const before = await snapshot();
  const verified = await compare();
  // In this order, a transaction is either found open, or has committed and is noticed.
  await assertNoWriter(link);
  // The stream shows no write to what is refreshed, and may lack an asynchronous commit yet.
  if (before !== (await snapshot())) {
    await assertRefreshed(link);
    await link.synchronize();
  }
  return { verified, isQuiet: (await link.isCurrent()) && link.changes === changes };
}

/**
 * A login trigger may write at each of our own logins, and only a superuser could turn it off. So the source must be quiet
 * only after the comparison, when we log in no more. A table that is not streamed may have got such rows by then.
 */
async function compareDespiteLogins(link: Link, compare: () => Promise<Verified>): Promise<Comparing> {
  const streamed = (): number => link.changes - link.refresher.changes;
  const verified = await compare();
  let changes = NaN;
  await assertRefreshed(link, async () => {
    // The first of these logs in for the stream, and the second brings what that has written.
    if (!(await link.isCurrent()) || !(await link.isCurrent())) return false;
    changes = streamed();
    await sleep(QUIET_MS);
    return true;
  });
  return { verified, isQuiet: (await link.isCurrent()) && streamed() === changes };
}

/** Brings main to the source's final state. Returns lines for the user. Throws FOLLOW_INCOMPLETE. */
export async function prepareToPromote(link: Link, allowsMissing: boolean): Promise<string[]> {
  const { source } = link;
  const compare = async (): Promise<Verified> => {
    const found = await verify(link, (tables) => dueInPause(link, tables));
    assertEqual(found, allowsMissing);
    return found;
  };
  await assertNoWriter(link);
  const hasLoginTrigger = await source.value(
    "select exists (select from pg_event_trigger where evtevent = 'login' and evtenabled <> 'D')",
  );
  const { verified, isQuiet } = await (hasLoginTrigger === 't' ? compareDespiteLogins : compareWhileQuiet)(
    link,
    compare,
  );
  if (!isQuiet || !(await link.setSequences())) throw stillWritten('it has changed since the command began');
  const sessions = await source.value(`select nullif(count(*), 0) ${OTHER_SESSIONS}`);
  const [all, now] = [link.parts.keeper.tables.length, verified.tables.length];
  const but = verified.leftOut.length > 0 ? ' except for what the warnings name' : '';
  return [
    `note: the schema and ${all} tables were compared with the source, and are equal${but}`,
    ...(all > now ? [`note: ${all - now} of them were compared before the pause, and not copied since`] : []),
    ...(sessions
      ? [`warning: ${sessions} sessions are still connected to the source; what they write stays there`]
      : []),
    ...warningsOf(verified.leftOut),
  ];
}

/** What a promotion with --force has skipped. */
export function forcedNotice(state: LogicalState): string[] {
  const count = state.tables?.filter(({ rows }) => rows !== 'verified').length ?? 'all';
  const never = count === 0 ? '' : `, and ${count} tables have not been compared since they were copied`;
  return [
    `warning: --force has skipped the comparison with the source${never}`,
    ...warningsOf(leftOutOf(state)),
  ];
}
