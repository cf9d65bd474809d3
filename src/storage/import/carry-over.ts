/**
 * Copies a storage node's settings to the node that replaces it with another volume. Neither may be running.
 */
import { nextStamp } from '../../archive/settings.js';
import { Identity } from '../identity.js';
import { loadBackupSettings, saveBackupSettings } from '../volume/archive/backup-service.js';
import type { NodeAt } from '../wal-directory.js';

/** Copies the history window and the backup settings. Throws NODE_*. */
export function carryOver(from: NodeAt, to: NodeAt): void {
  const before = Identity.open(from.dir, from);
  const after = Identity.open(to.dir, to);
  try {
    const window = before?.window.load();
    if (window) after?.window.save(window);
  } finally {
    before?.close();
    after?.close();
  }
  const backups = loadBackupSettings(from.dir);
  // Each volume has backups of its own, which begin with a base backup.
  if (backups) saveBackupSettings(to.dir, { ...backups, baseAfterMs: nextStamp(backups.baseAfterMs) });
}
