/** The hosts in the API's objects. Neon's have no field for a port; clients put the host into a URL. Pure. */
import type { GatewayAddress } from '../../cluster/branches/url.js';
import { addressText } from '../../net/routes.js';

interface Address {
  readonly host: string;
  readonly port: number;
}

export type Gateway = GatewayAddress;

function hostText(address: Address): string {
  return addressText(address).replace(/:5432$/, '');
}

/** Returns a host that leads to a branch without any option. A gateway's own address does not. */
export function hostOf(gateway: Gateway | null, label: string, server: Address): string {
  return hostText(gateway?.domain ? { host: `${label}.${gateway.domain}`, port: gateway.port } : server);
}

/** Returns what follows the label in hostOf(), or else all of it. */
export function proxyHostOf(gateway: Gateway | null, server: Address): string {
  return hostText(gateway?.domain ? { host: gateway.domain, port: gateway.port } : server);
}
