/**
 * The release of PostgreSQL that OpenAurora was last verified with: "config" in package.json names it, and nothing else.
 */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { packageRoot } from '../base/package-root.js';

function verifiedRelease(): string {
  const text = readFileSync(path.join(packageRoot(), 'package.json'), 'utf8');
  return (JSON.parse(text) as { config: { verifiedPostgres: string } }).config.verifiedPostgres;
}

/** Our psql reports that release's version, because scripts test these values. */
export const PSQL_VERSION = verifiedRelease();
const [major, minor] = PSQL_VERSION.split('.').map(Number);
export const PSQL_VERSION_NUM = String(major! * 10000 + minor!);
