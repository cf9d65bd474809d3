/** The hosts in the API's objects. Neon's have no field for a port; clients put the host into a URL. Pure. */
import { MAIN_LABEL, userOf, type GatewayAddress } from '../../cluster/branches/url.js';
import { addressText } from '../../net/routes.js';

interface Address {
  readonly host: string;
  readonly port: number;
}

export interface Gateway extends GatewayAddress {
  /** Clients reach no other port, as with a container. */
  readonly isOnlyWay?: boolean;
}

function hostText(address: Address): string {
  return addressText(address).replace(/:5432$/, '');
}

/**
 * Returns a host that leads to a branch. A gateway's own address does not, so if there is no other way, the option
 * follows it. Neon's tools parse the host as a URL and add the other parts, which keeps the option. The label in
 * front makes it fail for a program that takes only a host name and a port from it, which would reach main.
 */
export function hostOf(gateway: Gateway | null, label: string, server: Address): string {
  if (gateway?.isOnlyWay && !gateway.domain)
    return label === MAIN_LABEL
      ? hostText(gateway)
      : `${label}@${addressText(gateway)}?options=endpoint%3D${label}`;
  return hostText(gateway?.domain ? { host: `${label}.${gateway.domain}`, port: gateway.port } : server);
}

/** Returns a host and a user name that lead to a branch together. */
export function parametersOf(
  gateway: Gateway | null,
  label: string,
  server: Address & { readonly role: string },
): { host: string; role: string } {
  return gateway?.isOnlyWay && !gateway.domain
    ? { host: hostText(gateway), role: userOf(server.role, label) }
    : { host: hostOf(gateway, label, server), role: server.role };
}

/** Returns what follows the label in hostOf(), or else all of it. */
export function proxyHostOf(gateway: Gateway | null, server: Address): string {
  return hostText(gateway?.domain ? { host: gateway.domain, port: gateway.port } : server);
}
