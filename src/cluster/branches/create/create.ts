/**
 * Making a branch. Its storage nodes share the pages of the branch that it comes from, so nothing is copied
 * but a little metadata; then it has a directory with a manifest of its own, as any cluster, and a compute.
 */
import { randomUUID } from 'node:crypto';
import { assertNotRefused } from '../../../compute/replication/refusal.js';
import { copyLocalFiles } from '../../../compute/settings/local-files.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../../engine/lsn.js';
import { isoOfMicros, type Moment } from '../../../engine/moment.js';
import { votersOf } from '../../../engine/quorum/index.js';
import { assertRulesAreShared } from '../../computes/own-rules.js';
import { masks, type Lasting, type Volume } from '../../records/branch-entries.js';
import { Cluster } from '../../records/cluster.js';
import { assertUnassigned } from '../../records/cluster-ports.js';
import { clusterLayout } from '../../directory/layout.js';
import { whileChanging } from '../../directory/lock.js';
import { assertPortFree } from '../../ports.js';
import { shellWord } from '../../../base/shell-word.js';
import { takeOverMembers } from '../../status/sync-members.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../../connections/node-clients.js';
import {
  homeOf,
  makeDirectory,
  originOf,
  rootOfBranch,
  type BranchAt,
} from '../registry/branch-directory.js';
import { discardBranch, removeExpired, removeRemains } from '../delete/delete.js';
import { lastConsistent } from './consistent.js';
import { firstVoters, moveVotes } from './first-voters.js';
import { creationAsLsn, inHistory } from './former.js';
import { awaitHolders } from './holders.js';
import { ParentPrimary } from './parent-primary.js';
import { changeBranches, changeVolume, syncBranches } from '../registry/hosts.js';
import { directoryOf, readRegistry, type Branch } from '../registry/registry.js';

/** Nodes wait until they have applied the WAL up to the moment. */
const MAKE_MS = 60_000;

export interface CreateBranchOptions {
  /** The directory of the cluster, or of any of its branches. */
  readonly root: string;
  readonly name: string;
  readonly from: BranchAt;
  /** Default: it does not expire. */
  readonly expiresAt?: Date | null;
  /** Default: any that is free. */
  readonly port?: number | undefined;
  readonly lasting?: Lasting;
  /** Is called in place of the last step, so the branch stays in the state "creating". */
  readonly leaveUnfinished?: (root: string) => Promise<void>;
  /** The idle time after which its compute sleeps. Default: never. */
  readonly suspendAfterMs?: number | undefined;
  /** A server is about to start in it: storage nodes open it at once, and not when that connects. */
  readonly isAwaited?: boolean;
  /** Gets the branch's directory and the name of its compute, while the storage nodes are still at work. */
  readonly onPlaced?: ((root: string, compute: string) => void) | undefined;
  /** Gets the new branch before any server has run in it. */
  readonly onCreated?: ((made: CreatedBranch) => Promise<void>) | undefined;
  /** Ends the wait for voters that have to copy the branch. */
  readonly stop?: AbortSignal | undefined;
  readonly progress: (line: string) => void;
}

export interface CreatedBranch {
  readonly branch: Branch;
  /** Its directory, for every command's -D. */
  readonly root: string;
  readonly port: number;
  /** Null unless a wrong clock bears on the time that was asked for. */
  readonly clockWarning: string | null;
  /** If the parent follows a database by logical replication: lines about what is older or missing. */
  readonly sourceNotice?: readonly string[];
}

/**
 * Makes a branch, completely or not at all. Its compute is not started yet. Throws BRANCH_EXISTS,
 * BRANCH_UNKNOWN, MOMENT_TOO_OLD, MOMENT_AHEAD, CLUSTER_BUSY, INSPECT_NO_NODE.
 */
