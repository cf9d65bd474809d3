/** Starts this host's daemons, with the addresses and the identity that a service needs. */
import { mkdirSync } from 'node:fs';
import { startCluster } from '../../cluster/daemons/start.js';
import { Cluster } from '../../cluster/records/cluster.js';
import { clusterLayout } from '../../cluster/directory/layout.js';
import { settleAsSameMember } from '../../cluster/files/new-place.js';
import { computePid, isStorageActive } from '../../cluster/directory/running.js';
import type { Network } from '../../cluster/network.js';
import { ignoring } from '../../base/errors.js';
import { isLoopback } from '../../net/security/tls.js';
import { markIfCopied } from '../forming/copy.js';
import type { Say } from '../output.js';
import { ownNetwork, type ServeSettings } from '../settings.js';
import { linkCache } from './volume.js';
import { within } from '../../base/time/waiting.js';

/** The time that a compute has for its election, before it exits and is restarted. */
export const START_MS = 300_000;
/** Daemons that need longer, perhaps because they wait for other hosts, continue by themselves. */
const PATIENCE_MS = 10_000;

/** Adapts a directory that may have been copied or moved. One that has nothing to do with other hosts is left to the start. */
export async function settleDirectory(settings: ServeSettings, say: Say): Promise<void> {
  const { root, peers, cacheDir } = settings;
  if (peers) markIfCopied(root);
  await linkCache(root, cacheDir);
  const hasOthers = Cluster.use(root, ({ manifest }) => manifest.storageNodes.some(({ dir }) => dir === ''));
  if (peers || hasOthers)
    await settleAsSameMember(clusterLayout(root), { timeoutMs: START_MS, progress: say });
}

/** Returns the addresses that the settings give the daemons; null: they keep theirs. */
export function wantedNetwork(settings: ServeSettings, self: string | null, say: Say): Network | null {
  return Cluster.use(settings.root, ({ layout, manifest: { volume, storageNodes, computes } }) => {
    const now = volume.network;
    const keepsFormerAddress =
      now !== undefined && !isLoopback(now.advertise) && settings.advertise === undefined;
    const listen = settings.isListenGiven || !keepsFormerAddress ? settings.listen : now.listen;
    if (keepsFormerAddress && !settings.isListenGiven && isLoopback(settings.listen))
      say(
        `warning: the gateway listens on loopback only; for clients of ${now.advertise}, set AURORA_LISTEN`,
      );
    if (!settings.isListenGiven && !settings.peers && settings.advertise === undefined) return null;
    const wanted = keepsFormerAddress ? { ...now, listen } : ownNetwork(settings, self);
    if (!wanted || (wanted.listen === now?.listen && wanted.advertise === now.advertise)) return null;
    const isKnown = storageNodes.some(({ dir }) => dir === '');
    const isRunning =
      storageNodes.some(({ id }) => isStorageActive(layout, id)) ||
      computes.some(({ name }) => computePid(layout, name) !== null);
    if (!isKnown && !isRunning) return wanted;
    const why = isKnown ? 'other hosts know them' : 'they are running';
    if (!isKnown || settings.isListenGiven || settings.advertise !== undefined)
      say(`warning: the daemons keep their address, ${now?.advertise ?? 'loopback'}, because ${why}`);
    return null;
  });
}

/** Throws what startCluster throws, unless the daemons run or are on their way. */
export async function startDaemons(
  { root, port }: ServeSettings,
  network: Network | null,
  say: Say,
  stop: AbortSignal,
): Promise<void> {
  stop.throwIfAborted();
  for (const { dir } of Cluster.use(root, ({ manifest }) => manifest.computes))
    mkdirSync(dir, { recursive: true, mode: 0o711 });
  const options = { root, port, network, timeoutMs: START_MS, wait: true, progress: say };
  await within(PATIENCE_MS, [stop], (enough) =>
    startCluster({ ...options, enough, hooks: { signal: stop } }),
  ).catch(ignoring('CLUSTER_RUNNING', 'CLUSTER_TIMEOUT'));
}
