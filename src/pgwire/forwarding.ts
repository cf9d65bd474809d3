/**
 * The exchange in which a gateway tells a compute's PostgreSQL the address of its client. It comes before the
 * client's first packet; preload/clients/forwarded.c is the other side. Pure.
 *
 *   request     i32 length, i32 code, 16 random bytes, 40 bytes that name the client's application
 *   challenge   'F', i32 length, u8 whether the server offers TLS, 16 random bytes, proof
 *   origin      the address in 48 bytes and the port in 8, as text that is padded with zeros; proof
 *
 * A proof is the HMAC-SHA-256 of all bytes before it, so it is of no use on another connection.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { HEAD_BYTES, int32, message } from './frames.js';

/** In the range of PostgreSQL's own requests, which no version of its protocol will have. */
const FORWARDING_REQUEST = (1234 << 16) | 16711;
export const NONCE_BYTES = 16;
const PROOF_BYTES = 32;
const CHALLENGE_BYTES = HEAD_BYTES + 1 + NONCE_BYTES + PROOF_BYTES;
const APPLICATION = '\0application_name\0';

export interface ClientAddress {
  readonly address: string;
  readonly port: number;
}

/** PostgreSQL gets this key, and not the cluster's secret, with which it could reach the storage nodes. */
export function forwardingKey(secret: Buffer): string {
  return createHmac('sha256', secret).update('the addresses of forwarded clients').digest('hex');
}

/**
 * `startup`: the client's packet, if it can be read. A sleeping compute's activator looks for the application's name
 * in the first packet, to answer health checks without waking.
 */
export function forwardingRequest(nonce: Buffer, startup?: Buffer): Buffer {
  const name = startup?.toString('latin1').split(APPLICATION)[1]?.split('\0')[0] ?? '';
  return message('', int32(FORWARDING_REQUEST), nonce, padded(APPLICATION + name, 40));
}

/** Null: it is not the challenge of a server that has this key. */
export function readChallenge(
  key: string,
  request: Buffer,
  challenge: Buffer,
): { offersTls: boolean } | null {
  if (challenge.length !== CHALLENGE_BYTES) return null;
  const expected = proof(key, request, challenge.subarray(0, -PROOF_BYTES));
  if (!timingSafeEqual(expected, challenge.subarray(-PROOF_BYTES))) return null;
  return { offersTls: challenge[HEAD_BYTES] === 1 };
}

export function originMessage(
  key: string,
  request: Buffer,
  challenge: Buffer,
  { address, port }: ClientAddress,
): Buffer {
  const origin = Buffer.concat([padded(address, 48), padded(String(port), 8)]);
  return Buffer.concat([origin, proof(key, request, challenge, origin)]);
}

function proof(key: string, ...parts: Buffer[]): Buffer {
  return createHmac('sha256', key).update(Buffer.concat(parts)).digest();
}

function padded(text: string, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  bytes.write(text, 0, length - 1, 'latin1');
  return bytes;
}
