/**
 * The destinations that the server of a copy may connect to: their syntax, and how the page-in library, which enforces
 * the rule (preload/calls/outbound.h), learns of them.
 */
import { isIPv6 } from 'node:net';
import path from 'node:path';
import { DbError } from '../base/errors.js';
import { replaceFile } from '../base/replace-file.js';
import type { ComputeConfig } from './config.js';

const ALL = 'all';
/** They are in the members' document, whose size is limited. */
const DESTINATIONS_MAX = 32;
const HOST_AND_PORT = /^(?:(\w[\w.-]{0,252})|\[([\da-f:.]+)\])(?::([1-9]\d{0,4}))?$/i;

function allowedFile(socketDir: string): string {
  return path.join(socketDir, 'allowed-destinations');
}

/** Returns the library's line for a destination. Throws USAGE_DESTINATION. */
function lineOf(destination: string): string {
  if (destination === ALL) return '*';
  if (/^\/\P{Cc}{1,254}$/u.test(destination)) return destination;
  const [, name, address, port = '0'] = HOST_AND_PORT.exec(destination) ?? [];
  // A number alone is more likely a port than an address.
  const isHost = name === undefined ? isIPv6(address ?? '') : !/^\d+$/.test(name);
  if (isHost && Number(port) <= 65_535) return `${port} ${name ?? address}`;
  throw new DbError('USAGE_DESTINATION', `invalid destination ${JSON.stringify(destination)}`, {
    hint: `Write HOST:PORT, HOST for all its ports, [ADDRESS]:PORT for IPv6, the absolute path of a socket, or "${ALL}".`,
  });
}

/** Returns the list without repetitions. Throws USAGE_DESTINATION. */
export function checkedDestinations(destinations: readonly string[]): string[] {
  const distinct = [...new Set(destinations.map((one) => (one.toLowerCase() === ALL ? ALL : one)))];
  distinct.forEach(lineOf);
  if (distinct.length <= DESTINATIONS_MAX) return distinct;
  throw new DbError('USAGE_DESTINATION', `a branch can have at most ${DESTINATIONS_MAX} destinations`, {
    hint: `Name a host without its ports, or allow "${ALL}".`,
  });
}

/** Takes effect at the next connection of each of a branch's computes on this host. Throws USAGE_DESTINATION. */
export function writeDestinations(socketDir: string, destinations: readonly string[]): Promise<void> {
  const text = destinations.map((destination) => `${lineOf(destination)}\n`).join('');
  // Each start writes it again.
  return replaceFile(allowedFile(socketDir), text, { mode: 0o644, isDurable: false, isShared: true });
}

/**
 * Returns the library's variables; none for main. A point-in-time compute shares its socket directory with its
 * original, so only its own socket is open to it.
 */
export function outboundEnvironment(config: ComputeConfig, listenAddresses: string): Record<string, string> {
  const { past, ofBranch, isTrial, socketDir, port } = config;
  if (!past && !ofBranch && !isTrial) return {};
  const main = config.lenders.find(({ branch }) => branch === 'main');
  return {
    ...(main && { AURORA_PAGEIN_MAIN_SOCKETS: path.dirname(main.controlSocket) }),
    AURORA_PAGEIN_OWN_SOCKETS: past ? path.join(socketDir, `.s.PGSQL.${port}`) : socketDir,
    AURORA_PAGEIN_OWN_HOSTS: listenAddresses,
    ...(ofBranch && !past && { AURORA_PAGEIN_ALLOWED: allowedFile(socketDir) }),
  };
}
