/**
 * Keeps main from judging rows again that the source has accepted. A check of a table or domain may give another answer
 * here if it is NOT VALID, or calls anything but PostgreSQL's own immutable functions. Neither COPY nor the apply worker
 * can skip it, so its stored expression gets a true condition and OR in front. That is undone in every writable copy.
 */
import type { Session } from './sessions/session.js';

/** PostgreSQL folds it to a constant, and then does not even plan the rest. */
const CONDITION = "'checked by the source'::text is not null";
/** No parsed expression has this position in its statement, and PostgreSQL ignores it. */
const END = ') :location -2}';
const IS_SUSPENDED = `contype = 'c' and right(conbin::text, ${END.length}) = '${END}'`;
const MAY_DIFFER = `contype = 'c' and oid >= 16384 and not (${IS_SUSPENDED}) and (not convalidated
  or conbin::text ~ '[{](SQLVALUEFUNCTION|COERCEVIAIO) ' or exists (
    select from regexp_matches(conbin::text, 'funcid ([0-9]+)', 'g') called, pg_proc p
    where p.oid = called[1]::oid and (p.oid >= 16384 or provolatile <> 'i')))`;

/** A table's checks are read again when its row in pg_class changes. */
function rewrite(where: string, expression: string): string {
  return `do $$ declare beginning text; begin
    if not exists (select from pg_constraint where ${where}) then return; end if;
    create domain pg_temp.suspended as int check (${CONDITION});
    select '{BOOLEXPR :boolop or :args (' || conbin::text || e'\\n' into beginning
      from pg_constraint where contypid = 'pg_temp.suspended'::regtype;
    drop domain pg_temp.suspended;
    create cast (text as pg_node_tree) without function;
    with changed as (update pg_constraint set conbin = (${expression})::pg_node_tree where ${where} returning conrelid)
      update pg_class set relchecks = relchecks where oid in (table changed);
    drop cast (text as pg_node_tree);
  end $$`;
}

/** The definition that the source has, given one that PostgreSQL has printed of a check that may be suspended. */
export const resumedDefinition = (definition: string): string =>
  definition.replace(/^CHECK \(\(\('checked by the source'::text IS NOT NULL\) OR /, 'CHECK ((');

/** Both may be repeated. */
export const RESUME_CHECKS = rewrite(
  IS_SUSPENDED,
  `left(substr(conbin::text, strpos(conbin::text, e'\\n') + 1), -${END.length})`,
);
const SUSPEND_CHECKS = rewrite(MAY_DIFFER, `beginning || conbin::text || '${END}'`);

export async function suspendChecks(main: Session): Promise<void> {
  await main.query(SUSPEND_CHECKS);
}

export async function hasSuspendedChecks(main: Session): Promise<boolean> {
  return (await main.value(`select exists (select from pg_constraint where ${IS_SUSPENDED})`)) === 't';
}

/** Runs work that reads or changes definitions. If it fails, the next link suspends the checks. */
export async function withChecks<T>(main: Session, work: () => Promise<T>): Promise<T> {
  await main.query(RESUME_CHECKS);
  const result = await work();
  await suspendChecks(main);
  return result;
}
