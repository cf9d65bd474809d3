/** Makes a restored table no more open than its original. Policies and grants are not copied, so it is often less so. */
import pg from 'pg';
import type { Wire } from '../../pgwire/client/wire.js';
import { sql } from '../computes/wire-sql.js';

export interface Protection {
  readonly hasRowSecurity: boolean;
  /** Row security also applies to the owner. */
  readonly isForced: boolean;
  /** The privileges that the owner had revoked from itself. */
  readonly revoked: readonly string[];
  /** Names are quoted where necessary. A null column means the table. */
  readonly labels: readonly {
    readonly provider: string;
    readonly column: string | null;
    readonly label: string;
  }[];
}

/** An expression for the Protection of a row `c` of pg_class. */
export const PROTECTION = `json_build_object('hasRowSecurity', c.relrowsecurity, 'isForced', c.relforcerowsecurity,
  'revoked', array(
    select privilege_type from aclexplode(acldefault('r', c.relowner)) where c.relacl is not null
    except select (aclexplode(array[item])).privilege_type from unnest(c.relacl) item
      where (select bool_or(grantee = c.relowner) from aclexplode(array[item]))),
  'labels', array(
    select json_build_object('provider', quote_ident(provider), 'column', quote_ident(attname), 'label', label)
    from pg_seclabel left join pg_attribute on attrelid = objoid and attnum = objsubid
    where classoid = 'pg_class'::regclass and objoid = c.oid))`;

/** The last step, after the table has got its owner. Throws SQL_FAILED, as when a label's provider is not loaded. */
export async function protectTable(wire: Wire, protection: Protection, table: string): Promise<void> {
  const { hasRowSecurity, isForced, revoked, labels } = protection;
  const oid = `${pg.escapeLiteral(table)}::regclass`;
  if (hasRowSecurity) await sql(wire, `alter table ${table} enable row level security`);
  if (isForced) await sql(wire, `alter table ${table} force row level security`);
  for (const { provider, column, label } of labels) {
    const object = column === null ? `table ${table}` : `column ${table}.${column}`;
    await sql(wire, `security label for ${provider} on ${object} is ${pg.escapeLiteral(label)}`);
  }
  // Default privileges and event triggers grant rights on whatever the superuser creates.
  const granted = await sql(
    wire,
    `select distinct c.oid::regclass, case grantee when 0 then 'public' else grantee::regrole::text end
     from pg_class c, aclexplode(relacl) where grantee <> relowner and (c.oid = ${oid} or relkind = 'S' and c.oid in (
       select objid from pg_depend where classid = 'pg_class'::regclass and refclassid = classid and refobjid = ${oid}))`,
  );
  for (const [relation, role] of granted) await sql(wire, `revoke all on ${relation} from ${role} cascade`);
  if (revoked.length === 0) return;
  const [owner] = await sql(wire, `select relowner::regrole from pg_class where oid = ${oid}`);
  await sql(wire, `revoke ${revoked.join(', ')} on ${table} from ${owner![0]}`);
}
