/** Reads the files of --ssl-cert and --ssl-key. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { DbError, errorMessage } from '../../base/errors.js';
import type { GivenCertificate } from '../settings.js';
import { readUserText } from '../../base/user-file.js';

/** Returns the certificate with its chain, and the key. Throws USAGE_TLS. */
export function readGiven({ certFile, keyFile }: GivenCertificate): string {
  try {
    const [cert, key] = [readUserText(certFile), readUserText(keyFile)];
    createSecureContext({ cert, key });
    if (!new X509Certificate(cert).checkPrivateKey(createPrivateKey(key)))
      throw new Error('the key is of another certificate');
    return cert === key ? cert : `${cert.trimEnd()}\n${key}`;
  } catch (cause) {
    throw new DbError('USAGE_TLS', `cannot use ${certFile} and ${keyFile}: ${errorMessage(cause)}`, {
      cause,
    });
  }
}
