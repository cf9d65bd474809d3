/**
 * Opens and closes the stores in a volume's directory, in whatever state a crash or a lost disk has left
 * them.
 */
import { existsSync, renameSync, rmSync } from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { makeWithParents } from '../../base/absent-files.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import type { PolicyGuard } from '../../engine/policies/guard.js';
import { loadPolicies } from '../../engine/policies/load.js';
import { loadPolicy } from '../../engine/lab/own-policy.js';
import { LogStore, type Damage, type Recovered } from '../../engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import type { Pool } from '../../engine/pages/pool/names.js';
import { PageStore } from '../../engine/pages/store.js';
import type { OnStoreFault, ReplayPolicy } from '../../engine/pages/types.js';
import { Acceptor } from '../../engine/quorum/index.js';
import type { StorageConfig } from '../config.js';
import { openFilesLimit } from './disk.js';
import {
  DAMAGED_PAGES_DIRECTORY,
  logDirectory,
  LOG_INDEX_FILE,
  PAGES_DIRECTORY,
  WAL_LINK,
} from '../directories.js';
import { Identity } from '../identity.js';
import { assertWalPresent, claimWalDirectory, restoreWalLink } from '../wal-directory.js';
import type { LogUpkeep } from './log/log-upkeep.js';
import { logDisk } from './log/pretended-disk.js';

export interface VolumeStores {
  /** Says why a user's policy was replaced by the default. */
  readonly policyErrors: readonly string[];
  readonly policies: PolicyGuard | null;
  readonly identity: Identity;
  readonly log: LogStore;
  readonly pages: PageStore;
  readonly acceptor: Acceptor;
  readonly faults: Faults;
  /** The directory with the WAL files. */
  readonly logDir: string;
}

export interface StoreOptions {
  /** For a branch: the directory of its node. */
  readonly nodeDir?: string;
  /** The page store that has the pages which this volume has not changed. */
  readonly parent?: PageStore | undefined;
  /** The state of a WAL that this process has just written. It avoids reading the files. */
  readonly knownLog?: Recovered | undefined;
  /** The host's pool of built pages. */
  readonly pool?: Pool | undefined;
}

interface FaultListener {
  onLogDamage(damage: Damage): void;
  readonly onStoreFault: OnStoreFault;
}

/** Passes on the faults of WAL and pages. Those found while opening are kept until there is a listener. */
export class Faults {
  private listener: FaultListener | null = null;
  private readonly early: ((listener: FaultListener) => void)[] = [];

  listen(listener: FaultListener): void {
    this.listener = listener;
    for (const deliver of this.early.splice(0)) deliver(listener);
  }

  report(deliver: (listener: FaultListener) => void): void {
    if (this.listener) deliver(this.listener);
    else this.early.push(deliver);
  }
}

/**
 * Opens a volume's directory. Identity, WAL and pages each vouch for the others: if one is missing, or older
 * than another says, the node is a learner, because it may have promised or acknowledged something that it
 * has forgotten.
 */
export async function openStores(
  config: StorageConfig,
  { nodeDir, parent, knownLog, pool }: StoreOptions,
  logger: Logger,
): Promise<VolumeStores> {
  const faults = new Faults();
  const onDamage = (damage: Damage): void => faults.report((to) => to.onLogDamage(damage));
  const onStoreFault: OnStoreFault = (fault, err) => faults.report((to) => to.onStoreFault(fault, err));
  const { dir, nodeId, volumeId } = config;
  if (nodeDir !== undefined) assertWalPresent({ dir: nodeDir, nodeId });
  makeWithParents(dir, 0o700);
  if (nodeDir === undefined) restoreWalLink(config);
  const walDir = nodeDir === undefined ? claimWalDirectory(config) : null;
  const logDir = logDirectory(dir, nodeDir);
  const policyErrors: string[] = [];
  const onPolicyError = (err: DbError): void => {
    policyErrors.push(err.message);
    logger.error(err.message);
  };
  const { module } = config.policies;
  const guard =
    module === null ? null : loadPolicies({ ...config.policies, module }, ['images'], onPolicyError, logger);
  // Pages first, for their lock: a second process on this directory fails here.
  const pages = await openPages(config, onStoreFault, parent ?? null, pool, { guard, onPolicyError }, logger);
  try {
    const expected = { nodeId, volumeId };
    let identity = Identity.open(dir, expected);
    const hadIdentity = identity !== null;
    if (!identity) {
      Identity.create(dir, { ...expected, importLsn: lsn(0) }, true);
      identity = Identity.open(dir, expected)!;
    }
    let opened: LogStore | undefined;
    try {
      if (walDir !== null) identity.markWalDirectory();
      else if (identity.hasWalDirectory && !existsSync(logDir))
        throw new DbError('USAGE_WAL_DIR', `the link from storage node ${nodeId} to its WAL is missing`, {
          hint: `Make "${path.join(dir, WAL_LINK)}" a symbolic link to the node's WAL directory again. If the WAL is lost, run: aurora storage replace ${nodeId}`,
        });
      // An empty directory is also that of a new member, which has lost nothing.
      const level = hadIdentity ? 'error' : 'warn';
      const record = identity.record();
      const { log, lost } = await openLog(
        config,
        logDir,
        identity,
        lsn(Math.max(record.floor.scl, pages.appliedLsn)),
        onDamage,
        knownLog ?? null,
        logger,
        level,
      );
      opened = log;
      // Pages prove nothing while they are known to be absent.
      const noPages = pages.appliedLsn === 0 && !identity.arePagesDiscarded;
      const known = lsn(Math.max(identity.commitLsn, pages.appliedLsn));
      const acceptor = Acceptor.recover(
        { ...record, amnesia: record.amnesia || noPages || log.hasLostEnd },
        lost ? null : log.logState,
        known,
      );
      if (config.configuration) acceptor.configuredAtStart(config.configuration, config.settled);
      identity.save(acceptor.identity, acceptor.readableLsn);
      const { learner, scl } = acceptor.state;
      pages.flushAfterReplay(scl);
      if (learner)
        logger[level](
          {
            learner,
            hadIdentity,
            logLost: lost,
            pagesLost: noPages,
            scl: formatLsn(scl),
            floor: record.floor,
          },
          `this node is a learner (${learner}): it neither votes nor counts until it is repaired`,
        );
      return { identity, log, pages, acceptor, faults, logDir, policyErrors, policies: guard };
    } catch (err) {
      await Promise.allSettled([opened?.close()]);
      identity.close();
      throw err;
    }
  } catch (err) {
    await pages.close();
    throw err;
  }
}

