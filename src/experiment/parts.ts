/**
 * The exports of `import ... from 'openaurora/lab'`: all that a copy of a built-in experiment imports. Those that
 * are not types of this directory may change with any release.
 */
export type * from './index.js';
export { daemonLogger } from '../base/daemon/daemon-log.js';
export { DbError } from '../base/errors.js';
export { Cluster } from '../cluster/records/cluster.js';
export { toolAccess } from '../cluster/tls/access.js';
export { linkedRouter } from '../compute/nodes/linked-router.js';
export { StorageLinks } from '../compute/nodes/links.js';
export type { ReadRouter } from '../compute/nodes/read-router.js';
export { STORAGE_SWITCHES } from '../engine/lab/switches.js';
export { LogStore } from '../engine/log/index.js';
export { lsn, parseLsn, type Lsn } from '../engine/lsn.js';
export { Ingester } from '../engine/pages/ingest.js';
export { PageStore } from '../engine/pages/store.js';
export type { CoalescePolicy, PageKey, PageStoreOptions } from '../engine/pages/types.js';
export { GarbageCollector } from '../engine/pages/upkeep/garbage-collector.js';
export { WalReader } from '../engine/wal/reader.js';
export { openWalDirectory } from '../engine/wal/segments.js';
export { ForkNumber, type RelFileLocator, type WalRecord } from '../engine/wal/types.js';
export { canCompileFabric } from '../net/fabric/build.js';
export { importCluster, openSourceCluster } from '../storage/import/import.js';
export { logDisk } from '../storage/volume/log/pretended-disk.js';
