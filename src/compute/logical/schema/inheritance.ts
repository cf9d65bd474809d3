/** Partitions and child tables among the entries of a dump, and the constraints that they get from their parents. */
import type { Entry } from './archive.js';
import { identifier, literal, type Session } from '../sessions/session.js';
import type { Relation } from '../source/catalog.js';

type Entries = ReadonlyMap<number, Entry>;

const isTable = (entry: Entry | undefined): entry is Entry =>
  entry?.kind === 'TABLE' || entry?.kind === 'FOREIGN TABLE';
const isNamed = (one: Entry, other: Entry): boolean => one.schema === other.schema && one.name === other.name;

/** The ids of a child and its parent. An attachment has the name of its partition. */
function linksOf(entry: Entry, byId: Entries): [child: number, parent: number][] {
  if (entry.kind !== 'TABLE ATTACH' && !isTable(entry)) return [];
  const tables = entry.needs.map((id) => byId.get(id)).filter(isTable);
  const child = entry.kind === 'TABLE ATTACH' ? tables.find((table) => isNamed(table, entry)) : entry;
  return child ? tables.flatMap(({ id }) => (id === child.id ? [] : [[child.id, id]])) : [];
}

function reached(ids: readonly number[], links: readonly (readonly number[])[]): Set<number> {
  const next = new Map<number, number[]>();
  for (const [from, to] of links) (next.get(from!) ?? next.set(from!, []).get(from!)!).push(to!);
  const found = new Set(ids);
  for (const id of found) for (const other of next.get(id) ?? []) found.add(other);
  return found;
}

const allLinks = (byId: Entries): number[][] => [...byId.values()].flatMap((entry) => linksOf(entry, byId));

/** Both include `ids`. */
export const ancestorsOf = (ids: readonly number[], byId: Entries): Set<number> =>
  reached(ids, allLinks(byId));
export const descendantsOf = (ids: readonly number[], byId: Entries): Set<number> =>
  reached(
    ids,
    allLinks(byId).map((link) => link.reverse()),
  );

/** A check or NOT NULL constraint that is dumped apart from its table, because it is NOT VALID. Children's dumps lack it. */
export const isInherited = ({ kind, create }: Entry): boolean =>
  kind === 'CHECK CONSTRAINT' || (kind === 'CONSTRAINT' && / NOT NULL .* NOT VALID;\s*$/s.test(create));

/** The statements of a TABLE ATTACH entry. ATTACH PARTITION refuses a table that lacks a constraint of its parent. */
export function attachment(entry: Entry, byId: Entries): string {
  const [child, parent] = (linksOf(entry, byId)[0] ?? []).map((id) => {
    const { schema, name } = byId.get(id)!;
    return `${literal(`${identifier(schema)}.${identifier(name)}`)}::regclass`;
  });
  if (child === undefined) return entry.create;
  const body = `declare one text; begin
    for one in select format('alter table %s add constraint %I %s', ${child}, conname, pg_get_constraintdef(k.oid))
      from pg_constraint k where conrelid = ${parent} and not convalidated and case contype
        when 'c' then conname not in (select conname from pg_constraint where conrelid = ${child})
        when 'n' then not exists (select from pg_attribute theirs join pg_attribute ours using (attname)
          where theirs.attrelid = conrelid and theirs.attnum = conkey[1] and ours.attrelid = ${child} and ours.attnotnull) end
    loop execute one; end loop; end`;
  return `do ${literal(body)}; ${entry.create}`;
}

/** A dump puts a child's inherited columns first, also those that its parent got later. Returns lines for `leftOut`. */
export async function reorderedChildren(main: Session, tables: readonly Relation[]): Promise<string[]> {
  const rows =
    await main.query(`select format('%I.%I', nspname, relname), array_to_string(array(select quote_ident(attname)
      from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped and attgenerated = '' order by attnum), ', ')
    from pg_class c join pg_namespace n on n.oid = relnamespace
    where not relispartition and c.oid in (select inhrelid from pg_inherits)`);
  const here = new Map(rows.map(([name, columns]) => [name, columns]));
  return tables.flatMap(({ name, columns }) =>
    !here.has(name) || here.get(name) === columns.join(', ')
      ? []
      : `order of the columns of ${name}: it is (${here.get(name)}) here, which changes "*", INSERT without a column list, and stored values of its row type`,
  );
}
