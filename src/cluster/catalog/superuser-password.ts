/** Tells whether a text is the present password of main's superuser, whatever pg_hba.conf would accept. */
import { timingSafeEqual } from 'node:crypto';
import { DbError } from '../../base/errors.js';
import { md5Verifier, scramVerifier } from '../../pgwire/client/password.js';
import { forwardingKey } from '../../pgwire/forwarding.js';
import { loadSecret } from '../../net/security/secret.js';
import { isLoopback } from '../../net/security/tls.js';
import { inSession } from '../computes/own-session.js';
import { sql } from '../computes/wire-sql.js';
import { defaultServer } from '../default-server.js';
import { LOOPBACK } from '../network.js';
import { Cluster } from '../records/cluster.js';

const VERIFIER = `select rolpassword, current_database() from pg_authid
  where rolname = current_user and coalesce(rolvaliduntil > now(), true)`;

/** Where and how the superuser can log in by TCP. */
export interface SuperuserLogin {
  readonly server: { readonly name: string; readonly host: string; readonly port: number };
  /** See forwardingKey(). */
  readonly key: string;
  readonly user: string;
  readonly database: string;
}

/** Null if it is not the password. Throws CLUSTER_NOT_RUNNING and PSQL_CONNECT if no compute of this host answers. */
export async function superuserLogin(home: string, password: string): Promise<SuperuserLogin | null> {
  const server = defaultServer(home);
  if (!server) throw new DbError('CLUSTER_NOT_RUNNING', 'this host has no compute');
  const [row] = await inSession(server, null, (wire) => sql(wire, VERIFIER));
  const stored = row?.[0] ?? '';
  const [, iterations, salt] = /^SCRAM-SHA-256\$(\d+):([^$]+)\$/.exec(stored) ?? [];
  const made = salt
    ? scramVerifier(password, Number(iterations), Buffer.from(salt, 'base64'))
    : md5Verifier(password, server.user);
  if (made.length !== stored.length || !timingSafeEqual(Buffer.from(made), Buffer.from(stored))) return null;
  return Cluster.use(home, ({ layout, manifest }) => {
    const listen = manifest.volume.network?.listen;
    return {
      server: { name: 'main', host: listen && isLoopback(listen) ? listen : LOOPBACK, port: server.port },
      key: forwardingKey(loadSecret(layout.secret)),
      user: server.user,
      database: row![1]!,
    };
  });
}
