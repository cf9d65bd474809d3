/**
 * Asks PostgreSQL whether it would admit a client of the API as the superuser. It is told the client's address as a
 * gateway would tell it, so pg_hba.conf applies exactly as on PostgreSQL's own port.
 */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { TLSSocket, type SecureVersion } from 'node:tls';
import pg from 'pg';
import { DbError } from '../../base/errors.js';
import { within } from '../../base/time/waiting.js';
import type { SuperuserLogin } from '../../cluster/catalog/superuser-password.js';
import { startTls } from '../../gateway/encryption.js';
import { bare } from '../../gateway/origin.js';
import { connectAs } from '../../gateway/reach.js';
import { proveAsLibpq } from '../../pgwire/client/password.js';
import { RelayedConnection } from '../../pgwire/client/server-connection.js';
import { int32, message } from '../../pgwire/frames.js';
import type { Refusal } from '../../pgwire/startup.js';
import { sqlstateOf } from '../../postgres/some-database.js';

const LOGIN_MS = 30_000;
const PROTOCOL_3_0 = 3 << 16;
/** The class of SQLSTATEs for a refused login. */
const INVALID_AUTHORIZATION = '28';

type Login = SuperuserLogin & { readonly password: string };

/** Returns PostgreSQL's reason if it refuses the login, and null if it admits it. Throws GATEWAY_CONNECT. */
export function loginRefusal(login: Login, client: Socket): Promise<string | null> {
  return within(LOGIN_MS, [], async (over) => {
    const socket = await connectFor(login, client, over);
    if ('sqlstate' in socket) return socket.message;
    over.addEventListener('abort', () => socket.destroy());
    const { user, password, database } = login;
    const words = ['user', user, 'database', database, 'application_name', 'aurora api', '', ''];
    const startup = message('', int32(PROTOCOL_3_0), Buffer.from(words.join('\0')));
    const session = new pg.Client({
      ...{ connection: new RelayedConnection(socket, () => socket.write(startup)) },
      user,
      password,
      // Otherwise pg takes these from the environment.
      ...{ ssl: false, sslnegotiation: 'postgres' },
    });
    proveAsLibpq(session, password);
    // The answer is known with this message. What follows may fail for other reasons, such as too many sessions.
    const admitted = once(session.connection, 'authenticationOk').then(() => null);
    session.on('error', () => socket.destroy());
    socket.resume();
    try {
      await Promise.race([admitted, session.connect()]);
      return null;
    } catch (cause) {
      if (sqlstateOf(cause)?.startsWith(INVALID_AUTHORIZATION)) return (cause as Error).message;
      throw new DbError('GATEWAY_CONNECT', `could not log in to ${login.server.name}`, {
        reaction: 'retry',
        cause,
      });
    } finally {
      await session.end();
    }
  });
}

/** The connection has TLS if the client's has and the server offers it, so that "hostssl" and "hostnossl" apply. */
async function connectFor(
  { server, key }: Login,
  client: Socket,
  over: AbortSignal,
): Promise<Socket | Refusal> {
  const origin = { address: bare(client.remoteAddress ?? ''), port: client.remotePort ?? 0, tls: null };
  const socket = await connectAs({ server, origin, key }, over);
  if ('sqlstate' in socket || !(client instanceof TLSSocket)) return socket;
  const used = { version: client.getProtocol() as SecureVersion, cipher: client.getCipher().name };
  return (await startTls(socket, used, over)) ?? socket;
}
