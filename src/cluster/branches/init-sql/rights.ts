/** The rights with which a role could read what a branch's init SQL has masked. Old row versions stay in its pages. */
import pg from 'pg';
import type { Wire } from '../../../pgwire/client/wire.js';
import { sql } from '../../computes/wire-sql.js';
import { IS_PRIVILEGED } from '../passwords/set-password.js';

/** A base backup has those pages. It runs before the script, which may grant the right again. */
export async function revokeReplication(wire: Wire, warn: (line: string) => void): Promise<void> {
  const rows = await sql(
    wire,
    'select quote_ident(rolname) from pg_authid where rolreplication and not rolsuper order by 1',
  );
  const roles = rows.flat();
  if (roles.length === 0) return;
  await sql(wire, roles.map((role) => `alter role ${role} noreplication`).join(';'));
  warn(
    `note: in this branch, these roles may not replicate, because a base backup has unmasked rows: ${roles.join(', ')}`,
  );
}

export async function warnIfPrivileged(
  wire: Wire,
  role: string,
  warn: (line: string) => void,
): Promise<void> {
  const found = await sql(
    wire,
    `select 1 from pg_authid r where rolname = ${pg.escapeLiteral(role)} and rolname <> session_user and ${IS_PRIVILEGED}`,
  );
  if (found.length > 0)
    warn(
      `warning: role "${role}" can read what the init SQL has masked: it is or can become a superuser, or may replicate or read the server's files. Revoke that in the script`,
    );
}
