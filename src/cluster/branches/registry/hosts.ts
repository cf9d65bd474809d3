/**
 * Branches on several hosts. They are in the document that the storage nodes keep, which no two
 * hosts change at once; the tables in cluster.db are this host's copy. A cluster on one host has only those
 * tables.
 */
import { randomUUID } from 'node:crypto';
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
import { presentEntries } from '../../../migrations/branch-entries.js';
import type { BranchRecord, Difference, Entry, Volume } from '../../records/branch-entries.js';
import { storeEntries, withTables } from '../../records/branch-tables.js';
import { Cluster } from '../../records/cluster.js';
import { branchDirectory, clusterLayout } from '../../directory/layout.js';
import { whileNaming } from '../../directory/lock.js';
import { sameMembers } from '../../records/members-document.js';
import { ASK_TIMEOUT_MS, assertSameProtocol, withNodes } from '../../connections/node-clients.js';
import { applyDestinations, ensureDirectory, removeDirectory, stopComputes } from './branch-directory.js';
import { copyComputes, retireComputes } from './carry-over.js';
import { recordNextExpiry } from './expiry.js';
import { withSuffix } from './names.js';
import {
  differenceOf,
  MAIN,
  readRegistry,
  updateRegistry,
  type Branch,
  type BranchRegistry,
} from './registry.js';

