/** The context that every start of PostgreSQL needs, whatever its role. The daemon creates it once. */
import type { Logger } from 'pino';
import type { ComputeConfig } from '../config.js';
import type { ComputeDirs } from '../dirs.js';
import type { PgInstall } from '../../postgres/install.js';
import type { Distances } from '../nodes/distances.js';
import type { StorageLinks } from '../nodes/links.js';
import type { ReadRouter } from '../nodes/read-router.js';
import type { StandbyLimits } from '../postgres/standby-limits.js';
import type { RestoringNodes } from '../nodes/restoring-nodes.js';
import type { SettingsWarnings } from '../settings/trial.js';
import type { Tracing } from '../trace/tracing.js';
import type { PolicyGuard } from '../../engine/policies/guard.js';
import { QuorumConfig } from '../../engine/quorum/config.js';
import { quorumOf } from '../../engine/quorum/membership.js';
export interface RunContext {
  config: ComputeConfig;
  dirs: ComputeDirs;
  install: PgInstall;
  /** Path of the compiled page-in library. */
  pageinLibrary: string;
  secret: Buffer;
  /** See forwardingKey(). */
  gatewayKey: string;
  links: StorageLinks;
  distances: Distances;
  reader: ReadRouter;
  /** Null unless the user has given policies. */
  policies: PolicyGuard | null;
  tracing: Tracing;
  log: Logger;
  standbyLimits: StandbyLimits;
  restoringNodes: RestoringNodes;
  warnings: SettingsWarnings;
  /** An activator held the compute's sockets before this daemon started (sleep/activator.ts). */
  hasActivator: boolean;
  /** The last run has ended because it lost files, so the next start adopts none of the others. */
  hasLostFiles?: boolean;
  /** A stop waits for the end of a primary's start, in order to store its unlogged relations. */
  finishesStart?: boolean;
}

interface VoterContext {
  readonly config: Pick<ComputeConfig, 'storage' | 'quorum'>;
  readonly links: StorageLinks;
}

/** Returns the voters and quorums of the newest configuration that this compute knows. */
export function knownQuorum({ config, links }: VoterContext): QuorumConfig {
  if (links.configuration) return quorumOf(links.configuration);
  const { write, read } = config.quorum;
  return new QuorumConfig({ voters: config.storage.map((n) => n.id), writeQuorum: write, readQuorum: read });
}
