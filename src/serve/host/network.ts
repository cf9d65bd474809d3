/** Chooses the addresses of this host's daemons from the settings. */
import type { Network } from '../../cluster/network.js';
import { describeHost } from '../../cluster/hosts/record/host-list.js';
import { isLoopback } from '../../net/security/tls.js';
import type { Say } from '../output.js';
import { ownNetwork, type ServeSettings } from '../settings.js';

/** Returns the addresses that the settings give the daemons; null: they keep theirs. */
export function wantedNetwork(settings: ServeSettings, self: string | null, say: Say): Network | null {
  const { network: now, hasOthers: isKnown, isRunning } = describeHost(settings.root);
  const keepsFormerAddress =
    now !== undefined && !isLoopback(now.advertise) && settings.advertise === undefined;
  const listen = settings.isListenGiven || !keepsFormerAddress ? settings.listen : now.listen;
  if (keepsFormerAddress && !settings.isListenGiven && isLoopback(settings.listen))
    say(`warning: the gateway listens on loopback only; for clients of ${now.advertise}, set AURORA_LISTEN`);
  if (!settings.isListenGiven && !settings.peers && settings.advertise === undefined) return null;
  const wanted = keepsFormerAddress ? { ...now, listen } : ownNetwork(settings, self);
  if (!wanted || (wanted.listen === now?.listen && wanted.advertise === now.advertise)) return null;
  if (!isKnown && !isRunning) return wanted;
  const why = isKnown ? 'other hosts know them' : 'they are running';
  if (!isKnown || settings.isListenGiven || settings.advertise !== undefined)
    say(`warning: the daemons keep their address, ${now?.advertise ?? 'loopback'}, because ${why}`);
  return null;
}