interface WithBranches extends MembersDocument {
  /** Absent: no host has announced any. */
  readonly branches?: readonly Entry[];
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
  if (readRegistry(home).all.length > 0) await syncBranches(home);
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
  const untold = (): Entry[] => readRegistry(home).stored.filter(({ isTold }) => !isTold);
  if (untold().length === 0) return;
  await syncBranches(home);
  if (untold().some(isOfMain)) throw tooFewForMain();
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

/** Changes the tables here and on all hosts, or nowhere. Throws as `work`, BRANCH_EXISTS, DOCUMENT_*, WIRE_VERSION. */
export function changeBranches(home: string, work: (registry: BranchRegistry) => void): Promise<void> {
  return whileNaming(clusterLayout(home), async () => {
    // The change migrates cluster.db, after which a release that still runs could not even stop its cluster.
    if (Cluster.use(home, ({ manifest }) => manifest.needsMigration)) await assertSameProtocol(home);
    const { before, after } = updateRegistry(home, work);
    try {
      await withDocument(home, (access) => announce(home, access, differenceOf(before, after)));
    } catch (err) {
      store(home, differenceOf(after, before));
      throw err;
    }
    recordNextExpiry(home);
  });
}

/** Changes the branch that has a volume, unless it is gone or has become main. Throws as changeBranches(). */
export function changeBranch(
  home: string,
  volumeId: string,
  change: (now: Branch) => Partial<BranchRecord>,
): Promise<void> {
  return changeBranches(home, (registry) => {
    const now = registry.holderOf(volumeId);
    if (now && now.id !== MAIN) registry.changeBranch(volumeId, change(now));
  });
}

export function changeVolume(home: string, volumeId: string, change: Partial<Volume>): Promise<void> {
  return changeBranches(home, (registry) => registry.changeVolume(volumeId, change));
}

const store = (home: string, change: Difference): void => withTables(home, (db) => storeEntries(db, change));
const isOfMain = ({ branch }: Entry): boolean => branch?.id === MAIN;
const told = (entries: readonly Entry[]): Entry[] => entries.map((entry) => ({ ...entry, isTold: true }));
const isIn = (entries: readonly Entry[], { volumeId }: Entry): boolean =>
  entries.some((other) => other.volumeId === volumeId);
const hasSame = (key: 'id' | 'name', entries: readonly Entry[], { branch }: Entry): boolean =>
  branch !== undefined && entries.some((other) => other.branch?.[key] === branch[key]);

function isCurrent(home: string, announced: readonly Entry[]): boolean {
  const { put, gone } = differenceOf(readRegistry(home).stored, told(announced));
  return put.length + gone.length === 0;
}

/** The entries that only this host knows, in a form that can be added to the announced ones. Pure. */
export function ownEntries(here: readonly Entry[], announced: readonly Entry[]): Entry[] {
  // A command that is killed before it announces the first change of main leaves the first volume as a kept state.
  const isUndone = ({ parentId }: Entry): boolean =>
    parentId === '' && here.some((one) => isOfMain(one) && isIn(announced, one));
  return here
    .filter((entry) => !entry.isTold && !isIn(announced, entry) && !isUndone(entry))
    .map((entry) => {
      // Another host may have made or restored the same branch, before either knew of the other's change.
      const [id, name] = [hasSame('id', announced, entry), hasSame('name', announced, entry)];
      const { volumeId, branch } = entry;
      if (!branch || !(id || name)) return entry;
      const other = withSuffix(branch.name, `_${volumeId.slice(0, 8)}`);
      return { ...entry, branch: { ...branch, ...(id && { id: randomUUID() }), name: other } };
    });
}

/**
 * Merges the document into the tables. Branches that only this host knows were made before there were others,
 * and are announced. Volumes that others have deleted are removed here, too.
 */
async function takeOver(home: string, access: DocumentAccess, announced: readonly Entry[]): Promise<void> {
  const here = readRegistry(home).stored;
  const own = ownEntries(here, announced);
  for (const entry of announced) {
    if (!isIn(here, entry)) await ensureDirectory(home, entry.volumeId);
    const previous = here.find((one) => !isOfMain(one) && hasSame('id', [entry], one));
    if (!previous || previous.volumeId === entry.volumeId) continue;
    // Another host has reset or restored the branch.
    const from = await ensureDirectory(home, previous.volumeId);
    const to = await ensureDirectory(home, entry.volumeId);
    await stopComputes(from);
    await copyComputes(from, to);
    await retireComputes(from, to);
  }
  for (const entry of here) {
    if (!entry.isTold || isIn(announced, entry)) continue;
    const root = branchDirectory(access.layout, entry.volumeId);
    await stopComputes(root);
    await removeDirectory(root);
  }
  const change = differenceOf(here, [...told(announced), ...own]);
  store(home, change);
  for (const { volumeId } of change.put) await applyDestinations(branchDirectory(access.layout, volumeId));
  recordNextExpiry(home);
  await announce(home, access, { put: own, gone: [] });
}

async function announce(home: string, access: DocumentAccess, { put, gone }: Difference): Promise<void> {
  // Volumes that are still being created are not announced.
  const changed = put.filter(({ state }) => state !== 'creating').map(({ isTold: _, ...entry }) => entry);
  if (changed.length + gone.length === 0) return;
  const { isOnNodes } = await changeDocument(access, (now) => {
    const others = branchesIn(now).filter((one) => !gone.includes(one.volumeId) && !isIn(changed, one));
    const taken = changed.find((one) => hasSame('name', others, one) || hasSame('id', others, one));
    if (taken) throw new DbError('BRANCH_EXISTS', `another host has made a branch "${taken.branch!.name}"`);
    return {
      ...sameMembers(access.layout, access.record, now),
      branches: [...others, ...changed],
    } as WithBranches;
  });
  if (isOnNodes) store(home, { put: told(changed), gone: [] });
  // Computes trust the storage nodes, which would keep naming the former main.
  else if (changed.some(isOfMain)) throw tooFewForMain();
}

function tooFewForMain(): DbError {
  return new DbError(
    'RESTORE_TOO_FEW',
    'most storage nodes must take part when another branch becomes the main one',
    { hint: 'Check them with: aurora storage status' },
  );
}

/** Throws DOCUMENT_UNREADABLE, USAGE_BRANCH. */
function branchesIn(document: MembersDocument | null): readonly Entry[] {
  const branches = presentEntries(listIn<Entry>(document, 'branches', 'volumeId'));
  for (const { volumeId } of branches) checkBranchId(volumeId);
  return branches;
}
