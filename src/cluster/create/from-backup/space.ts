/** Warns before a restore that is unlikely to fit on its disk: it would fail only after hours. */
import { statfs } from 'node:fs/promises';
import { existsSync } from 'node:fs';
import path from 'node:path';
import { readPacks, type BaseManifest } from '../../../archive/base/page-index.js';
import type { Catalog } from '../../../archive/catalog.js';
import { shortBytes } from '../../../terminal/units.js';

/**
 * `volumes`: how many times the volume's pages go to the disk of `dir`, which need not exist yet. Returns null if they
 * may fit. A page store compresses differently from backups, so the estimate is too rough for an error.
 */
export async function spaceWarning(
  { store }: Catalog,
  base: BaseManifest,
  { dir, volumes }: { dir: string; volumes: number },
): Promise<string | null> {
  const packs = await readPacks(store, base);
  const sum = (field: 'bytes' | 'pages'): number => packs.reduce((all, pack) => all + pack[field], 0);
  // Packs of earlier base backups also have pages that this one does not use.
  const neededBytes = Math.round((volumes * base.pages * sum('bytes')) / Math.max(1, sum('pages')));
  let existing = path.resolve(dir);
  while (!existsSync(existing)) existing = path.dirname(existing);
  const { bavail, frsize } = await statfs(existing);
  if (bavail * frsize >= neededBytes) return null;
  return `warning: the restored pages need about ${shortBytes(neededBytes)}, and ${shortBytes(bavail * frsize)} are free in "${existing}"`;
}