export async function createBranch(options: CreateBranchOptions): Promise<CreatedBranch> {
  const home = homeOf(options.root);
  await syncBranches(home);
  return Cluster.use(home, ({ layout }) =>
    whileChanging(layout, async () => {
      const { name, port, isAwaited } = options;
      await removeExpired(home, options.progress);
      await removeRemains(home, name);
      readRegistry(home).assertFree(name);
      if (port !== undefined) assertUnassigned(home, port);
      if (port !== undefined && isAwaited) await assertPortFree(port, 'Choose another one with -p.');
      return makeBranch(home, options);
    }),
  );
}

/** As createBranch, for a caller that holds the lock of changes. */
export async function makeBranch(home: string, options: CreateBranchOptions): Promise<CreatedBranch> {
  const { name, moment } = options.from;
  const root = rootOfBranch(home, name);
  const make = (parent: string): Promise<CreatedBranch> => makeFrom(home, parent, options);
  const made = await (moment === null ? make(root) : inHistory(root, moment, make, options.progress));
  await options.onCreated?.(made);
  return made;
}

/** As makeBranch. `parent`: the directory of the branch whose pages it shares. */
export async function makeFrom(
  home: string,
  parent: string,
  options: CreateBranchOptions,
): Promise<CreatedBranch> {
  const { name, from, expiresAt, port, isAwaited, suspendAfterMs, lasting = {} } = options;
  const volumeId = randomUUID();
  if (from.moment === null) await assertRulesAreShared(parent);
  return withNodes(parent, 'branch create', async (nodes) => {
    const statuses = await nodes.ask((client) => client.status(ASK_TIMEOUT_MS));
    nodes.beginIngest((node) => statuses.some(({ id, value }) => id === node.id && value !== null));
    const isSpread = statuses.some(({ value }) => value?.placementVersion);
    // A node may have passed a vote on, with a command on another host.
    if (isSpread)
      Cluster.use(parent, ({ layout, manifest }) => takeOverMembers(layout, manifest.served, statuses));
    const primary = from.moment === null ? await ParentPrimary.find(parent, nodes, options.progress) : null;
    await Promise.all([primary?.logSequences(), primary?.writeBuffers()]);
    const lease = `branch ${volumeId}`;
    const { lsn, committedAt, clockWarning, sourceNotice } = await lastConsistent(
      { home, nodes, primary, warn: options.progress },
      await momentOf(nodes, from.moment && creationAsLsn(parent, from.moment), lease),
      (at) => momentOf(nodes, { kind: 'lsn', lsn: at }, lease),
    );
    if (clockWarning !== null) options.progress(`warning: ${clockWarning}`);
    const found = Cluster.use(parent, ({ manifest }) => originOf(manifest, manifest.served));
    await assertNotRefused(clusterLayout(home).follow, found.volume.volumeId, lsn);
    const volume: Volume = {
      volumeId,
      postgresMajor: found.volume.postgresMajor,
      parentId: found.volume.volumeId,
      lsn: formatLsn(lsn),
      committedAt,
      createdAt: new Date().toISOString(),
      state: 'creating',
      ...(masks(lasting) && { hasMask: true }),
    };
    if (isAwaited) await primary?.prepareLoan(volume);
    await changeBranches(home, (registry) =>
      registry.add(volume, { name, expiresAt: expiresAt?.toISOString() ?? null, ...lasting }),
    );
    const branch = readRegistry(home).holderOf(volumeId)!;
    try {
      const root = directoryOf(home, branch);
      const answered = statuses.flatMap(({ value }) => value ?? []);
      const first = firstVoters(found.configuration, answered, lsn);
      const { configuration } = first ?? found;
      const place = makeDirectory(home, volumeId, { ...found, configuration }, port).then((placed) => {
        options.onPlaced?.(root, found.compute);
        return placed;
      });
      place.catch(() => undefined); // it is awaited below
      const voters = votersOf(configuration);
      const made = await nodes.askAllSettled(async (client) => {
        const { nodeId } = client;
        // It gets the branch from its peers later, so it is not worth the wait.
        if (
          !voters.includes(nodeId) &&
          statuses.some(({ id, value }) => id === nodeId && value?.appliedLsn === 0)
        )
          throw new DbError('NODE_NO_PAGES', 'it is being rebuilt');
        return client.makeBranch({ volumeId, at: lsn, configuration }, MAKE_MS);
      });
      const { port: taken } = await place;
      await copyLocalFiles(clusterLayout(parent).follow, clusterLayout(root).follow);
      if (suspendAfterMs !== undefined)
        Cluster.use(root, ({ manifest }) => manifest.setSuspendAfter(found.compute, suspendAfterMs));
      const copying = first?.copying ?? [];
      const missing = made.filter(({ id, value }) => value === null && !copying.includes(id));
      const have = made.filter((answer) => !missing.includes(answer)).map(({ id }) => id);
      if (have.filter((id) => voters.includes(id)).length < configuration.writeQuorum)
        throw (missing.find(({ id }) => voters.includes(id)) ?? missing[0]!).cause;
      if (first) {
        options.progress(`waiting for storage nodes without that history to copy it: ${copying.join(', ')}`);
        await moveVotes(root, first, found.configuration, options.stop);
      }
      if (isSpread) await awaitHolders(nodes, { root, made: have, missing }, options.progress);
      for (const { id, problem } of missing)
        options.progress(`warning: storage node ${id} has no part of the branch yet: ${problem}`);
      await nodes.askAllSettled(async (client) => {
        await client.releaseLease(lease, ASK_TIMEOUT_MS);
        // Without it the server opens the branch, a moment later.
        if (isAwaited) client.openBranch(volumeId, ASK_TIMEOUT_MS).catch(() => undefined);
      });
      if (options.leaveUnfinished) {
        await options.leaveUnfinished(root);
        return { branch, root, port: taken, clockWarning, sourceNotice };
      }
      await changeVolume(home, volumeId, { state: 'ready' });
      return { branch: { ...branch, state: 'ready' }, root, port: taken, clockWarning };
    } catch (err) {
      await discardBranch(home, branch, nodes).catch((left: unknown) =>
        options.progress(
          `warning: "aurora branch delete ${shellWord(name)}" removes its remains: ${errorMessage(left)}`,
        ),
      );
      throw err;
    }
  });
}

