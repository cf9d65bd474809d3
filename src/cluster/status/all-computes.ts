/**
 * The computes of a cluster on all of its hosts. Local ones are in the manifest, and answer on their control
 * sockets. The storage nodes know the others, and relay requests to them.
 */
import { mergeReports, primaryOf, type NodeReport } from '../../engine/computes/policy.js';
import type { ComputeRole } from '../../engine/computes/types.js';
import { DbError, fallBackTo, isDbError } from '../../base/errors.js';
import { controlSocketPath } from '../../compute/control/status.js';
import { readRoster } from '../../compute/failover/roster.js';
import { pollUntil } from '../../base/time/waiting.js';
import { ASLEEP, ping } from '../../pgwire/ping.js';
import { answerOf } from '../../net/control-socket.js';
import { controlRequest } from '../daemons/control-client.js';
import { Cluster } from '../records/cluster.js';
import { computePid } from '../directory/running.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../connections/node-clients.js';
import type { ComputeStatus } from '../../compute/control/status.js';

/** A compute that has been silent for longer than this is considered lost. */
const SILENT_MS = 4000;
const POLL_MS = 250;

export interface AnyCompute {
  readonly name: string;
  /** As it last reported; for a compute on this host, as the manifest has it. */
  readonly role: ComputeRole;
  /** Where clients reach it. */
  readonly host: string;
  readonly port: number;
  readonly isHere: boolean;
  readonly isRunning: boolean;
  /** Null on other hosts. */
  readonly pid: number | null;
}

export class Computes {
  /** What the storage nodes reported at the last list(), in a cluster with several hosts. */
  isPrimaryAsleep = false;
  /** The last primary is on another host, and has neither stopped nor fallen asleep. It may be cut off. */
  mayHavePrimaryElsewhere = false;

  constructor(
    private readonly cluster: Cluster,
    private readonly nodes: NodeClients,
  ) {}

  /**
   * Lists the computes, the primary first. Only a cluster that listens on a network can have computes on
   * other hosts.
   */
  async list(): Promise<AnyCompute[]> {
    const { layout, manifest } = this.cluster;
    const { network } = manifest.volume;
    const here = manifest.computes.map((compute): AnyCompute => {
      const pid = computePid(layout, compute.name);
      const host = network?.advertise ?? '127.0.0.1';
      return { ...compute, host, isHere: true, isRunning: pid !== null, pid };
    });
    if (!network) return here;
    const known = mergeReports(await this.reports());
    const elsewhere = known
      .filter(({ name }) => !here.some((compute) => compute.name === name))
      .map(({ name, role, host, port, ageMs, resigned, state }): AnyCompute => {
        const isRunning = ageMs <= SILENT_MS && resigned !== 'stopped' && state !== 'asleep';
        return { name, role, host, port, isHere: false, isRunning, pid: null };
      });
    // The roles that computes report are more recent than this host's manifest. If two claim to be the
    // primary, the one with the newer epoch is right; the other is cut off or gone.
    const primary = primaryOf(known);
    this.isPrimaryAsleep = primary?.state === 'asleep';
    this.mayHavePrimaryElsewhere =
      primary?.resigned === 'no' && !this.isPrimaryAsleep && !here.some(({ name }) => name === primary.name);
    const role = (compute: AnyCompute): ComputeRole => {
      if (primary?.name === compute.name) return 'primary';
      return primary ? 'replica' : compute.role;
    };
    const all = [...here, ...elsewhere].map((compute) => ({ ...compute, role: role(compute) }));
    return all.sort(
      (a, b) => Number(b.role === 'primary') - Number(a.role === 'primary') || (a.name < b.name ? -1 : 1),
    );
  }

  /**
   * Lists the computes of other hosts that were never removed, and that the storage nodes no longer report.
   */
  lost(listed: readonly AnyCompute[]): AnyCompute[] {
    const { network, socketDir } = this.cluster.manifest.volume;
    if (!network) return [];
    return readRoster(socketDir)
      .filter(({ name }) => !listed.some((compute) => compute.name === name))
      .map((entry) => ({ ...entry, role: 'replica', isHere: false, isRunning: false, pid: null }));
  }

  /**
   * Adds the lost computes to those of list(), and takes out removed replicas that storage nodes still
   * remember.
   */
  unremoved(listed: readonly AnyCompute[]): AnyCompute[] {
    const roster = readRoster(this.cluster.manifest.volume.socketDir);
    // A host without a compute keeps no list of computes.
    const isRemoved = ({ name, role, isHere, isRunning }: AnyCompute): boolean =>
      role === 'replica' &&
      !isHere &&
      !isRunning &&
      roster.length > 0 &&
      !roster.some((c) => c.name === name);
    return [...listed.filter((compute) => !isRemoved(compute)), ...this.lost(listed)];
  }

