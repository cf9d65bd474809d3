/**
 * The file with the certificate and key that all of a host's PostgreSQL servers show to clients, if `aurora serve` has
 * put one there. It is not stored in the volume, because branches and restores would keep an old one.
 */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { homeOfBranch, type ClusterLayout } from '../directory/layout.js';
import type { VolumeInfo } from '../records/manifest.js';

/** It is outside tls/, which PostgreSQL's account may be unable to enter. */
export function sslFile(home: string): string {
  return path.resolve(home, 'ssl.pem');
}

/** Returns the settings for PostgreSQL's command line; none without the file. */
export function sslSettings(layout: ClusterLayout, { isBranch }: VolumeInfo): Record<string, string> {
  const file = sslFile(isBranch ? homeOfBranch(layout) : layout.root);
  return existsSync(file) ? { ssl: 'on', ssl_cert_file: file, ssl_key_file: file } : {};
}
