/**
 * The token with which a new host joins, and the invitation that it decrypts. The storage nodes hold the
 * encrypted invitation; the token contains their addresses, and the invitation's id and key. So a token is
 * short, the nodes cannot read the invitation, and an attacker cannot replace it.
 */
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { DbError } from '../../../base/errors.js';
import type { Configuration } from '../../../engine/quorum/types.js';
import { addressText } from '../../../net/routes.js';
import type { Endpoint } from '../../../net/storage-client.js';
import { endpointOf } from '../../../storage/config.js';
import type { PendingRestore } from '../../../storage/import/pending-restore.js';
import type { VolumeInfo } from '../../records/manifest.js';

/** The daemons that a new host can get. */
export const HOST_PARTS = ['storage', 'compute'] as const;
export type HostPart = (typeof HOST_PARTS)[number];

export interface Invitation {
  readonly parts: readonly HostPart[];
  /** The name of the compute; null: derived from the host's address. */
  readonly name: string | null;
  readonly volume: Pick<
    VolumeInfo,
    | 'volumeId'
    | 'systemId'
    | 'superuser'
    | 'createdAt'
    | 'redoVerify'
    | 'leaveOut'
    | 'historyMs'
    | 'isSpread'
    | 'postgresMajor'
  >;
  /** The major version of main, which is not that volume after an upgrade. Absent: 18. */
  readonly mainMajor?: number | undefined;
  readonly configuration: Configuration;
  readonly settled: number;
  readonly retired: readonly string[];
  /** The text of the secret's file. */
  readonly secret: string;
  /** The certificate authority's files, by name. */
  readonly authority: Readonly<Record<string, string>>;
  /** Present while a restore on several hosts waits for some of them. */
  readonly restore?: PendingRestore | undefined;
}

export interface Token {
  readonly id: string;
  readonly key: Buffer;
  /** Storage nodes that have the invitation. */
  readonly nodes: readonly Endpoint[];
}

const PREFIX = 'aurora-';
const ID_BYTES = 8;
const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const CIPHER = 'aes-256-gcm';

/** Creates a token without addresses, which are known only once nodes have accepted the invitation. */
export function newToken(): Omit<Token, 'nodes'> {
  return { id: randomBytes(ID_BYTES).toString('hex'), key: randomBytes(KEY_BYTES) };
}

export function tokenText({ id, key, nodes }: Token): string {
  const secret = Buffer.concat([Buffer.from(id, 'hex'), key]).toString('base64url');
  return `${PREFIX}${secret}@${nodes.map(addressText).join(',')}`;
}

/** Throws USAGE_TOKEN. */
export function parseToken(text: string): Token {
  const [, secret = '', addresses = ''] = /^aurora-([A-Za-z0-9_-]+)@(\S+)$/.exec(text.trim()) ?? [];
  const bytes = Buffer.from(secret, 'base64url');
  const nodes = addresses.split(',').map(endpointOf);
  if (bytes.length !== ID_BYTES + KEY_BYTES || nodes.includes(null))
    throw new DbError('USAGE_TOKEN', 'invalid or incomplete token', {
      hint: 'Copy the whole line that "aurora token create" printed on a host of the cluster.',
    });
  return {
    id: bytes.subarray(0, ID_BYTES).toString('hex'),
    key: bytes.subarray(ID_BYTES, ID_BYTES + KEY_BYTES),
    nodes: nodes as Endpoint[],
  };
}

export function seal({ id, key }: Pick<Token, 'id' | 'key'>, invitation: Invitation): Buffer {
  const nonce = randomBytes(NONCE_BYTES);
  const cipher = createCipheriv(CIPHER, key, nonce).setAAD(Buffer.from(id));
  const text = Buffer.concat([cipher.update(JSON.stringify(invitation), 'utf8'), cipher.final()]);
  return Buffer.concat([nonce, cipher.getAuthTag(), text]);
}

/** Throws USAGE_TOKEN when it was not sealed with this token. */
export function unseal({ id, key }: Pick<Token, 'id' | 'key'>, sealed: Buffer): Invitation {
  try {
    const decipher = createDecipheriv(CIPHER, key, sealed.subarray(0, NONCE_BYTES))
      .setAAD(Buffer.from(id))
      .setAuthTag(sealed.subarray(NONCE_BYTES, NONCE_BYTES + TAG_BYTES));
    const text = Buffer.concat([decipher.update(sealed.subarray(NONCE_BYTES + TAG_BYTES)), decipher.final()]);
    return JSON.parse(text.toString('utf8')) as Invitation;
  } catch (cause) {
    throw new DbError('USAGE_TOKEN', 'the token does not open the invitation that a storage node sent', {
      hint: 'Make another one: aurora token create',
      cause,
    });
  }
}
