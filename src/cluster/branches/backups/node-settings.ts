/**
 * The history and backup settings, which storage nodes keep for each volume. A restore copies them to the new
 * volume.
 */
import {
  nextStamp,
  parseBackupSettings,
  withHistory,
  type BackupSettings,
} from '../../../archive/settings.js';
import { DbError, isDbError } from '../../../base/errors.js';
import type { MainPeriod } from '../../../engine/main-periods.js';
import type { HistoryWindow } from '../../../net/node-status.js';
import { retrying } from '../../../base/time/waiting.js';
import { withLineage } from './lineage.js';
import { newArchiveForm } from './segment-names.js';
import {
  ASK_TIMEOUT_MS,
  withNodes,
  type NodeAnswer,
  type NodeClients,
} from '../../connections/node-clients.js';

const CLIENT = 'restore';
const AGAIN_MS = 250;

export interface NodeSettings {
  /** Null: each node uses its own configuration. */
  readonly window: HistoryWindow | null;
  readonly backups: BackupSettings | null;
}

/** Reads them from the volume `volumeId` of the cluster. Throws QUORUM_LOST, INSPECT_NO_NODE. */
export function nodeSettingsOf(root: string, volumeId: string): Promise<NodeSettings> {
  return withNodes(root, { clientId: CLIENT, volumeId }, (nodes) => readNodeSettings(nodes, 'quorum'));
}

/**
 * Gives another volume's settings to the one that `root` serves. `history`: main's, if it is main. Throws
 * QUORUM_LOST, INSPECT_NO_NODE.
 */
export async function adoptNodeSettings(
  root: string,
  { window, backups }: NodeSettings,
  history?: readonly MainPeriod[],
): Promise<void> {
  if (window === null && backups === null) return;
  await withNodes(root, CLIENT, async (nodes) => {
    const before = await readNodeSettings(nodes, 'quorum');
    const after = (version: number, other = 0): number => Math.max(version, other + 1);
    await writeNodeSettings(nodes, {
      window: window && { ...window, version: after(window.version, before.window?.version) },
      // Each volume has backups of its own. Until their first base backup, a restore begins with an ancestor's.
      backups: backups && {
        ...withLineage(withHistory(backups, history), nodes),
        form: before.backups?.form ?? (await newArchiveForm(nodes, backups.form)),
        version: nextStamp(before.backups?.version),
        baseAfterMs: nextStamp(before.backups?.baseAfterMs),
      },
    });
  });
}

/** Stores those that are not null on a write quorum, which passes them on. Throws QUORUM_LOST, INSPECT_NO_NODE. */
export async function writeNodeSettings(
  nodes: NodeClients,
  { window, backups }: NodeSettings,
): Promise<void> {
  const answers = await nodes.ask(async (client) => {
    if (window) await client.configureHistory(window, ASK_TIMEOUT_MS);
    if (backups) await client.configureBackup({ ...backups }, ASK_TIMEOUT_MS);
    return true;
  });
  assertQuorum(answers, nodes.members().volume.writeQuorum);
}

/** Repeats `work` while too few storage nodes answer it in time. */
export async function untilAnswered<T>(timeoutMs: number, work: () => Promise<T>): Promise<T> {
  const isUnanswered = (err: unknown): boolean =>
    isDbError(err) && /^(QUORUM_LOST$|INSPECT_NO_NODE$|NET_)/.test(err.code);
  return retrying(work, isUnanswered, timeoutMs, AGAIN_MS);
}

function assertQuorum(answers: readonly NodeAnswer<unknown>[], needed: number): void {
  const failed = answers.filter(({ value }) => value === null);
  if (answers.length - failed.length >= needed) return;
  throw new DbError(
    'QUORUM_LOST',
    `the settings of history and backups need ${needed} storage nodes: ${failed.map(({ id, problem }) => `node ${id}: ${problem}`).join('; ')}`,
    { hint: 'Check them with: aurora storage status' },
  );
}

/**
 * Returns the newest settings that any node has. They have no destination if its backups are another cluster's, so that
 * no change of main touches those. Throws INSPECT_NO_NODE, and QUORUM_LOST if one is asked for.
 */
export async function readNodeSettings(
  nodes: NodeClients,
  from: 'any' | 'quorum' = 'any',
): Promise<NodeSettings> {
  const answers = await nodes.ask(async (client) => {
    const { vacuum, backup } = await client.status(ASK_TIMEOUT_MS);
    return {
      window: vacuum.window,
      isOwner: backup?.isOwner,
      backups: await client.backupSettings(ASK_TIMEOUT_MS),
    };
  });
  if (from === 'quorum') assertQuorum(answers, nodes.members().volume.readQuorum);
  const all = answers.flatMap(({ value }) => value ?? []);
  const windows = all.flatMap(({ window }) => (window && window.version > 0 ? [window] : []));
  const backups = all.flatMap((one) => (one.backups ? [parseBackupSettings(one.backups)] : []));
  const isForeign = all.some(({ isOwner }) => isOwner === false) && !all.some(({ isOwner }) => isOwner);
  const found = newest(backups);
  return { window: newest(windows), backups: found?.place && isForeign ? disowned(found) : found };
}

function disowned(settings: BackupSettings): BackupSettings {
  const offReason = `the backups in ${settings.place?.url} belong to another copy of this cluster: run "aurora backup configure" again, with --to or --off`;
  return { ...settings, place: null, key: null, offReason };
}

function newest<T extends { readonly version: number }>(all: readonly T[]): T | null {
  return all.reduce<T | null>((a, b) => (a !== null && a.version >= b.version ? a : b), null);
}