/**
 * A store that cannot be opened because it is damaged is set aside, and an empty one takes its place: it is
 * rebuilt from the peers.
 */
async function openPages(
  config: StorageConfig,
  onFault: OnStoreFault,
  parent: PageStore | null,
  pool: Pool | undefined,
  policies: { guard: PolicyGuard | null; onPolicyError(err: DbError): void },
  logger: Logger,
): Promise<PageStore> {
  const { dir, nodeId, volumeId } = config;
  const directory = path.join(dir, PAGES_DIRECTORY);
  const { replayPolicy } = config.switches;
  const options = {
    ...config.pages,
    ...policies,
    ...(replayPolicy !== null && { replay: loadPolicy(replayPolicy) as ReplayPolicy }),
    maxOpenFiles: openFilesLimit() ?? Infinity,
    onFault,
  };
  const pooled = pool && config.pool.bytes !== 0 ? { pool, volumeId } : null;
  try {
    return await PageStore.open(directory, options, parent, pooled);
  } catch (err) {
    if (!isDbError(err, 'PAGE_STORE_DAMAGED')) throw err;
    logger.error(
      { err },
      `the pages of this node are damaged, and are rebuilt from its peers: ${err.message}`,
    );
    const identity = Identity.open(dir, { nodeId, volumeId });
    identity?.recordPagesDiscarded(true);
    identity?.close();
    const aside = path.join(dir, DAMAGED_PAGES_DIRECTORY);
    rmSync(aside, { recursive: true, force: true });
    renameSync(directory, aside);
    return PageStore.open(directory, options, parent, pooled);
  }
}

/** Replaces a lost WAL by an empty one, so that the node can start and report the loss. */
async function openLog(
  config: StorageConfig,
  dir: string,
  { generation, sharedLsn }: Identity,
  syncedLsn: Lsn,
  onDamage: (damage: Damage) => void,
  known: Recovered | null,
  logger: Logger,
  levelOfLoss: 'error' | 'warn',
): Promise<{ log: LogStore; lost: boolean }> {
  const { volumeId, nodeId, logFileBytes: fileBytes, logCacheBytes: cacheBytes } = config;
  const indexFile = path.join(config.dir, LOG_INDEX_FILE);
  const fs = logDisk(config.switches, fileBytes);
  const options = { volumeId, nodeId, fileBytes, cacheBytes, onDamage, indexFile, alone: sharedLsn, fs };
  try {
    const log = await LogStore.open(dir, { ...options, syncedLsn }, known);
    const { tornTail, bytesScanned } = log.report;
    logger.info({ scl: formatLsn(log.durableEnd), bytesScanned }, 'WAL opened');
    if (tornTail)
      logger.warn(
        tornTail,
        `torn tail of ${tornTail.file} cut off at offset ${tornTail.offset}: it is not a complete write`,
      );
    if (log.hasLostEnd) logger.error(`the newest WAL file in ${dir} is missing`);
    for (const damage of log.damages) onDamage(damage);
    return { log, lost: false };
  } catch (err) {
    const unreadable = isDbError(err, 'LOG_DAMAGED');
    if (!unreadable && !isDbError(err, 'LOG_MISSING')) throw err;
    logger[unreadable ? 'error' : levelOfLoss]({ err }, `the WAL of this node is lost: ${err.message}`);
    if (unreadable && existsSync(dir)) renameSync(dir, `${dir}.damaged-${generation}`);
    return { log: await LogStore.create(dir, options, lsn(0), []), lost: true };
  }
}

/** Creates the owner of stores that were just opened. If that fails they are closed, so that the next attempt can open them. */
export async function giveStores<T>({ log, pages, identity }: VolumeStores, create: () => T): Promise<T> {
  try {
    return create();
  } catch (err) {
    await Promise.allSettled([log.close(), pages.close()]); // the first error says more
    identity.close();
    throw err;
  }
}

/**
 * Saves the state that shortens the next start, and closes. No service may be at work on the stores any more.
 */
export async function closeStores(
  { log, pages, identity }: VolumeStores,
  logUpkeep: LogUpkeep,
  logger: Logger,
): Promise<void> {
  try {
    logUpkeep.save();
    await pages.flush();
  } catch (err) {
    // Both only save the next start some work: everything that was acknowledged is already durable.
    logger.error({ err }, `the last state was not saved: ${errorMessage(err)}`);
  }
  await log.close().catch((err: unknown) => logger.error({ err }, 'closing the WAL failed'));
  await pages.close();
  identity.close();
}
