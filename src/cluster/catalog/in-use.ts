/**
 * The roles and databases that an application may use. Every cluster also has a superuser and the database
 * "postgres" from initdb, and with those in a list, no client could take its only entry as the default.
 */
import type { Wire } from '../../pgwire/client/wire.js';
import { DEFAULT_DATABASE } from '../branches/url.js';
import { sql } from '../computes/wire-sql.js';
import { databasesOf, type Database } from './databases.js';
import { entryOf, rolesOf, superuserOf, type Role } from './roles.js';
import { inCatalog } from './session.js';

export interface InUse {
  readonly roles: Role[];
  readonly databases: Database[];
  /** Whether "postgres" exists, in the list or not. */
  readonly hasDefault: boolean;
}

/** PostgreSQL's FirstNormalObjectId: what initdb creates lies below it. */
const FIRST_USER_OID = 16_384;

/**
 * Leaves out "postgres" if there is another database, unless it has tables or is the database of the branch's URL.
 * Leaves out the superuser if another role can log in, unless it owns one of the remaining databases.
 */
export function listInUse(root: string): Promise<InUse> {
  const superuser = superuserOf(root);
  return inCatalog(root, async (wire) => {
    const [roles, all] = [await rolesOf(wire, 'true'), await databasesOf(wire)];
    const others = all.filter(({ name }) => name !== DEFAULT_DATABASE);
    const needsDefault =
      others.length === 0 || entryOf(root)?.database === DEFAULT_DATABASE || (await isDefaultUsed(wire));
    const databases = needsDefault ? all : others;
    const needsSuperuser =
      databases.some(({ owner }) => owner === superuser) ||
      !roles.some(({ name, canLogin }) => canLogin && name !== superuser);
    const listed = roles.filter(({ name }) => needsSuperuser || name !== superuser);
    return { roles: listed, databases, hasDefault: others.length < all.length };
  });
}

/** The session is in another database only if "postgres" takes no connections. Extensions' tables do not count. */
async function isDefaultUsed(wire: Wire): Promise<boolean> {
  const [row] = await sql(
    wire,
    `select current_database() = '${DEFAULT_DATABASE}' and exists (
       select from pg_class c
       where oid >= ${FIRST_USER_OID} and relkind in ('r', 'p', 'v', 'm', 'f') and relpersistence <> 't'
         and not exists (select from pg_depend where classid = c.tableoid and objid = c.oid and deptype = 'e'))`,
  );
  return row![0] === 't';
}
