/**
 * TLS on both sides of a gateway that serves all branches. It has to end the client's TLS itself, because the
 * option that names a branch is inside, and must be removed before PostgreSQL sees it.
 */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import tls from 'node:tls';
import { DbError, errorMessage } from '../engine/errors.js';
import { isLoopback } from '../net/security/tls.js';
import { serverLeg } from './branch-choice.js';
import type { GatewayCertificate, LoadedCertificate } from './certificate.js';
import { Client } from './client.js';
import { isSslRequest, SSL_REQUEST_PACKET, type Opening, type Refusal } from '../pgwire/startup.js';

const ALPN = 'postgresql';
/** GSSAPI, TLS, and then the packet that counts. */
const OPENINGS_MAX = 3;

/** A client whose startup packet or cancel request has arrived. */
export interface Greeted {
  /** With TLS, it reads the decrypted bytes. */
  readonly client: Client;
  readonly opening: Opening;
  /** The certificate that it has seen; null without TLS. */
  readonly certificate: LoadedCertificate | null;
  readonly serverName: string | null;
}

/** Negotiates encryption with a client. Null: it has gone, is too slow, or breaks the protocol. */
export async function greet(
  client: Client,
  own: GatewayCertificate | null,
  timeoutMs: number,
): Promise<Greeted | null> {
  for (let i = 0; i < OPENINGS_MAX; i++) {
    const opening = await client.opening(timeoutMs);
    if (opening === null) return null;
    if (opening.kind === 'startup' || opening.kind === 'cancel')
      return { client, opening, certificate: null, serverName: null };
    const isDirect = opening.kind === 'tls';
    if (own && (isDirect || isSslRequest(opening)))
      return greetOverTls(client, opening, own.current, timeoutMs);
    if (isDirect) return null;
    client.decline(opening);
  }
  return null;
}

async function greetOverTls(
  plain: Client,
  request: Opening,
  certificate: LoadedCertificate,
  timeoutMs: number,
): Promise<Greeted | null> {
  const isDirect = request.kind === 'tls';
  const received = plain.handOn();
  if (isDirect) plain.socket.unshift(received);
  // Bytes behind the request were not encrypted, so anybody may have put them there.
  else if (received.length > request.packet.length) return null;
  else plain.socket.write('S');
  const options = { isServer: true, secureContext: certificate.context, ALPNProtocols: [ALPN] };
  const socket = new tls.TLSSocket(plain.socket, options);
  socket.on('error', () => socket.destroy()); // 'close' follows
  const client = new Client(socket);
  const opening = await client.opening(timeoutMs);
  if (opening?.kind !== 'startup' && opening?.kind !== 'cancel') return null;
  if (isDirect && socket.alpnProtocol !== ALPN) return null;
  const { servername } = socket as tls.TLSSocket & { servername?: string | false };
  return { client, opening, certificate, serverName: servername || null };
}

/**
 * Connects to a server for a client that has seen `certificate`, as serverLeg() says. A sleeping server
 * answers only when it is awake. Throws GATEWAY_CONNECT.
 */
export async function connectForTls(
  connect: () => Promise<Socket>,
  certificate: LoadedCertificate,
  signal: AbortSignal,
): Promise<Socket | Refusal> {
  const socket = await connect();
  const { localAddress, remoteAddress = '' } = socket;
  const secure = await startTls(socket, signal);
  const shown = secure?.getPeerX509Certificate()?.raw;
  const leg = serverLeg(
    shown === undefined ? 'none' : shown.equals(certificate.der) ? 'same' : 'other',
    isLoopback(remoteAddress) || localAddress === remoteAddress,
  );
  if (leg === 'tls') return secure!;
  if (leg === 'plain' && !secure) return socket;
  (secure ?? socket).destroySoon();
  return leg === 'plain' ? connect() : leg;
}

/** Null: the server declines, and the connection can be used in plain text. */
async function startTls(socket: Socket, signal: AbortSignal): Promise<tls.TLSSocket | null> {
  try {
    socket.write(SSL_REQUEST_PACKET);
    await once(socket, 'readable', { signal });
    const answer = (socket.read() as Buffer | null)?.toString('latin1');
    if (answer === 'N') return null;
    if (answer !== 'S') throw new Error('it did not answer the request for TLS');
    // The caller compares the certificate itself.
    const secure = tls.connect({ socket, rejectUnauthorized: false, ALPNProtocols: [ALPN] });
    secure.on('error', () => secure.destroy()); // 'close' follows
    await once(secure, 'secureConnect', { signal });
    return secure;
  } catch (cause) {
    socket.destroy();
    throw new DbError('GATEWAY_CONNECT', `could not begin TLS with a server: ${errorMessage(cause)}`, {
      reaction: 'retry',
      cause,
    });
  }
}
