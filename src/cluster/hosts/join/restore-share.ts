/**
 * `aurora join` during a restore on several hosts (storage/import/pending-restore.ts). The host's storage node is a
 * member already, and looks like one that is down. It is restored from the backups and then started, so neither a
 * quorum nor a primary is needed, and all hosts can do this at the same time.
 */
import { randomUUID } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readManifest } from '../../../archive/base/page-index.js';
import { openCatalog } from '../../../archive/catalog.js';
import { DbError, errorMessage, isDbError, reworded } from '../../../base/errors.js';
import { namedGroups } from '../../../engine/placement/placement.js';
import { parseConfiguration, type Member } from '../../../engine/quorum/index.js';
import { syncPath } from '../../../base/sync-path.js';
import {
  awaitedNodes,
  loadPendingRestore,
  parsePendingRestore,
  type PendingRestore,
} from '../../../storage/import/pending-restore.js';
import { BackupLink } from '../../../storage/import/link-pages.js';
import { restoreNodes } from '../../../storage/import/restore-node.js';
import { fillNodes, type FillOptions } from '../../create/fill-nodes.js';
import { spaceWarning } from '../../create/from-backup/space.js';
import { startStorageNode } from '../../daemons/start.js';
import { storageDir, type ClusterLayout } from '../../directory/layout.js';
import { checkWalDirectory, moveWal } from '../../files/move-wal.js';
import type { Network } from '../../network.js';
import { withCluster } from '../../operation/context.js';
import { Interrupt } from '../../operation/interrupt.js';
import type { Operation } from '../../operation/operation.js';
import { portIsFree } from '../../ports.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../../connections/node-clients.js';
import { awaitedHosts, awaitedText } from '../../daemons/awaited-hosts.js';
import { changePlacement } from '../../placement/change-placement.js';
import type { Invitation } from './token.js';

export interface ShareOptions extends Operation, Pick<FillOptions, 'onImport'> {
  /** Opens encrypted backups. */
  readonly passphrase?: string | null | undefined;
  readonly zone?: string | undefined;
  /** The storage node keeps its WAL in a subdirectory of this one. */
  readonly walDir?: string | undefined;
}

/** The member that a joining host is to restore. */
export interface OwnShare {
  readonly member: Member;
  readonly restore: PendingRestore;
}

/** The node that keeps the claims; see firstMembers(). */
const FIRST_NODE = '1';
const RETRY_MS = 1000;
const RESUME_ATTEMPTS = 10;
const NEW_TOKEN = 'Then join again with a new token: aurora token create';

/** For an invitation. Undefined unless hosts are missing, as far as this host or the first node can tell. */
export async function pendingRestore(nodes: NodeClients): Promise<PendingRestore | undefined> {
  const members = nodes.members().nodes;
  const dir = members.find(({ id }) => id === FIRST_NODE)?.dir;
  const own = dir ? loadPendingRestore(dir) : null;
  if (dir) return own && awaitedNodes(own, members).length > 0 ? own : undefined;
  const answer = await nodes.askById(FIRST_NODE, async (client) =>
    (await client.status(ASK_TIMEOUT_MS)).awaitedNodes ? client.pendingRestore(ASK_TIMEOUT_MS) : null,
  );
  return answer?.value ? parsePendingRestore(answer.value) : undefined;
}

/** Finds the awaited member that has this host's address. Null: the host joins as usual. Throws RESTORE_WRONG_HOST. */
export function ownShare(
  invitation: Invitation,
  network: Network,
  options: Pick<ShareOptions, 'zone' | 'progress'>,
): OwnShare | null {
  if (!invitation.restore) return null;
  const restore = parsePendingRestore(invitation.restore);
  const awaited = awaitedHosts(restore, parseConfiguration(invitation.configuration));
  const { advertise, storagePort } = network;
  const hasStorage = invitation.parts.includes('storage');
  const member = awaited.members.find(
    ({ host, port }) => host === advertise && port === (storagePort ?? port),
  );
  if (member && hasStorage) {
    if (options.zone !== undefined && options.zone !== member.zone)
      options.progress(`warning: --zone is ignored: the restore has assigned the zones`);
    return { member, restore };
  }
  if (awaited.obstacle === null) {
    options.progress(`note: ${awaitedText(awaited)}`);
    return null;
  }
  const hosts = awaited.members.map(({ host }) => host).join(', ');
  throw new DbError(
    'RESTORE_WRONG_HOST',
    `the cluster is being restored, and needs the storage nodes of ${hosts} first`,
    {
      hint: hasStorage
        ? `This host is ${advertise}. If it is one of them, give that name with --advertise. ${NEW_TOKEN}`
        : 'Use a token that was made without --compute.',
    },
  );
}

/**
 * Restores and claims the node, and returns what the first node knows afterwards. The caller removes the cluster's
 * directory if this fails. Throws BACKUP_*, RESTORE_CLAIMED, CLUSTER_PORT_IN_USE, INTERRUPTED.
 */
