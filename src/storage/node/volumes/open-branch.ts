/**
 * Opens a branch as a volume, with options that follow from the node's configuration, its row and its budget.
 */
import type { Logger } from 'pino';
import type { Recovered } from '../../../engine/log/index.js';
import type { Lsn } from '../../../engine/lsn.js';
import type { Pool } from '../../../engine/pages/pool/names.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { PageStoreOptions } from '../../../engine/pages/types.js';
import type { SharedParent } from '../../../engine/pages/upkeep/share.js';
import type { BranchRow } from '../../branch-row.js';
import type { PeerConfig, StorageConfig } from '../../config.js';
import { giveStores, openStores } from '../../volume/stores.js';
import { Volume, type NodeServices } from '../../volume/volume.js';
import { LowPriorityQueue } from './low-priority-queue.js';
import type { Budget } from './volumes.js';

export interface BranchOpening {
  readonly row: BranchRow;
  readonly dir: string;
  readonly budget: Budget;
  /** Absent if this node has no copy of the parent. `shared`: see VolumeOptions.sharedParent. */
  readonly parent: { readonly pages: PageStore; shared(): SharedParent } | undefined;
  /** See StoreOptions. */
  readonly knownLog: Recovered | undefined;
  /** See GcParts. */
  readonly leasesLostMs: number;
  /** See RepairerParts. */
  readonly announcedLsn: () => Lsn;
}

/** Resolves with the started volume; the caller closes it. */
export type OpenBranch = (opening: BranchOpening) => Promise<Volume>;

const MIB = 1024 * 1024;
export const SMALL_STORE: PageStoreOptions = {
  blockCacheBytes: 8 * MIB,
  memtableBytes: 16 * MIB,
  pageCachePages: 512,
  relationCacheEntries: 10_000,
};

/** `members`: the other storage nodes of the cluster, with their current addresses. */
export function branchOpener(
  nodeConfig: StorageConfig,
  node: NodeServices & { readonly pool: Pool },
  members: () => readonly PeerConfig[],
  nodeLogger: Logger,
): OpenBranch {
  const queue = new LowPriorityQueue();
  // Dozens of volumes may be open beside main, which goes first. They get less memory and shorter slices, and
  // one queue for ingest: together they make pages no faster than one would.
  const budgets = {
    full: { limits: {}, turn: undefined },
    small: { limits: smallLimits(nodeConfig), turn: () => queue.next() },
  };
  return async ({ row, dir, budget, parent, knownLog, leasesLostMs, announcedLsn }) => {
    const { limits, turn } = budgets[budget];
    // A node has one address for all of its volumes.
    const routes = Object.fromEntries(members().map(({ id, host, port }) => [id, { host, port }]));
    const config: StorageConfig = {
      ...nodeConfig,
      ...limits,
      volumeId: row.volumeId,
      dir,
      peers: [],
      join: [],
      routes: { ...routes, ...nodeConfig.routes },
      configuration: row.configuration,
      settled: 1,
    };
    const logger = nodeLogger.child({ branch: row.volumeId });
    const stores = await openStores(
      config,
      { nodeDir: nodeConfig.dir, parent: parent?.pages, knownLog, pool: node.pool },
      logger,
    );
    const volume = await giveStores(
      stores,
      () =>
        new Volume(
          stores,
          { config, turn, leasesLostMs, announcedLsn, sharedParent: parent?.shared },
          node,
          logger,
        ),
    );
    volume.start();
    return volume;
  };
}

function smallLimits({ pages, ingest, vacuum, scrub }: StorageConfig): Partial<StorageConfig> {
  return {
    pages: { ...pages, ...SMALL_STORE },
    logCacheBytes: 8 * MIB,
    ingest: { ...ingest, sliceMs: ingest.sliceMs / 2, batchBytes: ingest.batchBytes / 2 },
    vacuum: { ...vacuum, dutyPercent: vacuum.dutyPercent / 2 },
    scrub: { ...scrub, dutyPercent: scrub.dutyPercent / 2 },
  };
}
