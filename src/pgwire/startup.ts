/** The first packets of PostgreSQL's protocol, as a server or a proxy reads them. Pure. */
import {
  CANCEL_REQUEST,
  errorFields,
  frameAt,
  GSSENC_REQUEST,
  int32,
  message,
  SSL_REQUEST,
} from './frames.js';

/** The first byte of a direct TLS connection (sslnegotiation=direct). */
export const TLS_HANDSHAKE = 0x16;
/** PostgreSQL's own limit (MAX_STARTUP_PACKET_LENGTH), and the length word, which it does not count. */
export const PACKET_BYTES_MAX = 10_000 + 4;
const HEADER_BYTES = 8;

/**
 * A client's first packet: it asks for a session or for encryption, cancels another session's query, or
 * begins TLS.
 */
export interface Opening {
  readonly kind: 'startup' | 'encryption' | 'cancel' | 'tls';
  /** Its bytes; empty for TLS, which the gateway does not read. */
  readonly packet: Buffer;
}

/** Returns null if more bytes are needed, and 'bad' if this is not PostgreSQL's protocol. */
export function parseOpening(bytes: Buffer): Opening | 'bad' | null {
  if (bytes[0] === TLS_HANDSHAKE) return { kind: 'tls', packet: bytes.subarray(0, 0) };
  if (bytes.length < HEADER_BYTES) return null;
  const length = bytes.readUInt32BE(0);
  if (length < HEADER_BYTES || length > PACKET_BYTES_MAX) return 'bad';
  if (bytes.length < length) return null;
  const code = bytes.readUInt32BE(4);
  const packet = bytes.subarray(0, length);
  if (code === CANCEL_REQUEST) return { kind: 'cancel', packet };
  return { kind: code === SSL_REQUEST || code === GSSENC_REQUEST ? 'encryption' : 'startup', packet };
}

export const SSL_REQUEST_PACKET = message('', int32(SSL_REQUEST));

export function isSslRequest({ packet }: Opening): boolean {
  return packet.equals(SSL_REQUEST_PACKET);
}

/** The process and the secret that a cancel request names, as a session's KeyFinder has them. */
export function keyOfCancel(request: Buffer): string {
  return request.toString('hex', HEADER_BYTES);
}

/** The reason why a client gets no session. */
export interface Refusal {
  readonly sqlstate: string;
  readonly message: string;
  readonly hint?: string;
}

/** Limit of the search for a session's key: the messages before it are few and short. */
const SEARCH_BYTES_MAX = 256 * 1024;
const [NO, TLS, GSS] = [...Buffer.from('NSG')];

/**
 * Finds the key by which a session's queries are cancelled (BackendKeyData) in the server's messages at its
 * start. That can be read only in plain text: once both agree to encrypt, there is nothing to find.
 */
export class KeyFinder {
  /** The key in the session's cancel requests: process and secret, as hexadecimal digits. */
  key: string | null = null;
  /** The fields of the error that came in its place. */
  error: Map<string, string> | null = null;
  private seen = 0;
  private begun = false;
  private rest = Buffer.alloc(0);

  /** Scans the server's bytes as they arrive. Returns true when the search is over. */
  push(chunk: Buffer): boolean {
    this.seen += chunk.length;
    if (this.seen > SEARCH_BYTES_MAX) return true;
    this.rest = Buffer.concat([this.rest, chunk]);
    // Answers to requests for encryption are single bytes, before any message.
    while (!this.begun && this.rest.length > 0) {
      const [answer] = this.rest;
      if (answer === TLS || answer === GSS) return true;
      if (answer === NO) this.rest = this.rest.subarray(1);
      else this.begun = true;
    }
    for (
      let frame;
      (frame = frameAt(this.rest, 0, SEARCH_BYTES_MAX));
      this.rest = this.rest.subarray(frame.end)
    ) {
      if (frame === 'bad') return true;
      if (frame.type === 'K') this.key = frame.body.toString('hex');
      if (frame.type === 'E') this.error = errorFields(frame.body);
      if (frame.type === 'K' || frame.type === 'Z' || frame.type === 'E') return true;
    }
    return false;
  }
}
