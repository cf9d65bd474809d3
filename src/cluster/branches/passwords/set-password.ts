/** The statements that give a branch its own password. */
import { createHash } from 'node:crypto';
import pg from 'pg';
import { DbError } from '../../../base/errors.js';
import { scramVerifier } from '../../../pgwire/client/password.js';
import type { Wire } from '../../../pgwire/client/wire.js';
import { sql } from '../../computes/wire-sql.js';
import { openPassword } from './own-password.js';
import type { OwnPassword } from '../../records/branch-entries.js';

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

/**
 * An expression for a row `r` of pg_authid: the role is, or can become, one that reads the server's files or
 * runs programs. All branches run under one account, so that is a way into main.
 */
export const IS_PRIVILEGED = `exists (select from pg_authid p where pg_has_role(r.oid, p.oid, 'member') and (
  p.rolsuper or p.rolreplication
  or p.rolname in ('pg_execute_server_program', 'pg_read_server_files', 'pg_write_server_files')))`;

/** The salt is the same at each reset, so a verifier shows whether it is this branch's. */
export function saltOf({ sealed }: OwnPassword): Buffer {
  return createHash('sha256').update(sealed).digest().subarray(0, 16);
}

/** A write quorum has it, and all earlier commits, on return. Throws USAGE_PASSWORD, SQL_FAILED. */
export async function setOwnPassword(wire: Wire, home: string, own: OwnPassword): Promise<void> {
  const isPrivileged = async (role: string): Promise<boolean | null> => {
    const [row] = await sql(
      wire,
      `select ${IS_PRIVILEGED} from pg_authid r where rolname = ${pg.escapeLiteral(role)}`,
    );
    return row ? row[0] === 't' : null;
  };
  if ((await isPrivileged(own.role)) === null)
    throw new DbError('USAGE_PASSWORD', `role "${own.role}" does not exist in the branch`, {
      hint: 'Name a role of its parent, or create the role with --init-sql.',
    });
  for (const other of own.others ?? []) {
    const now = await isPrivileged(other.role);
    if (now === null || (now && other.isOrdinary)) continue;
    await sql(
      wire,
      `alter role ${pg.escapeIdentifier(other.role)} ${await passwordClause(wire, home, other)}`,
    );
  }
  await sql(
    wire,
    `alter role ${pg.escapeIdentifier(own.role)} login ${await passwordClause(wire, home, own)}`,
  );
}

/** Returns the end of a CREATE ROLE or ALTER ROLE that sets a password, and prepares the session for it. */
export async function passwordClause(wire: Wire, home: string, stored: OwnPassword): Promise<string> {
  const settings = [...UNLOGGED, 'synchronous_commit = on'].map((setting) => `set ${setting};`);
  const [row] = await sql(wire, `${settings.join(' ')} show scram_iterations`);
  const verifier = scramVerifier(openPassword(home, stored), Number(row![0]), saltOf(stored));
  return `password ${pg.escapeLiteral(verifier)} valid until 'infinity'`;
}

/** Tells which password a role has. */
export async function hasPassword(
  wire: Wire,
  role: string,
  stored: OwnPassword | undefined,
): Promise<'stored' | 'another' | 'none'> {
  const [row] = await sql(
    wire,
    `select rolpassword from pg_authid where rolname = ${pg.escapeLiteral(role)}`,
  );
  const verifier = row?.[0] ?? null;
  if (verifier === null) return 'none';
  return stored && verifier.includes(`:${saltOf(stored).toString('base64')}$`) ? 'stored' : 'another';
}
