/** A certificate for a server of a test. Needs openssl. */
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import type { CertificateFiles } from '../../src/api/server/serve.js';

export async function selfSigned(directory: string, address: string): Promise<CertificateFiles> {
  const files = { certFile: path.join(directory, 'server.crt'), keyFile: path.join(directory, 'server.key') };
  await promisify(execFile)('openssl', [
    ...'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=test'.split(' '),
    ...['-addext', `subjectAltName=IP:${address}`, '-out', files.certFile, '-keyout', files.keyFile],
  ]);
  return files;
}
