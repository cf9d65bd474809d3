/**
 * The history and backup settings, which storage nodes keep for each volume. A restore copies them to the new
 * volume.
 */
import { parseBackupSettings, type BackupSettings } from '../../../archive/settings.js';
import type { HistoryWindow } from '../../../net/node-status.js';
import { newArchiveForm } from '../../backup/segment-names.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../../status/node-clients.js';

export interface NodeSettings {
  /** Null: each node uses its own configuration. */
  readonly window: HistoryWindow | null;
  readonly backups: BackupSettings | null;
}

/**
 * Copies them from the volume `fromId` to the one that `root` serves, on the nodes that answer; these pass
 * them on. Throws INSPECT_NO_NODE.
 */
export async function copyNodeSettings(root: string, fromId: string): Promise<void> {
  const clientId = 'restore';
  const { window, backups } = await withNodes(root, { clientId, volumeId: fromId }, readNodeSettings);
  if (window === null && backups === null) return;
  await withNodes(root, clientId, async (nodes) => {
    const before = await readNodeSettings(nodes);
    const after = (version: number, other = 0): number => Math.max(version, other + 1);
    const now = Date.now();
    const form = backups && (before.backups?.form ?? (await newArchiveForm(nodes, backups.form)));
    await nodes.ask(async (client) => {
      if (window)
        await client.configureHistory(
          { ...window, version: after(window.version, before.window?.version) },
          ASK_TIMEOUT_MS,
        );
      // Each volume has backups of its own, which begin with a base backup.
      if (backups && form)
        await client.configureBackup(
          { ...backups, form, version: after(now, before.backups?.version), baseAfterMs: now },
          ASK_TIMEOUT_MS,
        );
      return true;
    });
  });
}

/** Returns the newest settings that any node has. Throws INSPECT_NO_NODE. */
export async function readNodeSettings(nodes: NodeClients): Promise<NodeSettings> {
  const answers = await nodes.ask(async (client) => ({
    window: (await client.status(ASK_TIMEOUT_MS)).vacuum.window,
    backups: await client.backupSettings(ASK_TIMEOUT_MS),
  }));
  const all = answers.flatMap(({ value }) => value ?? []);
  const windows = all.flatMap(({ window }) => (window && window.version > 0 ? [window] : []));
  const backups = all.flatMap((one) => (one.backups ? [parseBackupSettings(one.backups)] : []));
  return { window: newest(windows), backups: newest(backups) };
}

function newest<T extends { readonly version: number }>(all: readonly T[]): T | null {
  return all.reduce<T | null>((a, b) => (a !== null && a.version >= b.version ? a : b), null);
}
