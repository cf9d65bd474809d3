/**
 * The file that tells a storage node of an instant restore where its pages are. It has the credentials and the key, so
 * only its owner can read it, and the node removes it when it has all pages.
 */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { jsonOrNull, removeFile } from '../../base/absent-files.js';
import type { BaseManifest } from '../../archive/base/page-index.js';
import type { StorePlace } from '../../archive/stores/open.js';
import { DbError, errorMessage, isAbsent } from '../../base/errors.js';
import { guard } from '../../base/guards.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { syncPathNow } from '../../base/sync-path.js';

/** fill: the nodes fetch all pages. on-demand: only those that are read, for a cluster that is soon thrown away. */
export type InstantMode = 'fill' | 'on-demand';

export interface PageSourceFile {
  readonly mode: InstantMode;
  readonly place: StorePlace;
  /** The volume that took the base backup. It may be an ancestor of the one that was restored. */
  readonly volumeId: string;
  /** The encryption key, in hexadecimal; null: objects are not encrypted. */
  readonly key: string | null;
  /** The manifest itself may expire. */
  readonly base: Pick<BaseManifest, 'id' | 'lsn' | 'pages' | 'index' | 'packs'>;
  /** The name of this node's pin (archive/pins.ts). */
  readonly pin: string;
}

export const PAGE_SOURCE_FILE = 'instant-restore.json';

/** Null if the node has none. Throws NODE_RESTORE_FILE. */
export function loadPageSource(nodeDir: string): PageSourceFile | null {
  const file = path.join(nodeDir, PAGE_SOURCE_FILE);
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch (cause) {
    if (isAbsent(cause)) return null;
    throw unusablePageSource(nodeDir, errorMessage(cause));
  }
  const source = jsonOrNull<Partial<PageSourceFile>>(text); // the parser's message may quote a secret
  const { mode, place, volumeId, base, pin } = source ?? {};
  const isValid =
    (mode === 'fill' || mode === 'on-demand') &&
    [place?.url, volumeId, base?.id, base?.packs?.name, pin].every((one) => typeof one === 'string') &&
    Array.isArray(base?.index);
  if (guard('damaged file of a restore', !isValid)) throw unusablePageSource(nodeDir, 'it is damaged');
  return source as PageSourceFile;
}

export function unusablePageSource(nodeDir: string, why: string): DbError {
  return new DbError(
    'NODE_RESTORE_FILE',
    `${path.join(nodeDir, PAGE_SOURCE_FILE)}, which says where this node's remaining pages are, cannot be used: ${why}`,
    {
      reaction: 'usage',
      hint: 'Copy it from another storage node of the cluster, or rebuild this one from the others: aurora storage replace',
    },
  );
}

export function needsAllPages(): DbError {
  return new DbError(
    'USAGE_CONFIG',
    'redo_verify needs all pages, but an instant restore is still fetching them',
    {
      hint: 'Start with --no-redo-verify until "aurora status" no longer shows the restore.',
    },
  );
}

/** Durable on return. */
export function savePageSource(nodeDir: string, source: PageSourceFile): void {
  replaceFileNow(path.join(nodeDir, PAGE_SOURCE_FILE), JSON.stringify(source));
}

/** Durable on return. */
export function removePageSource(nodeDir: string): void {
  removeFile(path.join(nodeDir, PAGE_SOURCE_FILE));
  syncPathNow(nodeDir);
}
