/** Tells whether a text is the present password of main's superuser, whatever pg_hba.conf would accept. */
import { timingSafeEqual } from 'node:crypto';
import { DbError } from '../../base/errors.js';
import { md5Verifier, scramVerifier } from '../../pgwire/client/password.js';
import { inSession } from '../computes/own-session.js';
import { sql } from '../computes/wire-sql.js';
import { defaultServer } from '../default-server.js';

const VERIFIER = `select rolpassword from pg_authid
  where rolname = current_user and coalesce(rolvaliduntil > now(), true)`;

/** Throws CLUSTER_NOT_RUNNING and PSQL_CONNECT if no compute of this host answers. */
export async function isSuperuserPassword(home: string, password: string): Promise<boolean> {
  const server = defaultServer(home);
  if (!server) throw new DbError('CLUSTER_NOT_RUNNING', 'this host has no compute');
  const [row] = await inSession(server, null, (wire) => sql(wire, VERIFIER));
  const stored = row?.[0] ?? '';
  const [, iterations, salt] = /^SCRAM-SHA-256\$(\d+):([^$]+)\$/.exec(stored) ?? [];
  const made = salt
    ? scramVerifier(password, Number(iterations), Buffer.from(salt, 'base64'))
    : md5Verifier(password, server.user);
  return made.length === stored.length && timingSafeEqual(Buffer.from(made), Buffer.from(stored));
}