export async function restoreShare(
  layout: ClusterLayout,
  { volumeId, network }: { volumeId: string; network: Network },
  { member, restore }: OwnShare,
  options: ShareOptions,
): Promise<PendingRestore> {
  const { walDir, progress, onImport } = options;
  const node = { dir: storageDir(layout, member.id), nodeId: member.id, volumeId };
  if (!(await portIsFree(member.port, network.listen)))
    throw new DbError('CLUSTER_PORT_IN_USE', `port ${member.port} on ${network.listen} is already in use`, {
      hint: `Stop the program that holds it: storage node ${member.id} is known to other hosts by it. ${NEW_TOKEN}`,
    });
  if (walDir !== undefined) checkWalDirectory(node, walDir);
  // No start finds the node under this name, even if this process is killed before the claim.
  const unclaimed = `${node.dir}.unclaimed`;
  const interrupt = new Interrupt(undefined, options.cancellation);
  let link: BackupLink | undefined;
  try {
    const { placement, end } = restore;
    const catalog = await openCatalog(restore.url, options.passphrase ?? null);
    const base = await readManifest(catalog.store, restore.base);
    const volumes = namedGroups(placement, member.id).length / placement.striping.groups;
    const warning = await spaceWarning(catalog, base, { dir: layout.root, volumes });
    if (warning !== null) progress(warning);
    const target = { kind: 'repeat', end: { ...end, newWal: Buffer.from(end.newWal, 'base64') } } as const;
    if (restore.isInstant) link = await BackupLink.to({ catalog, base }, 'fill', progress);
    await fillNodes(
      {
        what: `restoring base ${base.id} and the WAL after it`,
        fill: (nodes, onProgress) => restoreNodes(nodes, { catalog, base, target, link }, onProgress),
      },
      { volumeId, nodes: [{ dir: unclaimed, nodeId: member.id }], placement },
      { progress, onImport, signal: interrupt.signal },
    );
    const claimed = await claim(options, member.id, interrupt);
    await fs.rename(unclaimed, node.dir);
    await syncPath(path.dirname(node.dir));
    return claimed;
  } catch (err) {
    // A node that another command has claimed has the same pin.
    if (!isDbError(err, 'RESTORE_CLAIMED')) await link?.release();
    if (!isDbError(err) || !err.code.startsWith('BACKUP_')) throw err;
    const { message, reaction, hint = `Make ${restore.url} readable on this host.` } = err;
    throw reworded(err, message, { reaction, hint: `${hint} ${NEW_TOKEN}` });
  } finally {
    interrupt.release();
  }
}

/** Hours of work depend on it, so it waits for the first node. */
async function claim(
  { root, timeoutMs, progress }: Operation,
  nodeId: string,
  interrupt: Interrupt,
): Promise<PendingRestore> {
  const request = { nodeId, claim: randomUUID() };
  const deadlineMs = performance.now() + timeoutMs;
  return withNodes(root, { clientId: 'join', node: FIRST_NODE }, async (nodes) => {
    for (let isRetry = false; ; isRetry = true) {
      interrupt.check();
      const [answer] = await nodes.askAllSettled((client) =>
        client.claimRestoredNode(request, ASK_TIMEOUT_MS),
      );
      if (answer!.value) return parsePendingRestore(answer!.value);
      if (isDbError(answer!.cause, 'RESTORE_CLAIMED')) throw answer!.cause;
      if (performance.now() > deadlineMs)
        throw new DbError(
          'CLUSTER_TIMEOUT',
          `storage node ${FIRST_NODE} does not answer: ${answer!.problem}`,
          {
            hint: `Run "aurora start" on its host. ${NEW_TOKEN}`,
          },
        );
      if (!isRetry) progress(`waiting for storage node ${FIRST_NODE}: run "aurora start" on its host`);
      await sleep(RETRY_MS);
    }
  });
}

/** Starts the node that restoreShare() has made, and says how the restore continues. */
export async function startShare({ member, restore }: OwnShare, options: ShareOptions): Promise<void> {
  const { root, walDir, progress } = options;
  const configuration = await withCluster(options, async (context) => {
    const { manifest } = context;
    const node = manifest.storageNodes.find(({ id }) => id === member.id)!;
    const { volumeId } = manifest.cluster.firstVolume;
    if (walDir !== undefined) await moveWal({ dir: node.dir, nodeId: node.id, volumeId }, walDir);
    progress(`starting storage node ${node.id}`);
    await startStorageNode(context, node);
    return manifest.cluster.firstVolume.configuration;
  });
  const awaited = awaitedHosts(restore, configuration);
  if (awaited.members.length > 0) progress(awaitedText(awaited));
  else await resumeBalancer(root, progress);
  const firstHost = configuration.members.find(({ id }) => id === FIRST_NODE)?.host;
  if (awaited.obstacle === null)
    progress(`every page has a holder; unless the primary runs already, run "aurora start" on ${firstHost}`);
}

/** The restore has paused it, because it would take the hosts that are still at work for dead. */
async function resumeBalancer(root: string, progress: (line: string) => void): Promise<void> {
  for (let attempts = 1; ; attempts++)
    try {
      await changePlacement(root, (now) => (now?.isPaused ? { ...now, isPaused: false } : null));
      return progress('all hosts of the restore have joined');
    } catch (err) {
      if (!isDbError(err) || !err.code.startsWith('DOCUMENT_')) throw err;
      if (attempts === RESUME_ATTEMPTS)
        return progress(
          `warning: the balancer is still paused (${errorMessage(err)}); run: aurora storage configure --balancer resume`,
        );
      await sleep(RETRY_MS); // other voters may be starting at this moment
    }
}
