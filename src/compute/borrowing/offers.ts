/** Finds out what the files of an ancestor's compute are worth, whether that runs or not. */
import path from 'node:path';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { askDaemon } from '../../net/control-socket.js';
import type { LenderConfig } from '../config.js';
import { currentDataDir } from '../dirs.js';
import type { StorageLinks } from '../nodes/links.js';
import type { ReadRouter } from '../nodes/read-router.js';
import { committedWal } from '../warm/committed-wal.js';
import { findStoppedCache, hasSameHistory } from '../warm/kept-cache.js';
import { ORDER_MS, type Offer } from './lender.js';

export interface OfferContext {
  readonly links: Pick<StorageLinks, 'dialVolume'>;
  readonly reader: Pick<ReadRouter, 'read'>;
  /** See HostIdentity. */
  readonly programs: string;
}

/** It does not wake a compute. Throws an error that says why there is no offer. */
export async function offerOf(context: OfferContext, lender: LenderConfig, point: Lsn): Promise<Offer> {
  const { volumeId } = lender;
  const found = findStoppedCache(currentDataDir(lender.dir), context.programs);
  if (found === null) return askRunning(lender, point);
  if (typeof found === 'string') throw refusal(`its next start will be cold (${found})`);
  const { kept, dataDir } = found;
  if (kept.volume.volumeId !== volumeId) throw refusal('it has the files of another volume');
  if (kept.completeLsn < point) throw refusal('it has stopped before the branch point');
  const isSame = await context.reader.read("the parent's WAL", async (node) => {
    const client = await context.links.dialVolume(node, volumeId);
    return hasSameHistory(kept, committedWal({ read: (_, use) => use(client) })).finally(() =>
      client.close(),
    );
  });
  if (!isSame) throw refusal('its files are of other WAL than storage has');
  const { isPrimary, staleDatabases = [] } = kept;
  return { runDir: path.dirname(dataDir), isPrimary, buffersFile: null, staleDatabases };
}

async function askRunning({ volumeId, controlSocket }: LenderConfig, point: Lsn): Promise<Offer> {
  const query = new URLSearchParams({ volume: volumeId, point: formatLsn(point) });
  try {
    return await askDaemon<Offer>(controlSocket, 'POST', `/lend?${query.toString()}`, 4 * ORDER_MS);
  } catch (err) {
    if (isDbError(err, 'NET_CONTROL') || isDbError(err, 'COMPUTE_ASLEEP'))
      throw refusal("it does not run, and has kept no cache of a primary's clean stop");
    throw err;
  }
}

function refusal(reason: string): DbError {
  return new DbError('COMPUTE_NOT_READY', reason);
}
