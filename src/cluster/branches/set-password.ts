/** The statements that give a branch its own password, in place of all that it has inherited. */
import { createHash } from 'node:crypto';
import pg from 'pg';
import { DbError } from '../../engine/errors.js';
import { scramVerifier } from '../../psql/connection/password.js';
import type { Wire } from '../../psql/connection/wire.js';
import { sql } from '../computes/wire-sql.js';
import { openPassword } from './own-password.js';
import type { OwnPassword } from './registry.js';

/** The server gets only a verifier, but even that allows guessing, so no log or view may show it. */
const UNLOGGED = [
  'log_statement = none',
  'log_min_duration_statement = -1',
  'log_min_duration_sample = -1',
  'log_transaction_sample_rate = 0',
  'log_min_error_statement = panic',
  'track_activities = off',
  'compute_query_id = off',
];

/** The salt is the same at each reset, so a verifier shows whether it is this branch's. */
function saltOf({ sealed }: OwnPassword): Buffer {
  return createHash('sha256').update(sealed).digest().subarray(0, 16);
}

/**
 * Removes the passwords of all roles, because they also open the source, and a superuser can read their
 * hashes. Data that already has the branch's password comes from its own history, and stays as it is.
 */
export async function removeInheritedPasswords(wire: Wire, own: OwnPassword): Promise<void> {
  const salt = pg.escapeLiteral(`:${saltOf(own).toString('base64')}$`);
  await sql(
    wire,
    `update pg_catalog.pg_authid set rolpassword = null where rolpassword is not null
     and not exists (select from pg_catalog.pg_authid where pg_catalog.strpos(rolpassword, ${salt}) > 0)`,
  );
}

/** A write quorum has it, and all earlier commits, on return. Throws USAGE_PASSWORD, SQL_FAILED. */
export async function setOwnPassword(wire: Wire, home: string, own: OwnPassword): Promise<void> {
  const settings = [...UNLOGGED, 'synchronous_commit = on'].map((setting) => `set ${setting};`);
  const [row] = await sql(
    wire,
    `${settings.join(' ')} select pg_catalog.current_setting('scram_iterations')
     from pg_catalog.pg_authid where rolname = ${pg.escapeLiteral(own.role)}`,
  );
  if (!row)
    throw new DbError('USAGE_PASSWORD', `role "${own.role}" does not exist in the branch`, {
      hint: 'Name a role of its parent, or create the role with --init-sql.',
    });
  const verifier = scramVerifier(openPassword(home, own), Number(row[0]), saltOf(own));
  await sql(
    wire,
    `alter role ${pg.escapeIdentifier(own.role)} login password ${pg.escapeLiteral(verifier)} valid until 'infinity'`,
  );
}
