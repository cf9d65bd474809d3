/**
 * The names of branches on several hosts. They are in the document that the storage nodes keep, which no two
 * hosts change at once; the table in cluster.db is this host's copy. A cluster on one host has only that
 * table.
 */
import { enoughAnswers } from '../../../base/time/waiting.js';
import { DbError, isDbError } from '../../../base/errors.js';
import type { MembersDocument } from '../../../engine/register/index.js';
import { MainTracker } from '../../../net/main-tracker.js';
import { checkBranchId } from '../../../storage/branch-row.js';
import {
  changeDocument,
  listIn,
  readDocument,
  withDocument,
  type DocumentAccess,
} from '../../connections/document.js';
import { Cluster } from '../../records/cluster.js';
import { branchDirectory, clusterLayout } from '../../directory/layout.js';
import { whileNaming } from '../../directory/lock.js';
import { sameMembers } from '../../records/members-document.js';
import { ASK_TIMEOUT_MS, withNodes } from '../../connections/node-clients.js';
import { applyDestinations, ensureDirectory, removeDirectory, stopComputes } from './branch-directory.js';
import { copyComputes, retireComputes } from './carry-over.js';
import { recordNextExpiry } from './expiry.js';
import { withSuffix } from './names.js';
import { BranchRegistry, identityOf, MAIN, type Branch, type Difference } from './registry.js';

interface WithBranches extends MembersDocument {
  /** Absent: no host has announced any. */
  readonly branches?: readonly Branch[];
}

/**
 * Takes over the branches that other hosts have made, renamed and deleted. While too few storage nodes run,
 * the local table counts.
 */
export async function syncBranches(home: string): Promise<void> {
  await withDocument(home, async (access) => {
    try {
      // Most often nothing has changed. Commands then need not take turns, which is slow while a node is silent.
      const first = await readDocument(access);
      if (!first.isOnNodes || isCurrent(home, branchesIn(first.document))) return;
      await whileNaming(access.layout, async () => {
        const { document, isOnNodes } = await readDocument(access);
        if (isOnNodes) await takeOver(home, access, branchesIn(document));
      });
    } catch (err) {
      if (!isDbError(err, 'DOCUMENT_TOO_FEW')) throw err;
    }
  });
}

/** A start gives branches the destinations that this host knows, and another host may have changed them. */
export async function syncDestinations(home: string): Promise<void> {
  if (BranchRegistry.use(home, ({ all }) => all.length > 0)) await syncBranches(home);
}

/** As syncBranches(), which it spares the storage nodes if this host agrees with a document that was just seen. */
export async function syncBranchesWith(home: string, seen: MembersDocument | null): Promise<void> {
  if (!isCurrent(home, branchesIn(seen))) await syncBranches(home);
}

/**
 * Announces what was done while the cluster had no network, before another host is invited. That host would
 * otherwise take the first volume for main. Throws RESTORE_TOO_FEW, DOCUMENT_*.
 */
export async function announceBranches(home: string): Promise<void> {
  const untold = (): Branch[] =>
    BranchRegistry.use(home, (registry) => registry.volumes).filter(({ isTold }) => !isTold);
  if (untold().length === 0) return;
  await syncBranches(home);
  if (untold().some(({ name }) => name === MAIN)) throw tooFewForMain();
}

/**
 * Takes over a restore that another host has made. Most voters took part in it, so one of any majority reports
 * it, and the rest are not waited for. The first answer alone may come from a node that was cut off meanwhile.
 */
export async function syncMain(root: string): Promise<void> {
  const { volume, firstId, voters } = Cluster.use(root, ({ manifest }) => ({
    volume: manifest.volume,
    voters: manifest.cluster.firstVolume.configuration.members.filter(({ voter }) => voter),
    firstId: manifest.cluster.firstVolume.volumeId,
  }));
  if (!volume.network || volume.isBranch) return;
  const tracker = new MainTracker(volume.volumeId, 'agreed');
  await withNodes(root, { clientId: 'main branch', volumeId: firstId }, async (nodes) => {
    const asked = voters.map(async ({ id }) => {
      const answer = await nodes.askById(id, (client) => client.status(ASK_TIMEOUT_MS));
      if (answer?.value) return answer.value;
      throw nodes.noNode(answer);
    });
    const majority = Math.floor(voters.length / 2) + 1;
    for (const { id, mainBranch } of await enoughAnswers(asked, majority, 0)) tracker.report(id, mainBranch);
  });
  if (tracker.successor(1)) await syncBranches(root);
}

/** Changes the table here and on all hosts, or nowhere. Throws as `work`, BRANCH_EXISTS, DOCUMENT_*. */
export function changeBranches(home: string, work: (registry: BranchRegistry) => void): Promise<void> {
  return whileNaming(clusterLayout(home), () => changeEverywhere(home, work));
}

async function changeEverywhere(home: string, work: (registry: BranchRegistry) => void): Promise<void> {
  const { before, after } = BranchRegistry.use(home, (registry) => {
    const before = registry.volumes;
    work(registry);
    return { before, after: registry.volumes };
  });
  try {
    await withDocument(home, (access) => announce(home, access, differenceOf(before, after)));
  } catch (err) {
    BranchRegistry.use(home, (registry) => registry.apply(differenceOf(after, before)));
    throw err;
  }
  recordNextExpiry(home);
}

