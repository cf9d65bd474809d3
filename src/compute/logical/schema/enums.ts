/** An enum is hashed by the oids of its labels. So rows fit their hash partitions only if main has the source's oids. */
import type { Entry } from './archive.js';
import { identifier, literal, type Session } from '../sessions/session.js';

/**
 * If the source partitions any table by the hash of an enum, this appends statements to each CREATE TYPE that give its
 * labels the source's oids. It does so for all enums, because an oid that main chose itself could collide with one of those.
 */
export async function withEnumOids(source: Session, entries: readonly Entry[]): Promise<Entry[]> {
  const rows =
    await source.query(`select enumtypid, string_agg(format('(%s::oid, %s, %L)', oid, enumsortorder, enumlabel), ',' order by oid)
    from pg_enum where exists (select from pg_partitioned_table join pg_opclass o on o.oid = any (partclass)
      where partstrat = 'h' and opcintype = 'anyenum'::regtype) group by 1`);
  const labels = new Map(rows.map(([type, values]) => [Number(type), values!]));
  return entries.map((entry) => {
    const values = entry.kind === 'TYPE' && labels.get(entry.oid);
    if (!values) return entry;
    const type = `${literal(`${identifier(entry.schema)}.${identifier(entry.name)}`)}::regtype`;
    const create = `${entry.create} delete from pg_enum where enumtypid = ${type};
      insert into pg_enum (enumtypid, oid, enumsortorder, enumlabel) select ${type}, * from (values ${values}) labels;`;
    return { ...entry, create };
  });
}
