/** How clients reach a branch: the address of its primary, and the role, password and database of its URL. */
import { existsSync } from 'node:fs';
import { sourceFileIn } from '../../compute/dirs.js';
import { announcedGateways, type Announcement } from '../../gateway/announcement.js';
import { isLoopback } from '../../net/security/tls.js';
import { isMasked } from '../records/branch-entries.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { withComputes } from '../status/all-computes.js';
import { homeOf } from './registry/branch-directory.js';
import { maskedRole } from './passwords/masked-role.js';
import { assertIdentifier, openPassword } from './passwords/own-password.js';
import { labelOf, readRegistry } from './registry/registry.js';
import {
  DEFAULT_DATABASE,
  throughGateway,
  urlsOf,
  type Connection,
  type GatewayAddress,
  type Urls,
} from './url.js';

export interface Access extends Urls {
  readonly connection: Connection;
}

export interface AccessOptions {
  /** Default: the role that has the branch's own password, or else the superuser; but see masked-role.ts. */
  readonly role?: string | undefined;
  /** Default: the one that the branch was created with, or else "postgres". */
  readonly database?: string | undefined;
}

type Address = Pick<Connection, 'host' | 'port'>;

/** Returns the address of the primary on this host, running or not. Null: this host has no compute. */
export function addressHere(root: string): Address | null {
  const { volume, computes } = Cluster.read(root);
  return computes[0] ? { host: volume.network?.advertise ?? '127.0.0.1', port: computes[0].port } : null;
}

/** Returns the address of the primary if it runs or sleeps on another host, and otherwise null. */
export function addressElsewhere(root: string): Promise<Address | null> {
  return Cluster.use(root, async (cluster) => {
    if (!cluster.manifest.volume.network) return null;
    return withComputes(cluster, async (computes, [first]) => {
      if (!first || first.isHere || first.role !== 'primary') return null;
      const isUp = first.isRunning || (await computes.sleepsElsewhere(first));
      return isUp ? { host: first.host, port: first.port } : null;
    });
  });
}

/** Returns the running gateway for all branches that URLs should name, if there is one. */
export function gatewayOf(home: string): GatewayAddress | null {
  const announced = announcedGateways(clusterLayout(home).run);
  if (announced.length === 0) return null;
  const ownHost = Cluster.use(home, ({ manifest }) => manifest.volume.network?.advertise ?? '127.0.0.1');
  return announced.flatMap((one) => addressOfGateway(one, ownHost) ?? [])[0] ?? null;
}

/** `ownHost`: this host's address in the cluster. Null: other hosts reach the branches, but not this gateway. */
export function addressOfGateway(
  { listen, advertise, domain, hasSqlPort }: Announcement,
  ownHost: string,
): GatewayAddress | null {
  const naming = { domain: domain ?? undefined, isPooled: hasSqlPort };
  if (advertise) return { ...advertise, ...naming };
  if (isLoopback(listen.host) && !isLoopback(ownHost)) return null;
  if (!isLoopback(listen.host) && domain !== null) return { host: domain, port: listen.port, ...naming };
  const host = ['0.0.0.0', '::'].includes(listen.host) ? ownHost : listen.host;
  // @vercel/postgres accepts this name, but not the address.
  return { host: host === '127.0.0.1' ? 'localhost' : host, port: listen.port };
}

/** `root`: the directory of the branch or of main. Throws USAGE_NAME, VOLUME_SEALED. */
export function accessAt(root: string, address: Address, wanted: AccessOptions = {}): Access {
  if (wanted.role !== undefined) assertIdentifier('role', wanted.role);
  if (wanted.database !== undefined) assertIdentifier('database', wanted.database);
  const home = homeOf(root);
  const { volumeId, superuser, isBranch } = Cluster.use(root, ({ manifest }) => manifest.volume);
  const registry = readRegistry(home);
  const entry = registry.holderOf(volumeId);
  const own = entry?.password;
  const masked =
    entry && isMasked(registry.stored, volumeId) ? maskedRole(registry.stored, entry, superuser) : undefined;
  const role = wanted.role ?? masked ?? own?.role ?? superuser;
  const stored = own?.role === role ? own : own?.others?.find((one) => one.role === role && role === masked);
  const connection = {
    ...address,
    role,
    password: stored ? openPassword(home, stored) : null,
    database: wanted.database ?? entry?.database ?? DEFAULT_DATABASE,
  };
  const access = { ...urlsOf(connection), connection };
  // A follower's main has no primary, to which the gateway's port would lead.
  const isFollower = !isBranch && existsSync(sourceFileIn(clusterLayout(home).follow));
  const gateway = isFollower ? null : gatewayOf(home);
  return gateway && entry ? throughGateway(access, gateway, labelOf(entry)) : access;
}