function isCurrent(home: string, announced: readonly Branch[]): boolean {
  const here = BranchRegistry.use(home, (registry) => registry.volumes);
  const { put, gone } = differenceOf(
    here,
    announced.map((branch) => ({ ...branch, isTold: true })),
  );
  return put.length + gone.length === 0;
}

/**
 * Merges the document into the table. Branches that only this host knows were made before there were others,
 * and are announced. Branches that others have deleted are removed here, too.
 */
async function takeOver(home: string, access: DocumentAccess, announced: readonly Branch[]): Promise<void> {
  const here = BranchRegistry.use(home, (registry) => registry.volumes);
  const isAnnounced = ({ volumeId }: Branch): boolean =>
    announced.some((other) => other.volumeId === volumeId);
  // A command that is killed before it announces the first change of main leaves the first volume as a kept state.
  const isUndone = ({ parentId }: Branch): boolean =>
    parentId === '' && here.some((branch) => branch.name === MAIN && isAnnounced(branch));
  const own = here
    .filter((branch) => !branch.isTold && !isAnnounced(branch) && !isUndone(branch))
    // Another host may have made one of the same name, before either knew of the other's.
    .map((branch) =>
      announced.some(({ name }) => name === branch.name)
        ? { ...branch, name: withSuffix(branch.name, `_${branch.volumeId.slice(0, 8)}`) }
        : branch,
    );
  for (const branch of announced) {
    if (!here.some(({ volumeId }) => volumeId === branch.volumeId))
      await ensureDirectory(home, branch.volumeId);
    const previous = here.find((one) => identityOf(one) === identityOf(branch));
    if (!previous || previous.volumeId === branch.volumeId) continue;
    // Another host has reset or restored the branch.
    const [from, to] = [
      await ensureDirectory(home, previous.volumeId),
      await ensureDirectory(home, branch.volumeId),
    ];
    await stopComputes(from);
    await copyComputes(from, to);
    await retireComputes(from, to);
  }
  for (const branch of here) {
    if (!branch.isTold || isAnnounced(branch)) continue;
    const root = BranchRegistry.use(home, (registry) => registry.directory(branch));
    await stopComputes(root);
    await removeDirectory(root);
  }
  const change = differenceOf(here, [...announced.map((branch) => ({ ...branch, isTold: true })), ...own]);
  if (change.put.length + change.gone.length > 0)
    BranchRegistry.use(home, (registry) => registry.apply(change));
  for (const { volumeId } of change.put) await applyDestinations(branchDirectory(access.layout, volumeId));
  recordNextExpiry(home);
  await announce(home, access, { put: own, gone: [] });
}

async function announce(home: string, access: DocumentAccess, { put, gone }: Difference): Promise<void> {
  // Branches that are still being created are not announced.
  const changed = put.filter(({ state }) => state !== 'creating').map(({ isTold: _, ...branch }) => branch);
  if (changed.length + gone.length === 0) return;
  const { isOnNodes } = await changeDocument(access, (now) => {
    const before = branchesIn(now);
    const others = before.filter(
      ({ volumeId }) => !gone.includes(volumeId) && !changed.some((branch) => branch.volumeId === volumeId),
    );
    const taken = changed.find(({ name }) => others.some((other) => other.name === name));
    if (taken) throw new DbError('BRANCH_EXISTS', `another host has made a branch "${taken.name}"`);
    return {
      ...sameMembers(access.layout, access.record, now),
      branches: [...others, ...changed],
    } as WithBranches;
  });
  if (!isOnNodes) {
    // Computes trust the storage nodes, which would keep naming the former main.
    if (changed.some(({ name }) => name === MAIN)) throw tooFewForMain();
    return;
  }
  const isUpdate = ({ volumeId }: Branch): boolean => changed.some((branch) => branch.volumeId === volumeId);
  BranchRegistry.use(home, (registry) => {
    const put = registry.volumes.filter(isUpdate).map((branch) => ({ ...branch, isTold: true }));
    registry.apply({ put, gone: [] });
  });
}

function tooFewForMain(): DbError {
  return new DbError(
    'RESTORE_TOO_FEW',
    'most storage nodes must take part when another branch becomes the main one',
    { hint: 'Check them with: aurora storage status' },
  );
}

function differenceOf(before: readonly Branch[], after: readonly Branch[]): Difference {
  const old = new Map(before.map((branch) => [branch.volumeId, JSON.stringify(branch)]));
  return {
    put: after.filter((branch) => old.get(branch.volumeId) !== JSON.stringify(branch)),
    gone: [...old.keys()].filter((volumeId) => !after.some((branch) => branch.volumeId === volumeId)),
  };
}

/** Throws DOCUMENT_UNREADABLE, USAGE_BRANCH. */
function branchesIn(document: MembersDocument | null): readonly Branch[] {
  const branches = listIn<Branch>(document, 'branches', 'name');
  for (const { volumeId } of branches) checkBranchId(volumeId);
  return branches;
}
