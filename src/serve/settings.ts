/** The settings of `aurora serve`, with their defaults filled in. */
import { isIP } from 'node:net';
import type { GivenKey } from '../api/server/keyring.js';
import type { RestoreTarget } from '../archive/catalog.js';
import type { BaseEvery } from '../archive/settings.js';
import { nameOfHost, networkOf, type Network } from '../cluster/network.js';
import type { IssuedCertificate } from '../cluster/hosts/serving/client-certificate.js';
import { DbError } from '../base/errors.js';
import type { Endpoint } from '../net/storage-client.js';
import { endpointOf } from '../storage/config.js';

export const DEFAULT_PORT = 5432;
export const DEFAULT_PEER_PORT = 5439;
export const LOOPBACK = '127.0.0.1';

export interface ServeSettings {
  readonly root: string;
  /** Null: the computes' files are in `root`. */
  readonly cacheDir: string | null;
  /** The name of a compute that this host is about to get. Absent: after its address. */
  readonly name: string | undefined;
  /** The address of all ports. */
  readonly listen: string;
  /** False: a cluster that exists keeps the address that it has. */
  readonly isListenGiven: boolean;
  /** HOST or HOST:PORT. Absent: the peer's name that leads to this host. */
  readonly advertise: string | undefined;
  /** The port of this host's PostgreSQL. Absent: as before, or DEFAULT_PORT. */
  readonly port: number | undefined;
  /** Null: this host knows of no others. */
  readonly peers: PeerSettings | null;
  readonly creation: CreationSettings;
  /** For the command line of each PostgreSQL on this host. */
  readonly serverSettings: Readonly<Record<string, string>>;
  /** The port of the probes; null: none. */
  readonly httpPort: number | null;
  readonly gateway: GatewaySettings | null;
  readonly api: ApiSettings | null;
  /** The API and SQL over HTTP may do without TLS on any address. */
  readonly isPlainHttp: boolean;
  /** The certificate for clients; null: none, unless PostgreSQL's own settings name one. */
  readonly ssl: GivenCertificate | IssuedCertificate | null;
  /** Null: backups stay as they are. */
  readonly backups: BackupWish | null;
  /** A new cluster is made from these backups; null: it is empty. */
  readonly restore: RestoreWish | null;
}

export interface RestoreWish {
  readonly url: string;
  readonly target: RestoreTarget;
  readonly passphrase: string | null;
}

/** Files that someone else renews. */
export interface GivenCertificate {
  readonly certFile: string;
  readonly keyFile: string;
}

/** An undefined field keeps its value, or gets the default. */
export interface BackupWish {
  readonly to: string;
  /** Null: base backups are made only on request. */
  readonly schedule: string | null | undefined;
  readonly baseEvery?: BaseEvery | undefined;
  readonly retentionMs: number | undefined;
  /** Null: they are not encrypted. */
  readonly passphrase: string | null;
}

export interface PeerSettings {
  /** All hosts, usually with this one. */
  readonly hosts: readonly Endpoint[];
  /** This host's port for them. */
  readonly port: number;
  /** Called for each connection, so that the secret's file may change. */
  readonly secret: () => string;
}

/** What a new cluster begins with. */
export interface CreationSettings {
  readonly superuser: string;
  /** Null: only the unix socket lets the superuser in. */
  readonly password: string | null;
  readonly database: string;
  readonly postgresMajor: number | undefined;
  readonly initdbArgs: readonly string[];
  /** The authentication method of clients over TCP. */
  readonly hostAuth: string;
  /** It has the initialization scripts; null: there is none. */
  readonly scriptDirectory: string | null;
}

export interface GatewaySettings {
  readonly port: number;
  readonly readPort: number;
  readonly hasBranches: boolean;
  /** The port for Neon's driver; null: none. */
  readonly sqlPort: number | null;
  /** The gateway as its clients reach it; null: by `listen` and `port`. */
  readonly publicAddress: Endpoint | null;
  readonly drainMs: number;
}

export interface ApiSettings {
  readonly port: number;
  /** A key besides those of `aurora api key create`. */
  readonly key: GivenKey | undefined;
}

/** Parses HOST[:PORT],... Throws USAGE_ADDRESS. */
export function parsePeers(text: string, defaultPort: number): Endpoint[] {
  const words = text.split(/[\s,]+/).filter((word) => word !== '');
  const peers = words.map((word) => {
    const { advertise, storagePort = defaultPort } = networkOf(LOOPBACK, word)!;
    return { host: advertise, port: storagePort };
  });
  const twice = words.find((word, i) => words.indexOf(word) !== i);
  if (peers.length > 0 && twice === undefined) return peers;
  throw new DbError('USAGE_ADDRESS', twice ? `peer "${twice}" is named twice` : '--peers names no host', {
    hint: 'Name each host once, as in: --peers db1,db2,db3',
  });
}

/**
 * This host's addresses; null: the loopback interface, without TLS. `self`: the peer's name that leads here. A host
 * without peers advertises the loopback address, because a container's name and address change when it is replaced.
 * Throws USAGE_ADDRESS.
 */
export function ownNetwork({ listen, advertise }: ServeSettings, self: string | null): Network | null {
  const given = advertise ?? (self === null ? undefined : endpointOf(self)!.host);
  if (given === undefined && listen === LOOPBACK) return null;
  return networkOf(listen, given ?? (isEverywhere(listen) ? LOOPBACK : listen));
}

export function isEverywhere(listen: string): boolean {
  return listen === '0.0.0.0' || listen === '::';
}

/** The name of this host's compute: the first label of its name, or more if another peer has the same. */
export function computeName({ name, peers }: ServeSettings, network: Network): string {
  if (name !== undefined) return name;
  const { advertise, storagePort } = network;
  const short = nameOfHost(network);
  const alike = (peers?.hosts ?? []).filter(
    ({ host }) => nameOfHost({ ...network, advertise: host }) === short,
  );
  if (alike.length <= 1) return short;
  const whole = isIP(advertise) ? short : advertise.replaceAll('.', '-').slice(0, 26);
  return `${whole}${storagePort === undefined ? '' : `-${storagePort}`}`.slice(-32);
}
