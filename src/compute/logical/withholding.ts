/**
 * Decides which privileges main does without while it changes. Invariant: between two consistent states, a role can read
 * only plain tables on which it has the same rights in both, unless nothing has changed that rights depend on.
 * docs/architecture/logical.md has the argument.
 */
import type { TablePosition } from '../../engine/copies/table-positions.js';
import type { Entry } from './schema/archive.js';
import { catalogOf, withholding } from './schema/privileges.js';
import { READS_ALL } from './schema/roles.js';
import { textArray, type Session } from './sessions/session.js';
import { isStreamed, type Relation } from './source/catalog.js';
import type { RelationRights, Rights } from './source/rights.js';
import type { StateKeeper } from './state-keeper.js';

/** Other functions read only what their caller may. One that an index calls cannot depend on rows, and is needed early. */
const lendsRights = ({ indexed }: Rights): string => `oid >= 16384 and prosecdef
  and (select nspname || '.' || proname from pg_namespace n where n.oid = pronamespace) <> all (${textArray(indexed)})
  and not exists (select from pg_depend where classid = 'pg_proc'::regclass and objid = pg_proc.oid and deptype = 'e')`;
/** Large objects have their own privileges, but each read begins with one of these. */
const OBJECT_READERS = ['lo_get', 'lo_open'];

/** The oids of the relations that are chosen, and of all that show their rows as a parent. */
export function withAncestors(
  relations: readonly RelationRights[],
  isChosen: (relation: RelationRights) => boolean,
): Set<number> {
  const parents = new Map(relations.map((one) => [one.oid, one.parents]));
  const found = new Set(relations.filter(isChosen).map(({ oid }) => oid));
  for (const oid of found) for (const parent of parents.get(oid) ?? []) found.add(parent);
  return found;
}

export class Withholding {
  /** Whether the source's roles are those for which main's privileges were granted. */
  private readonly hasSameRoles: boolean;
  /** A role may have a new way to the rows of any relation: through a parent, a view, a policy or a function. */
  readonly mayShowMore: boolean;
  /** The source's oids of the relations whose rights are those that main has granted. */
  private readonly unchanged: ReadonlySet<number>;
  private readonly held: readonly string[];
  private readonly isAnyChanged: boolean;
  private isWithheld = false;

  /** `positions`: those that hold in the state of the source that `rights` describes. */
  constructor(
    private readonly main: Session,
    private readonly keeper: StateKeeper,
    private readonly rights: Rights,
    positions: readonly TablePosition[],
  ) {
    const recorded = new Set(keeper.state.rights);
    this.hasSameRoles = recorded.has(rights.roles);
    const right = new Set(positions.flatMap(({ oid, rows }) => (rows === 'doubtful' ? [] : oid)));
    const relations = this.relationsWith(right).filter(
      ({ digest }) => this.hasSameRoles && recorded.has(digest),
    );
    this.unchanged = new Set(relations.map(({ oid }) => oid));
    this.held = this.hasSameRoles ? this.digestsOf(relations).filter((one) => recorded.has(one)) : [];
    this.mayShowMore =
      !this.hasSameRoles ||
      rights.others.some((digest) => !recorded.has(digest)) ||
      this.relationsWith(right).some((one) => (!one.isPlain || one.hasChildren) && !recorded.has(one.digest));
    this.isAnyChanged =
      this.mayShowMore ||
      new Set(this.held).size < recorded.size ||
      positions.some(({ oid }) => !this.unchanged.has(oid)) ||
      rights.relations.some(({ oid, parents }) => parents.length > 0 && !this.unchanged.has(oid));
  }

  /** Whether the rows that main has of a relation could be shown to a role that was never meant to see them. */
  needsFreshRows(relation: Relation): boolean {
    return !this.unchanged.has(relation.oid) || (this.mayShowMore && !isStreamed(relation));
  }

  /** Must precede anything that brings later rows or roles. Main must be recorded as changing. */
  async begin(): Promise<void> {
    if (!this.isAnyChanged) return;
    await this.withhold();
    // Only now, or the next attempt after a crash would find nothing changed.
    if (this.held.length !== this.keeper.state.rights?.length) await this.keeper.store({ rights: this.held });
  }

