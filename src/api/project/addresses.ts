/** The hosts in the API's objects. Neon's have no field for a port; clients put the host into a URL. Pure. */
import { addressText } from '../../net/routes.js';

interface Address {
  readonly host: string;
  readonly port: number;
}

/** A gateway for all branches. */
export interface Gateway extends Address {
  /** Its --domain; absent: no host name names a branch. */
  readonly domain?: string | undefined;
}

function hostText(address: Address): string {
  return addressText(address).replace(/:5432$/, '');
}

/** Returns a host that leads to a branch without any option. A gateway's own address does not. */
export function hostOf(gateway: Gateway | null, label: string, server: Address): string {
  return hostText(gateway?.domain ? { host: `${label}.${gateway.domain}`, port: gateway.port } : server);
}

/**
 * Returns the gateway's host for a branch's URL. Neon's serverless driver replaces the first label of that host,
 * so the domain itself would lead it out of the domain.
 */
export function urlHostOf({ host, domain }: Gateway, label: string): string {
  return host === domain ? `${label}.${domain}` : host;
}

/** Returns what follows the label in hostOf(), or else all of it. */
export function proxyHostOf(gateway: Gateway | null, server: Address): string {
  return hostText(gateway?.domain ? { host: gateway.domain, port: gateway.port } : server);
}
