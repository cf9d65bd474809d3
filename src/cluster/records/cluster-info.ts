/** Types of the data in cluster.db: the volume, its storage nodes and its computes. */
import type { ComputeRole } from '../../engine/computes/types.js';
import type { TlsFiles } from '../../net/security/tls.js';
import type { Network } from '../network.js';
import type { Place } from '../directory/place.js';

/**
 * The source of a cluster's certificates: its own CA in `layout.tls`, or files that an external CA
 * signed.
 */
export type ClusterTls = { readonly kind: 'own' } | ({ readonly kind: 'given' } & TlsFiles);

export interface VolumeInfo {
  readonly volumeId: string;
  /** PostgreSQL's system identifier, decimal. */
  readonly systemId: string;
  readonly superuser: string;
  readonly copies: number;
  readonly writeQuorum: number;
  readonly readQuorum: number;
  /** Its major version of PostgreSQL. Absent: 18. A cluster's file has the first volume's; others' are in the registry. */
  readonly postgresMajor?: number | undefined;
  /** The user's own programs of that version; null: the first that are found. As stored, those of 18. */
  readonly pgBindir: string | null;
  /** The same by major version. Stored in a cluster's file only, without 18. */
  readonly pgBindirs?: Readonly<Record<number, string>> | undefined;
  readonly runAs: string | null;
  /** Directory of the unix sockets, 0700. */
  readonly socketDir: string;
  readonly createdAt: string;
  /** Stored in a cluster's file only: the history window until a command sets one. Absent: the nodes' default. */
  readonly historyMs?: number | undefined;
  /** Stored in a cluster's file only: `aurora dev` owns it, so it keeps more history and its superuser's password. */
  readonly isForDevelopment?: true | undefined;
  /** Storage nodes compare what they replay with the page images in the WAL; default off. */
  readonly redoVerify?: boolean;
  /** LSNs of records that storage nodes leave out if they cannot replay them. */
  readonly leaveOut?: readonly string[];
  /** Absent: as created, all nodes vote (generation 1). */
  readonly membership?: MembershipInfo;
  /**
   * Stored in a cluster's file only: the storage nodes have a placement (engine/placement). A member without a vote
   * is then a page node.
   */
  readonly isSpread?: boolean;
  /** Daemons speak TLS; absent: plain text on loopback. */
  readonly tls?: ClusterTls;
  /** See ComputeConfig; for computes that have no limit of their own. */
  readonly cacheBytes?: number;
  /** Addresses of this host's daemons; absent: the loopback interface. */
  readonly network?: Network;
  /** The directory for which the ports and paths were chosen. If it is absent, the next start stores it. */
  readonly place?: Place;
  /** The directory of the storage nodes, below the cluster's; absent: storage. */
  readonly storageFolder?: string;
  /**
   * A branch: its storage nodes, secret and certificates are those of the cluster whose directory this one is
   * in.
   */
  readonly isBranch?: boolean;
  /** Stored only in a branch's file. Absent if the branch was never started, or was stopped explicitly. */
  readonly autostart?: Autostart | undefined;
  /** Stored only in a branch's file: it was stopped, and other hosts may not know that yet. */
  readonly isStopUntold?: boolean | undefined;
  /** Stored in a cluster's file only: the volume that is main since a restore; absent: `volumeId`. */
  readonly mainId?: string;
  /**
   * Marks the directory of the cluster's first volume, whose record is in the cluster's file. Only older
   * releases read it.
   */
  readonly isOfNodes?: boolean;
}

/** How a branch is started when its cluster starts. */
export interface Autostart {
  /** For PostgreSQL's command line, from the branch's last start. */
  readonly settings: Readonly<Record<string, string>>;
  /** It was asleep when the cluster stopped. */
  readonly isAsleep?: boolean;
}

/** The members of a volume, without addresses: these are stored with the storage nodes. */
export interface MembershipInfo {
  readonly generation: number;
  readonly members: readonly { readonly id: string; readonly zone: string; readonly voter: boolean }[];
  /**
   * Highest generation that a writer has settled, as far as the commands know (engine/quorum/membership.ts).
   */
  readonly settled: number;
  /** The names of former nodes, which are never reused. */
  readonly retired: readonly string[];
  /** A replacement that is under way: the new node, by the old one's name. */
  readonly replacing?: Readonly<Record<string, string>>;
}

export interface StorageNodeInfo {
  readonly id: string;
  readonly host: string;
  readonly port: number;
  /** Empty for a node on another host, which commands on this host do not start. */
  readonly dir: string;
}

export interface ComputeInfo {
  readonly name: string;
  readonly role: ComputeRole;
  readonly port: number;
  readonly dir: string;
}

/** Options that a compute was added with; the first one has the defaults. */
export interface ComputeOptions {
  /** Whether it may take over when the primary is lost. Its priority (0 to 100) decides among several. */
  readonly failover: boolean;
  readonly priority: number;
  /** Settings for its PostgreSQL's command line. */
  readonly settings: Readonly<Record<string, string>>;
  /** See ComputeConfig; absent: as the cluster has it. */
  readonly cacheBytes?: number | undefined;
  /** See ComputeConfig; absent: never. */
  readonly suspendAfterMs?: number | undefined;
}

/** The ports and directories of a cluster at its current location; see new-place.ts. */
export interface Settlement extends Pick<VolumeInfo, 'socketDir' | 'pgBindir' | 'runAs'> {
  /** Undefined: on the loopback interface. */
  readonly network: Network | undefined;
  readonly place: Place;
  readonly nodePorts: ReadonlyMap<string, number>;
  readonly computes: readonly Omit<ComputeInfo, 'role'>[];
  /** Store the new addresses as a new generation, so that nodes on other hosts learn of them. */
  readonly renumber: boolean;
}

/** The fields that go with a volume when another takes its place. The others stay with the cluster. */
export const KEPT_FIELDS = [
  'volumeId',
  'systemId',
  'superuser',
  'copies',
  'writeQuorum',
  'readQuorum',
  'membership',
  'leaveOut',
  'storageFolder',
  'mainId',
  'isSpread',
] as const;

/** A volume that a restore has replaced and kept, with its own storage nodes. */
export interface KeptVolume {
  readonly name: string;
  /** When it was replaced. */
  readonly keptAt: string;
  readonly volume: Pick<VolumeInfo, (typeof KEPT_FIELDS)[number]>;
  readonly nodes: readonly Omit<StorageNodeInfo, 'dir'>[];
  /** The branches that its storage nodes hold, each as the JSON of its entry (branch-entries.ts). */
  readonly branches?: readonly { readonly volume_id: string; readonly info: string }[];
}
