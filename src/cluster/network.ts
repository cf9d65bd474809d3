/** The addresses of a cluster's daemons on this host: where they listen, and where other hosts reach them. */
import { promises as dns } from 'node:dns';
import { isIP } from 'node:net';
import os from 'node:os';
import { DbError } from '../base/errors.js';
import { isLoopback } from '../net/security/tls.js';
import { endpointOf } from '../storage/config.js';
import { freePort, portIsFree } from './ports.js';

/** A manifest without a network listens only on the loopback interface. */
export interface Network {
  /** An address of this host; 0.0.0.0 or :: for all. */
  readonly listen: string;
  /** The name or address that other hosts connect to. A name is resolved for each connection. */
  readonly advertise: string;
  /** Where storage nodes begin to look for a free port; absent: STORAGE_PORT. */
  readonly storagePort?: number;
}

/** The first port for storage nodes. A firewall must allow this port and the following ones. */
const STORAGE_PORT = 5440;
const PORTS_TRIED = 100;
export const LOOPBACK = '127.0.0.1';
const ALL: Readonly<Record<string, string>> = { '*': '0.0.0.0', '0.0.0.0': '0.0.0.0', '::': '::' };

/**
 * Parses --listen and --advertise; null without the first. A host that listens on all addresses is advertised
 * at its only external one, if it has exactly one. Throws USAGE_ADDRESS.
 */
export function networkOf(listen: string | undefined, advertise: string | undefined): Network | null {
  if (listen === undefined) {
    if (advertise === undefined) return null;
    throw new DbError('USAGE_ADDRESS', '--advertise needs --listen, too');
  }
  const all = ALL[listen];
  const address = all ?? listen;
  if (!isHost(address)) throw notAnAddress(listen);
  if (advertise === undefined)
    return { listen: address, advertise: all === undefined ? address : onlyAddress(all) };
  if (isHost(advertise)) return { listen: address, advertise };
  const endpoint = endpointOf(advertise);
  if (!endpoint || !isHost(endpoint.host)) throw notAnAddress(advertise);
  return { listen: address, advertise: endpoint.host, storagePort: endpoint.port };
}

/** Gives `wanted` the former advertised address, if that was chosen and did not just follow from the one to listen on. */
export function withFormerAdvertise(wanted: Network, former: Network | undefined): Network {
  if (!former || former.advertise === former.listen || isLoopback(wanted.listen)) return wanted;
  const mayBeFound = ALL[former.listen] !== undefined && isIP(former.advertise) !== 0;
  return mayBeFound ? wanted : { ...former, listen: wanted.listen };
}

/** Parses the address of another host's storage node, as that host's --advertise. Throws USAGE_ADDRESS. */
export function otherHostAddress(text: string): { host: string; port: number } {
  const endpoint = isHost(text) ? { host: text, port: STORAGE_PORT } : endpointOf(text);
  if (!endpoint || !isHost(endpoint.host) || ALL[endpoint.host]) throw notAnAddress(text);
  return endpoint;
}

/** Returns the address that a storage node of this host listens on. */
export function bindHost(network: Network | undefined, host: string): string {
  return network?.listen ?? host;
}

/** PostgreSQL's listen_addresses: clients on this host can still reach it at 127.0.0.1. */
export function listenAddresses(network: Network | undefined): string {
  if (!network) return LOOPBACK;
  const { listen } = network;
  if (listen === '0.0.0.0') return listen;
  if (listen === '::') return '*';
  return isLoopback(listen) ? listen : `${listen},${LOOPBACK}`;
}

/** An address for a new storage node on this host. */
export async function nodeAddress(
  network: Network | undefined,
  taken: readonly number[] = [],
): Promise<{ host: string; port: number }> {
  if (!network) return { host: LOOPBACK, port: await freePort(LOOPBACK, taken) };
  const { listen, advertise, storagePort = STORAGE_PORT } = network;
  for (let port = storagePort; port < Math.min(storagePort + PORTS_TRIED, 65_536); port++)
    if (!taken.includes(port) && (await portIsFree(port, listen))) return { host: advertise, port };
  return { host: advertise, port: await freePort(listen, taken) };
}

/** Whether `network` still describes this host. A copied cluster may be on another one. */
export async function isOfThisHost({ listen, advertise }: Network): Promise<boolean> {
  const own = new Set(addresses().map(({ address }) => address));
  const ours = async (host: string): Promise<boolean> => {
    if (isLoopback(host) || own.has(host)) return true;
    if (isIP(host)) return false;
    try {
      return (await dns.lookup(host, { all: true })).some(({ address }) => own.has(address));
    } catch {
      return false; // a name that does not resolve is not this host's
    }
  };
  return (ALL[listen] !== undefined || (await ours(listen))) && (await ours(advertise));
}

function addresses(): os.NetworkInterfaceInfo[] {
  return Object.values(os.networkInterfaces()).flatMap((list) => list ?? []);
}

function onlyAddress(all: string): string {
  const family = all === '::' ? 'IPv6' : 'IPv4';
  const outside = addresses().filter((one) => !one.internal && one.family === family && !one.scopeid);
  if (outside.length === 1) return outside[0]!.address;
  throw new DbError('USAGE_ADDRESS', `other hosts may reach this one at ${outside.length} addresses`, {
    hint: 'Choose one with --advertise HOST.',
  });
}

function isHost(text: string): boolean {
  return isIP(text) !== 0 || /^(?!-)[A-Za-z0-9._-]{1,253}$/.test(text);
}

function notAnAddress(text: string): DbError {
  return new DbError('USAGE_ADDRESS', `invalid host name or address "${text}"`, {
    hint: 'Write an address such as 10.0.0.4, a name, or * for all addresses.',
  });
}

/**
 * Returns a name for this host's compute. It follows the advertised address, which is unique in the cluster,
 * unlike the host name.
 */
export function nameOfHost({ advertise }: Network): string {
  const name = isIP(advertise) ? `host-${advertise}` : advertise.split('.')[0]!;
  return (
    name
      .replace(/[^A-Za-z0-9_-]/g, '-')
      .replace(/^-+/, '')
      .slice(-32) || 'host'
  );
}
