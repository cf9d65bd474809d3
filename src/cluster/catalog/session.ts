/** The session in which roles and databases are read and changed. */
import type { Wire } from '../../pgwire/client/wire.js';
import { inSession } from '../computes/own-session.js';
import { sql } from '../computes/wire-sql.js';
import { defaultServer } from '../default-server.js';

/** `root`: the directory of a cluster or branch whose server runs or sleeps. Throws PSQL_CONNECT. */
export function inCatalog<T>(root: string, work: (wire: Wire) => Promise<T>): Promise<T> {
  return inSession(defaultServer(root)!, null, async (wire) => {
    // A database's owner can turn it off for all sessions.
    await sql(wire, 'set synchronous_commit = on');
    return work(wire);
  });
}