  /** Must also precede any change of main's schema that could alter what a policy, view or function gives. */
  async withhold(): Promise<void> {
    if (this.isWithheld) return;
    const { main, rights, hasSameRoles } = this;
    // A parent is incomplete while main lacks a new child.
    const changed = withAncestors(rights.relations, ({ oid }) => !this.unchanged.has(oid));
    const open = rights.relations.filter(({ oid, isPlain }) => isPlain && !changed.has(oid));
    const names = `unnest(${textArray(open.map(({ schema }) => schema))}, ${textArray(open.map(({ name }) => name))})`;
    // A parent shows the rows of its children without asking for their privileges.
    const relations = `oid in (with recursive closed (oid) as (
        select c.oid from pg_class c join pg_namespace n on n.oid = relnamespace
        where relkind in ('r', 'p', 'S', 'v', 'm', 'f') and c.oid >= 16384 and relpersistence <> 't'
          and not exists (select from ${names} kept (schema, name) where schema = nspname::text and name = relname::text)
          and not exists (select from pg_depend where classid = c.tableoid and objid = c.oid and deptype = 'e')
        union select inhparent from pg_inherits join closed on inhrelid = closed.oid) table closed)`;
    const functions = `${lendsRights(rights)}
      or ${!hasSameRoles} and oid < 16384 and proname = any (${textArray(OBJECT_READERS)})`;
    // Its members need no privileges, so they could read what they no longer may, or a table that lacks its policies.
    const revocations = await main.query(`select
        format('revoke ${READS_ALL} from %I granted by %s cascade', rolname, grantor::regrole)
      from pg_auth_members join pg_roles r on r.oid = member
      where roleid = '${READS_ALL}'::regrole and rolname = any (${textArray(this.keeper.state.roles)})
        and (${!hasSameRoles || rights.relations.some((one) => one.hasRowSecurity)}
          or exists (select from pg_class where relrowsecurity))`);
    await main.query(
      [withholding('pg_class', relations), withholding('pg_proc', functions), ...revocations.flat()].join(
        ';',
      ),
    );
    this.isWithheld = true;
  }

  /** Tells the privileges that must wait until main has all rows and policies from those that building it may need. */
  async grantedLast(): Promise<(object: Entry | null, acl: Entry) => boolean> {
    const functions = await this.main.query(`select oid from pg_proc where ${lendsRights(this.rights)}`);
    const lending = new Set(functions.flat().map(Number));
    return (object, { schema, name }) =>
      object
        ? catalogOf(object) === 'pg_class' || lending.has(object.oid)
        : schema === 'pg_catalog' && OBJECT_READERS.some((one) => name.startsWith(`FUNCTION ${one}(`));
  }

  /** Must precede record(). pg_stats would show a new reader values that the source has deleted before the grant. */
  async renewStatistics(relations: readonly Relation[]): Promise<void> {
    const names = relations.flatMap(({ oid, kind, name }) =>
      kind === 'S' || this.unchanged.has(oid) ? [] : name,
    );
    const tables = await this.main.query(`select oid from pg_class
      where oid in (select to_regclass(unnest(${textArray(names)}))) and oid in (select starelid from pg_statistic)`);
    // ANALYZE keeps the old values if it finds no rows.
    for (const [oid] of tables)
      await this.main.query(`delete from pg_statistic
          where starelid = ${oid} or starelid in (select indexrelid from pg_index where indrelid = ${oid});
        delete from pg_statistic_ext_data where stxoid in (select oid from pg_statistic_ext where stxrelid = ${oid});
        do $$ begin execute format('analyze %s', ${oid}::regclass); end $$`);
  }

  /** Must precede the grants, so that the record never describes less than main allows. `tables`: those that main has. */
  async record(tables: Iterable<number>): Promise<void> {
    await this.keeper.store({ rights: this.digestsOf(this.relationsWith(new Set(tables))) });
  }

  private relationsWith(tables: ReadonlySet<number>): RelationRights[] {
    return this.rights.relations.filter(({ oid, hasRows }) => !hasRows || tables.has(oid));
  }

  private digestsOf(relations: readonly RelationRights[]): string[] {
    return [this.rights.roles, ...relations.map(({ digest }) => digest), ...this.rights.others];
  }
}
