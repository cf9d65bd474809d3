/**
 * Closes the backups of a volume that another has replaced. They then have all of its commits, and nothing that is
 * written into the volume later can change what they restore.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { BRIEFLY } from '../../../archive/stores/check.js';
import { openStore } from '../../../archive/stores/open.js';
import { amendVolumeFacts, ownerOf } from '../../../archive/ownership.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../../engine/lsn.js';
import { whileElected } from '../../computes/own-writer.js';
import { clusterLayout } from '../../directory/layout.js';
import { readNodeSettings, untilAnswered, writeNodeSettings } from '../backups/node-settings.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../../connections/node-clients.js';
import { directoryOf, readRegistry } from '../registry/registry.js';

const POLL_MS = 100;
const EMPTIED_MS = 15_000;

export interface CloseOptions {
  readonly timeoutMs: number;
  readonly warn: (line: string) => void;
  /** They are closed even if they lack the last commits, which is a warning then. */
  readonly isForced?: boolean;
}

/** `root`: the volume's directory. Does nothing if it has no backups. Throws BACKUP_FAILED, QUORUM_LOST. */
export function closeBackups(root: string, { timeoutMs, warn, isForced }: CloseOptions): Promise<void> {
  return withNodes(root, 'backup', async (nodes) => {
    const { backups } = await untilAnswered(timeoutMs, () => readNodeSettings(nodes, 'quorum'));
    if (!backups?.place) return;
    const { lack, end } = await awaitArchive(root, nodes, timeoutMs);
    if (lack !== null && !isForced)
      throw new DbError('BACKUP_FAILED', `the backups of the previous state are not complete: ${lack}`, {
        reaction: 'bug',
      });
    if (lack !== null) warn(`warning: the backups of the previous state end early: ${lack}`);
    const store = openStore(backups.place, BRIEFLY);
    const owner = ownerOf(clusterLayout(nodes.home).secret);
    const record = (change: Parameters<typeof amendVolumeFacts>[3], otherwise: string): Promise<void> =>
      amendVolumeFacts(store, nodes.members().volume.volumeId, owner, change).catch((err: unknown) => {
        if (!isDbError(err)) throw err;
        warn(`warning: the backups of the previous state ${otherwise}: ${errorMessage(err)}`);
      });
    const closedLsn = end === null ? undefined : formatLsn(end);
    // Before the settings too, because nothing is repeated once those are written.
    await record({ closedLsn }, 'may not record where they end');
    const closed = { ...backups, place: null, key: null, version: Math.max(backups.version + 1, Date.now()) };
    await untilAnswered(timeoutMs, () => writeNodeSettings(nodes, { window: null, backups: closed }));
    await record({ closedAt: new Date().toISOString(), closedLsn }, 'will not expire');
  });
}

/**
 * Closes the backups of former mains that release 0.5 has emptied. Those have no name that a command could be given, and
 * would get base backups without databases for ever. Throws QUORUM_LOST.
 */
export async function closeEmptied(home: string): Promise<void> {
  const registry = readRegistry(home);
  for (const entry of registry.stored.filter((one) => !one.branch && !registry.isInit(one)))
    await closeBackups(directoryOf(home, entry), {
      timeoutMs: EMPTIED_MS,
      warn: () => undefined,
      isForced: true,
    });
}

interface Archived {
  /** Why the last commit cannot be restored; null if it can. */
  readonly lack: string | null;
  /** The end of the committed WAL; null if there is no base backup. */
  readonly end: Lsn | null;
}

/** Waits until the volume's last commit can be restored. */
async function awaitArchive(root: string, nodes: NodeClients, timeoutMs: number): Promise<Archived> {
  const committed = async (): Promise<number> =>
    Math.max(0, ...(await nodes.liveStatuses()).map(({ commitLsn }) => commitLsn));
  const tails = await untilAnswered(timeoutMs, () => nodes.ask((node) => node.logTail(ASK_TIMEOUT_MS)));
  let end = Math.max(...tails.map(({ value }) => value?.recordEnd ?? 0));
  // Only committed WAL is archived, and after a primary's crash it takes an election to know how much that is.
  if (end > (await committed())) end = await whileElected(root, timeoutMs, committed);
  for (const deadline = performance.now() + timeoutMs; ; await sleep(POLL_MS)) {
    const all = (await nodes.liveStatuses()).flatMap(({ backup }) => backup ?? []);
    if (all.some(({ base, lost, archivedLsn }) => base && lost === null && (archivedLsn ?? 0) >= end))
      return { lack: null, end: lsn(end) };
    if (performance.now() < deadline) continue;
    const [problem] = all.flatMap((one) => one.problem ?? one.lost ?? []);
    const hasBase = all.some(({ base }) => base);
    const lack = problem ?? `${hasBase ? 'WAL' : 'their base backup'} is still being written`;
    return { lack, end: hasBase ? lsn(end) : null };
  }
}
