/** Decides whether a cluster may continue the backups that a destination has of its volumes (archive/ownership.ts). */
import { existsSync } from 'node:fs';
import {
  isKeyOf,
  volumeKey,
  VolumeStore,
  type Owner,
  type VolumeFacts,
} from '../../archive/format/volume.js';
import { compareLog, type CommittedSource } from '../../archive/log/log-archive.js';
import { claimVolume, otherOwner } from '../../archive/ownership.js';
import { keyOf, type BackupSettings } from '../../archive/settings.js';
import type { ObjectStore } from '../../archive/stores/object-store.js';
import { readableFacts, readVolumes, withoutBranches } from '../../archive/volumes.js';
import { DbError } from '../../base/errors.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import type { MainPeriod } from '../../engine/main-periods.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../connections/node-clients.js';

export interface ClaimOptions {
  readonly owner: Owner;
  readonly before: BackupSettings | null;
  /** The nodes write to this destination already. */
  readonly isInUse: boolean;
  /** Main's, if the volume is main. */
  readonly history: readonly MainPeriod[] | undefined;
  readonly passphrase: string | null;
  /** The user has named the destination. */
  readonly isRequested: boolean;
  readonly takeOver: boolean;
}

/** Makes this cluster the owner. Returns notes for the user. Throws BACKUP_OTHER_*, BACKUP_KEY, BACKUP_STORE_*. */
export async function claimBackups(
  nodes: NodeClients,
  store: ObjectStore,
  options: ClaimOptions,
): Promise<string[]> {
  const { owner, before, isInUse, history = [], passphrase, isRequested, takeOver } = options;
  const { volumeId } = nodes.members().volume;
  const ownIds = [...history.flatMap((period) => period.volumeId ?? []), volumeId];
  let newest: VolumeFacts | null = null;
  for (const id of ownIds.toReversed()) newest ??= await readableFacts(store, id);
  if (!newest) {
    const others = history.length > 0 ? withoutBranches(await readVolumes(store)) : [];
    return others.length === 0 || isInUse
      ? []
      : [
          `${store.url} also has backups of another cluster, so a restore has to name its volume: ${store.url}/${volumeId}`,
        ];
  }
  // The nodes claim the backups of an earlier release themselves.
  if (newest.owner ? newest.owner.id === owner.id : isInUse) return [];
  const movedFrom = before?.movedFrom;
  if (!newest.owner && !takeOver && movedFrom !== undefined && existsSync(movedFrom))
    throw otherOwner(store, movedFrom);
  const known = before && keyOf(before);
  const key = isKeyOf(newest, known) ? known : await volumeKey(newest, passphrase);
  const lastId = newest.mainHistory?.at(-1)?.volumeId ?? null;
  // A history that leads to an unknown volume is newer than ours, however long it is.
  const periods = history.length === 0 || lastId === null || ownIds.includes(lastId) ? history.length : 0;
  const facts = newest;
  const claim = { owner, key, periods, isRequested, isForced: takeOver, isCopy: movedFrom !== undefined };
  const claimed = await withNodes(
    nodes.home,
    { clientId: 'backup', volumeId: facts.volumeId },
    async (ofVolume) => claimVolume(store, facts, { ...claim, log: await logOf(ofVolume) }),
  );
  return facts.owner && claimed.owner?.id === owner.id
    ? [
        'this cluster has taken the backups over: the one that it was copied or moved from can no longer write to them',
      ]
    : [];
}

/** Whether the backups are known to have WAL, or a later main, that the volume of `root` has not. */
export async function hasOtherHistory(
  root: string,
  store: ObjectStore,
  facts: VolumeFacts,
  settings: BackupSettings,
): Promise<boolean> {
  if ((facts.mainHistory?.length ?? 0) > (settings.volume?.mainHistory?.length ?? 0)) return true;
  return withNodes(root, 'backup', async (nodes) => {
    const log = await logOf(nodes);
    const found =
      log && (await compareLog(new VolumeStore(store, facts.volumeId, keyOf(settings)), facts, log));
    return found?.verdict === 'differs' || found?.verdict === 'behind';
  });
}

/** The WAL of the node that has most of it; null if none has the volume. */
async function logOf(nodes: NodeClients): Promise<CommittedSource | null> {
  const answers = await nodes.askAllSettled(async (client) => ({
    client,
    status: await client.status(ASK_TIMEOUT_MS),
  }));
  const [best] = answers.flatMap(({ value }) => value ?? []).sort((a, b) => b.status.scl - a.status.scl);
  if (!best) return null;
  const { client, status } = best;
  const read = async (begin: Lsn, end: Lsn): Promise<Buffer> => {
    const parts: Buffer[] = [];
    for (let at = begin; at < end; at = lsn(at + parts.at(-1)!.length)) {
      const { bytes } = await client.readLog({ begin: at, end });
      if (bytes.length === 0)
        throw new DbError('NODE_BEHIND', `the WAL of storage node ${status.id} was truncated`);
      parts.push(bytes);
    }
    return Buffer.concat(parts);
  };
  return { begin: () => status.logStart, end: () => status.scl, read };
}
