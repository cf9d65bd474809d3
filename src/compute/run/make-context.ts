/**
 * Prepares a compute daemon before it contacts storage: PostgreSQL, directories, and unopened connections.
 */
import { removeFile } from '../../base/absent-files.js';
import type { Logger } from 'pino';
import { loadFileSecret, loadSecret } from '../../net/security/secret.js';
import { TlsCredentials } from '../../net/security/tls.js';
import { forwardingKey } from '../../pgwire/forwarding.js';
import type { ComputeConfig } from '../config.js';
import { computeDirs, activatorSocketPath } from '../dirs.js';
import { Distances } from '../nodes/distances.js';
import { linkedRouter } from '../nodes/linked-router.js';
import { StorageLinks } from '../nodes/links.js';
import { RestoringNodes } from '../nodes/restoring-nodes.js';
import { evictFormerPostgres } from '../../postgres/former.js';
import { StandbyLimits } from '../postgres/standby-limits.js';
import { SettingsWarnings } from '../settings/trial.js';
import { Tracing } from '../trace/tracing.js';
import { knownQuorum, type RunContext } from './context.js';
import { triedPostgres } from './tried-postgres.js';

/**
 * To the storage nodes a point-in-time compute is a tool: they serve its reads, but accept no WAL, election
 * or heartbeat from it. Throws CLUSTER_*, USAGE_*.
 */
export async function makeContext(
  config: ComputeConfig,
  log: Logger,
  hasActivator = false,
): Promise<{ context: RunContext; tls: TlsCredentials | null }> {
  const secret = loadSecret(config.secretFile);
  const tls = config.tls === null ? null : TlsCredentials.load(config.tls);
  const role = config.past === null ? 'compute' : 'tool';
  if (role === 'compute') tls?.assertOf(`compute:${config.name}`);
  const { volumeId, name: clientId, configuration, routes, switches } = config;
  const distances = new Distances(switches.roundTripUs, switches.bytesPerSecond);
  const links = new StorageLinks(
    config.storage,
    { secret, tls, volumeId, role, clientId, routes, delayTo: (id) => distances.to(id), log },
    configuration,
  );
  const copies = (): number => knownQuorum({ config, links }).voters.length;
  const policies = await ownPolicies(config, log);
  const reader = linkedRouter(links, {
    policy: (fallback) => policies?.policy('routing', fallback) ?? fallback,
    hedges: switches.hedgedReads,
    prefersHolders: switches.preferredHolders,
    gossip: true,
    copies,
  });
  // A user is waiting for a point-in-time compute, and it needs no listeners before it connects.
  if (config.past !== null) links.open();
  const { install, pageinLibrary } = await triedPostgres(config, log);
  const dirs = computeDirs(config.dir, config.socketDir, config.name);
  await evictFormerPostgres(dirs.current, config.socketDir, config.port, log, hasActivator);
  // An activator that was killed has left its socket behind.
  if (!hasActivator) removeFile(activatorSocketPath(config.socketDir, config.name));
  const context: RunContext = {
    config,
    dirs,
    install,
    pageinLibrary,
    secret: loadFileSecret(config.secretFile),
    gatewayKey: forwardingKey(secret),
    links,
    distances,
    reader,
    policies,
    tracing: new Tracing(),
    log,
    standbyLimits: new StandbyLimits(),
    restoringNodes: new RestoringNodes(links, log),
    warnings: new SettingsWarnings(),
    hasActivator,
  };
  return { context, tls };
}

async function ownPolicies({ policies }: ComputeConfig, log: Logger): Promise<RunContext['policies']> {
  const { module } = policies;
  if (module === null) return null;
  const { loadPolicies } = await import('../../engine/policies/load.js');
  return loadPolicies(
    { ...policies, module },
    ['readAhead', 'cache', 'routing'],
    (err) => log.error(err.message),
    log,
  );
}