/**
 * Finds the LSN of a moment. A lease on the node that found it holds it until all nodes have made the branch.
 */
async function momentOf(
  nodes: NodeClients,
  moment: Moment | null,
  lease: string,
): Promise<{ lsn: Lsn; committedAt: string | null; clockWarning: string | null }> {
  const wanted = moment ?? (await present(nodes));
  const goesOn = (err: unknown): boolean => !isDbError(err, 'MOMENT_AHEAD');
  const { lsn, committedAt, clockWarning } = await nodes.askOne(async (client) => {
    const found = await client.findMoment({ moment: wanted, lease }, MAKE_MS);
    return {
      ...found,
      clockWarning: await client.clockWarning(wanted, { ...found, doubtsOnly: false }, MAKE_MS),
    };
  }, goesOn);
  return {
    lsn,
    clockWarning,
    committedAt: committedAt === null ? null : isoOfMicros(committedAt),
  };
}

/** The time of a volume's newest commit up to a moment, in ISO 8601; null if none is known. */
export async function newestCommit(nodes: NodeClients, upTo: Moment | null = null): Promise<string | null> {
  const lease = `newest commit ${randomUUID()}`;
  const { committedAt } = await momentOf(nodes, upTo, lease);
  await nodes.askAllSettled((client) => client.releaseLease(lease, ASK_TIMEOUT_MS));
  return committedAt;
}

/**
 * Returns an LSN that covers all commits so far, whatever clocks say. Nodes wait until they know it to be
 * committed.
 */
async function present(nodes: NodeClients): Promise<Moment> {
  const tails = await nodes.ask((client) => client.logTail(ASK_TIMEOUT_MS));
  return { kind: 'lsn', lsn: lsn(Math.max(...tails.map(({ value }) => value?.recordEnd ?? 0))) };
}