  /**
   * Whether a listed compute runs. One that has just ended is listed as running until its last heartbeat is old, so
   * this waits for that if it does not answer.
   */
  async stillRuns(compute: AnyCompute): Promise<boolean> {
    if (!compute.isRunning) return false;
    if (await this.status(compute).catch(fallBackTo(null))) return true;
    const hasEnded = async (): Promise<boolean> =>
      !(await this.list()).some(({ name, isRunning }) => name === compute.name && isRunning);
    return !(await pollUntil(hasEnded, 2 * SILENT_MS, POLL_MS));
  }

  /**
   * Whether a compute of another host sleeps. It sends no heartbeats then, so its activator is asked. Call
   * list() first.
   */
  async sleepsElsewhere({ isHere, isRunning, host, port }: Omit<AnyCompute, 'role'>): Promise<boolean> {
    if (isHere || isRunning || !this.isPrimaryAsleep) return false;
    const user = this.cluster.manifest.volume.superuser;
    return (await ping({ host, port, user, database: 'postgres' }, ASK_TIMEOUT_MS)) === ASLEEP;
  }

  /**
   * Sends one of the requests of control/server.ts, such as GET /status. Throws the compute's error, and
   * NET_*.
   */
  async ask<T>(
    compute: Pick<AnyCompute, 'name' | 'isHere'>,
    method: 'GET' | 'POST',
    path: string,
    timeoutMs: number,
  ): Promise<T> {
    const { name, isHere } = compute;
    if (isHere) {
      const { socketDir } = this.cluster.manifest.volume;
      return controlRequest<T>(controlSocketPath(socketDir, name), method, path, timeoutMs);
    }
    const { status, body } = await this.nodes.askOne(
      (client) => client.askCompute({ compute: name, method, path, timeoutMs }),
      // The compute may be connected to another node. A request that may have reached it is not repeated.
      (err) => isDbError(err, 'NODE_NO_COMPUTE') || isDbError(err, 'NET_CONNECT'),
    );
    return answerOf<T>(status, body);
  }

  /** Throws as ask(). */
  status(compute: Pick<AnyCompute, 'name' | 'isHere'>): Promise<ComputeStatus> {
    return this.ask(compute, 'GET', '/status', ASK_TIMEOUT_MS);
  }

  /** Returns the heartbeats that each storage node has, of those nodes that answer. */
  async reports(): Promise<NodeReport[]> {
    const answers = await this.nodes.askAllSettled((client) => client.computes(ASK_TIMEOUT_MS));
    return answers.flatMap(({ id: nodeId, value: view }) =>
      view ? [{ nodeId, sinceMs: 0, heardForMs: 0, view }] : [],
    );
  }
}

/** Runs `work` with the computes of a cluster. */
export async function withComputes<T>(
  cluster: Cluster,
  work: (computes: Computes, all: readonly AnyCompute[]) => Promise<T>,
): Promise<T> {
  return withNodes(cluster.layout.root, 'computes', async (nodes) => {
    const computes = new Computes(cluster, nodes);
    return await work(computes, await computes.list());
  });
}

/** As withComputes(), for a cluster that is not open yet. */
export function withComputesIn<T>(
  root: string,
  work: (computes: Computes, all: readonly AnyCompute[], cluster: Cluster) => Promise<T>,
): Promise<T> {
  return Cluster.use(root, (cluster) =>
    withComputes(cluster, (computes, all) => work(computes, all, cluster)),
  );
}

/** Throws CLUSTER_ELSEWHERE for a compute of another host, which only that host can start or remove. */
export function assertHere(compute: AnyCompute, what: string): void {
  if (compute.isHere) return;
  throw new DbError('CLUSTER_ELSEWHERE', `compute "${compute.name}" is on another host, ${compute.host}`, {
    hint: `${what} it there.`,
  });
}

/**
 * Finds the compute of this name. If none is named "primary", that word means the present primary, because
 * the first compute of older clusters has that name. Throws CLUSTER_NO_COMPUTE.
 */
export function computeNamed<T extends { readonly name: string; readonly role: string }>(
  computes: readonly T[],
  name: string,
): T {
  const compute =
    computes.find((c) => c.name === name) ??
    (name === 'primary' ? computes.find(({ role }) => role === 'primary') : undefined);
  if (compute) return compute;
  throw new DbError('CLUSTER_NO_COMPUTE', `there is no compute "${name}"`, {
    hint: `There are: ${computes.map((c) => c.name).join(', ')}`,
  });
}
