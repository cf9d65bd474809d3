/** The session in which roles and databases are read and changed. */
import type { Wire } from '../../psql/connection/wire.js';
import { inSession } from '../branches/private-server.js';
import { sql } from '../computes/wire-sql.js';
import { defaultServer } from '../default-server.js';

/** A database's owner can set both for all sessions. With its search path, it could run code as the superuser. */
const SETTINGS = 'set search_path = pg_catalog; set synchronous_commit = on';

/** `root`: the directory of a cluster or branch whose server runs or sleeps. Throws PSQL_CONNECT. */
export function inCatalog<T>(root: string, work: (wire: Wire) => Promise<T>): Promise<T> {
  return inSession(defaultServer(root)!, null, async (wire) => {
    await sql(wire, SETTINGS);
    return work(wire);
  });
}
