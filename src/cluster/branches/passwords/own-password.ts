/**
 * A branch's own password as the registry stores it. It is needed again for the URL and for each reset, so it
 * is encrypted with the cluster's secret, which every host has.
 */
import { randomBytes } from 'node:crypto';
import { DbError } from '../../../base/errors.js';
import { openSealed, sealContent } from '../../../engine/pages/effects/files.js';
import { loadFileSecret } from '../../../net/security/secret.js';
import { Cluster } from '../../records/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import type { OwnPassword } from '../../records/branch-entries.js';

const RANDOM_BYTES = 18;
const PASSWORD_BYTES_MAX = 256;
/** PostgreSQL's NAMEDATALEN - 1. */
const IDENTIFIER_BYTES_MAX = 63;
const PURPOSE = 'password of a branch';

/** `wanted`: true for a random one. `role`: by default the superuser. Throws USAGE_PASSWORD, USAGE_NAME. */
export function sealPassword(home: string, wanted: true | string, role?: string): OwnPassword {
  const password = wanted === true ? randomBytes(RANDOM_BYTES).toString('hex') : wanted;
  if (!isText(password, PASSWORD_BYTES_MAX))
    throw new DbError('USAGE_PASSWORD', 'a password must have 1 to 256 bytes, and no control characters');
  if (role !== undefined) assertIdentifier('role', role);
  const sealed = sealContent(secretOf(home), PURPOSE, Buffer.from(password));
  return {
    role: role ?? Cluster.use(home, ({ manifest }) => manifest.volume.superuser),
    sealed: sealed.toString('base64'),
  };
}

/** Throws VOLUME_SEALED. */
export function openPassword(home: string, { sealed }: OwnPassword): string {
  return openSealed(secretOf(home), PURPOSE, Buffer.from(sealed, 'base64')).toString();
}

/** Throws USAGE_NAME. */
export function assertIdentifier(what: 'role' | 'database', name: string): void {
  if (!isText(name, IDENTIFIER_BYTES_MAX))
    throw new DbError(
      'USAGE_NAME',
      `the name of a ${what} must have 1 to 63 bytes, and no control characters`,
    );
}

function isText(text: string, bytesMax: number): boolean {
  return /^[^\p{Cc}\p{Cs}]+$/u.test(text) && Buffer.byteLength(text) <= bytesMax;
}

function secretOf(home: string): Buffer {
  return loadFileSecret(clusterLayout(home).secret);
}
