/** What PostgreSQL's rules ask about a client: its address, and its encryption. */
import type { Socket } from 'node:net';
import { TLSSocket, type SecureVersion } from 'node:tls';
import { isLoopback } from '../net/security/tls.js';
import type { ClientAddress } from '../pgwire/forwarding.js';
import type { LoadedCertificate } from './certificate.js';

/** A client's TLS that ends at the gateway. */
export interface EndedTls {
  readonly certificate: LoadedCertificate;
  readonly version: SecureVersion;
  readonly cipher: string;
}

export interface Origin extends ClientAddress {
  readonly tls: EndedTls | null;
  /** It has asked for TLS, and the gateway had no certificate. */
  readonly wasDeclined?: boolean;
  /** Its first packet. */
  readonly packet?: Buffer;
}

type Ends = Pick<Socket, 'localAddress' | 'remoteAddress'>;

/** `certificate`: the one that it has seen if the socket has TLS. Null: the client has gone. */
export function originOf(socket: Socket, certificate: LoadedCertificate | null): Origin | null {
  const { remoteAddress, remotePort: port } = socket;
  if (socket.destroyed || remoteAddress === undefined || port === undefined) return null;
  const tls =
    certificate && socket instanceof TLSSocket
      ? { certificate, version: socket.getProtocol() as SecureVersion, cipher: socket.getCipher().name }
      : null;
  return { address: bare(remoteAddress), port, tls };
}

export function isOnThisHost({ localAddress, remoteAddress = '' }: Ends): boolean {
  return isLoopback(remoteAddress) || localAddress === remoteAddress;
}

/**
 * The address that a server would see if the client connected to it directly. Another host's rules for loopback
 * addresses are not meant for the accounts of this one.
 */
export function addressFor(toServer: Ends, address: string): string {
  return isLoopback(address) && !isOnThisHost(toServer) ? bare(toServer.localAddress ?? '') : address;
}

/** A socket for both families shows IPv4 addresses as IPv6 ones, which rules for IPv4 would not match. */
export function bare(address: string): string {
  return address.replace(/^::ffff:(?=.*\.)|%.*/gi, '');
}
