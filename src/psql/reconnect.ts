/** Connections of a psql session: opening one, and finding a server again when it is gone. */
import { localeEncoding } from '../pgwire/text/encoding.js';
import type { ResolvedConnection } from '../pgwire/client/options.js';
import { isDbError } from '../base/errors.js';
import { EXIT_LOST, PsqlExit, type Session } from './session.js';
import { BEFORE_SESSION, formatServerMessage } from '../pgwire/client/server-message.js';
import { takeOver, Wire } from '../pgwire/client/wire.js';
import { connect } from '../pgwire/client/connect.js';

/**
 * Connects, asking for a password where the session allows it; the server
 * and the password that worked are kept in `target`. Throws PSQL_CONNECT.
 */
export async function openWire(session: Session, target: ResolvedConnection): Promise<Wire> {
  const wires: Wire[] = []; // one for each attempt: a password may have to be asked for
  const always = session.passwordMode === 'always';
  const client = await connect(target, {
    forcePassword: always,
    neverPassword: session.passwordMode === 'never',
    askPassword: async (user) => {
      const answer = await session.ask(always ? 'Password: ' : `Password for user ${user}: `, false);
      return answer ?? '';
    },
    clientEncoding: clientEncoding(session, target),
    onClient: (attempt) => {
      const wire = Wire.attach(attempt);
      // Notices during start-up are shown in the default format, whatever the session's settings.
      wire.onIdleNotice = (notice) =>
        session.writeError(`${formatServerMessage(notice, null, false, BEFORE_SESSION)}\n`);
      wires.push(wire);
    },
    warn: (message) => session.writeError(`${message}\n`),
  });
  const wire = wires.find((attempt) => attempt.client === client)!;
  takeOver(wire);
  return wire;
}

/**
 * The client encoding to ask for: at a terminal the locale's, unless
 * the environment names one; else what the connection string says.
 */
function clientEncoding(session: Session, { parameters }: ResolvedConnection): string | null {
  const { env } = session.io;
  const given = session.notTty || env['PGCLIENTENCODING'] !== undefined ? parameters.client_encoding : 'auto';
  return (given === 'auto' ? localeEncoding(env) : given) ?? null;
}

/**
 * The server to connect to again: `target`, or the present primary of the cluster when the session had found
 * its server on its own, because another compute may be the primary by now.
 */
export function afterFailover(session: Session, target: ResolvedConnection): ResolvedConnection {
  const before = session.fallback;
  if (!before || target.host !== before.host || target.port !== before.port) return target;
  const now = session.findFallback() ?? before;
  session.fallback = now;
  const { host, port } = now;
  return { ...target, host, port, servers: [{ host, hostaddr: null, port }] };
}

const SERVER_GONE =
  'server closed the connection unexpectedly\n\tThis probably means the server terminated abnormally\n\tbefore or while processing the request.';

/**
 * After the server went away: a script ends with status 2; at a prompt we try once to reconnect, and
 * otherwise continue without a connection.
 */
export async function serverGone(session: Session): Promise<void> {
  session.info(SERVER_GONE);
  if (!session.isInteractive) {
    session.error('connection to server was lost');
    throw new PsqlExit(EXIT_LOST);
  }
  session.writeError('The connection to the server was lost. Attempting reset: ');
  const target = afterFailover(session, session.target!);
  try {
    const wire = await openWire(session, target);
    session.writeError('Succeeded.\n');
    session.adopt(wire, target);
  } catch (err) {
    if (!isDbError(err)) throw err;
    session.writeError('Failed.\n');
    session.disown();
  }
}
