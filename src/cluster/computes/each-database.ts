/** Runs a step of a branch's set-up in all of its databases. */
import pg from 'pg';
import type { DefaultServer } from '../../pgwire/client/options.js';
import type { Wire } from '../../pgwire/client/wire.js';
import { inSession } from './own-session.js';
import { sql, stopConverting } from './wire-sql.js';

/** A connection limit of -2 marks a database whose DROP was interrupted. */
const DATABASES = `select datname, datallowconn from pg_database
  where datconnlimit <> -2 and (datallowconn or datname <> 'template0')`;

/** Includes those that accept no connections, because their owners can open them again. Throws SQL_FAILED. */
export function inEachDatabase(
  server: DefaultServer,
  work: (wire: Wire, database: string) => Promise<void>,
): Promise<void> {
  return inSession(server, null, async (wire) => {
    await stopConverting(wire);
    for (const [database, isOpen] of await sql(wire, DATABASES)) {
      const allow = `alter database ${pg.escapeIdentifier(database!)} allow_connections`;
      if (isOpen === 'f') await sql(wire, `${allow} true`);
      await inSession(server, database!, (inner) => work(inner, database!));
      if (isOpen === 'f') await sql(wire, `${allow} false`);
    }
  });
}
