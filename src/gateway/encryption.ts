/**
 * TLS on both sides of a gateway that serves all branches. It has to end the client's TLS itself, because the
 * option that names a branch is inside, and must be removed before PostgreSQL sees it.
 */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import tls from 'node:tls';
import { DbError, errorMessage } from '../base/errors.js';
import { serverLeg } from './branch-choice.js';
import type { CertificateSource, LoadedCertificate } from './certificate.js';
import { Client } from './client.js';
import { isOnThisHost, type EndedTls } from './origin.js';
import { WEAK_TLS } from './unmet-rules.js';
import { isSslRequest, SSL_REQUEST_PACKET, type Opening, type Refusal } from '../pgwire/startup.js';

const ALPN = 'postgresql';
/** GSSAPI, TLS, and then the packet that counts. */
const OPENINGS_MAX = 3;
/** The default ciphers of TLS 1.2, for a server that has no later version. */
const OLDER_CIPHERS = tls.DEFAULT_CIPHERS.replace(/TLS_\w+:?/g, '');

/** A client whose startup packet or cancel request has arrived. */
export interface Greeted {
  /** With TLS, it reads the decrypted bytes. */
  readonly client: Client;
  readonly opening: Opening;
  /** The certificate that it has seen; null without TLS. */
  readonly certificate: LoadedCertificate | null;
  readonly serverName: string | null;
  /** It has asked for TLS in vain. */
  readonly wasDeclined: boolean;
}

/** Negotiates encryption with a client. Null: it has gone, is too slow, or breaks the protocol. */
export async function greet(
  client: Client,
  certificates: CertificateSource,
  timeoutMs: number,
): Promise<Greeted | null> {
  let wasDeclined = false;
  for (let i = 0; i < OPENINGS_MAX; i++) {
    const opening = await client.opening(timeoutMs);
    if (opening === null) return null;
    if (opening.kind === 'startup' || opening.kind === 'cancel')
      return { client, opening, certificate: null, serverName: null, wasDeclined };
    const isDirect = opening.kind === 'tls';
    if (isDirect || isSslRequest(opening)) {
      const certificate = certificates.current;
      if (certificate) return greetOverTls(client, opening, certificate, timeoutMs);
      wasDeclined = true;
    }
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
  return { client, opening, certificate, serverName: servername || null, wasDeclined: false };
}

/**
 * Connects to a server for a client whose TLS has ended here, as serverLeg() says.
 * Throws GATEWAY_CONNECT.
 */
export async function connectForTls(
  connect: () => Promise<Socket | Refusal>,
  ended: EndedTls,
  signal: AbortSignal,
): Promise<Socket | Refusal> {
  const socket = await connect();
  if ('sqlstate' in socket) return socket;
  const isNear = isOnThisHost(socket);
  const secure = await startTls(socket, ended, signal);
  if (secure && 'sqlstate' in secure) return secure;
  const shown = secure?.getPeerX509Certificate()?.raw;
  const leg = serverLeg(
    shown === undefined ? 'none' : shown.equals(ended.certificate.der) ? 'same' : 'other',
    isNear,
  );
  if (leg === 'tls') return secure!;
  if (leg === 'plain' && !secure) return socket;
  (secure ?? socket).destroySoon();
  return leg === 'plain' ? connect() : leg;
}

/**
 * Offers the server no more than the client has, so that its settings for versions and ciphers decide. Its key
 * may be of another type than the gateway's.
 */
function noStrongerThan({ version, cipher }: Pick<EndedTls, 'version' | 'cipher'>): tls.ConnectionOptions {
  if (version === 'TLSv1.3') return { ciphers: `${cipher}:${OLDER_CIPHERS}` };
  const ciphers = ['-RSA-', '-ECDSA-'].map((type) => cipher.replace(/-(RSA|ECDSA)-/, type));
  return { maxVersion: version, ciphers: ciphers.join(':') };
}

/** Null: the server declines, and the connection can be used in plain text. */
export async function startTls(
  socket: Socket,
  ended: Pick<EndedTls, 'version' | 'cipher'>,
  signal: AbortSignal,
): Promise<tls.TLSSocket | Refusal | null> {
  try {
    socket.write(SSL_REQUEST_PACKET);
    await once(socket, 'readable', { signal });
    const answer = (socket.read() as Buffer | null)?.toString('latin1');
    if (answer === 'N') return null;
    if (answer !== 'S') throw new Error('it did not answer the request for TLS');
    // The caller compares the certificate itself.
    const secure = tls.connect({
      socket,
      rejectUnauthorized: false,
      ALPNProtocols: [ALPN],
      ...noStrongerThan(ended),
    });
    secure.on('error', () => secure.destroy()); // 'close' follows
    await once(secure, 'secureConnect', { signal });
    return secure;
  } catch (cause) {
    socket.destroy();
    if (/alert (protocol version|handshake failure)/.test(errorMessage(cause))) return WEAK_TLS;
    throw new DbError('GATEWAY_CONNECT', `could not begin TLS with a server: ${errorMessage(cause)}`, {
      reaction: 'retry',
      cause,
    });
  }
}
