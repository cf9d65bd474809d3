/** Passwords hashed as libpq hashes them, for \password and for logging in (RFC 5802, 5803, 7677). */
import crypto from 'node:crypto';
import type pg from 'pg';
import { bytesOf } from '../text/text.js';
import { saslPrepare } from './sasl-prepare.js';

/** Makes a SCRAM-SHA-256 verifier as pg_authid stores it: the server never gets to see the password. */
export function scramVerifier(
  password: string,
  iterations: number,
  salt: Buffer = crypto.randomBytes(16),
): string {
  const { storedKey, serverKey } = scramKeys(password, salt, iterations);
  return `SCRAM-SHA-256$${iterations}:${salt.toString('base64')}$${storedKey.toString('base64')}:${serverKey.toString('base64')}`;
}

export function md5Verifier(password: string, user: string): string {
  return `md5${crypto
    .createHash('md5')
    .update(bytesOf(password + user))
    .digest('hex')}`;
}

/** Members of pg's client that its type declarations leave out. */
interface ScramClient {
  saslSession: { clientNonce: string; serverSignature: string };
  connection: pg.Connection & { sendSCRAMClientFinalMessage(response: string): void };
}

/**
 * Replaces the proof of a client that is about to log in. The pg package normalizes every password, even one
 * that PostgreSQL uses unchanged (with an emoji, say). The rest of the exchange, and all its checks, stay the
 * package's.
 */
export function proveAsLibpq(client: pg.Client, password: string): void {
  const scram = client as unknown as ScramClient;
  const { connection } = scram;
  const send = connection.sendSCRAMClientFinalMessage.bind(connection);
  connection.once('authenticationSASLContinue', ({ data: challenge }: { data: string }) => {
    connection.sendSCRAMClientFinalMessage = (response): void => {
      const fields = new Map(challenge.split(',').map((field) => [field[0], field.slice(2)]));
      const keys = scramKeys(password, Buffer.from(fields.get('s')!, 'base64'), Number(fields.get('i')));
      const unproven = response.slice(0, response.lastIndexOf(',p='));
      const exchange = `n=*,r=${scram.saslSession.clientNonce},${challenge},${unproven}`;
      const proof = hmac(keys.storedKey, exchange).map((byte, i) => byte ^ keys.clientKey[i]!);
      scram.saslSession.serverSignature = hmac(keys.serverKey, exchange).toString('base64');
      send(`${unproven},p=${Buffer.from(proof).toString('base64')}`);
    };
  });
}

function scramKeys(
  password: string,
  salt: Buffer,
  iterations: number,
): Record<'clientKey' | 'storedKey' | 'serverKey', Buffer> {
  const salted = crypto.pbkdf2Sync(bytesOf(saslPrepare(password)), salt, iterations, 32, 'sha256');
  const clientKey = hmac(salted, 'Client Key');
  const storedKey = crypto.createHash('sha256').update(clientKey).digest();
  return { clientKey, storedKey, serverKey: hmac(salted, 'Server Key') };
}

function hmac(key: Buffer, text: string): Buffer {
  return crypto.createHmac('sha256', key).update(text).digest();
}
