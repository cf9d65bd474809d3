/**
 * Changes a cluster's storage nodes, in all of its branches. A spread cluster has procedures of its own, because its
 * nodes hold different pages.
 */
import { homeOf } from './branches/registry/branch-directory.js';
import { syncBranches } from './branches/registry/hosts.js';
import { withBranches } from './branches/members/members.js';
import { Cluster } from './records/cluster.js';
import {
  addStorageNode,
  removeStorageNode,
  replaceStorageNode,
  type AddOptions,
  type ChangeResult,
  type RemoveOptions,
  type ReplaceOptions,
} from './members/change.js';
import { addToSpread } from './spread/add.js';
import { removeFromSpread, replaceInSpread } from './spread/remove.js';
import { notSpread } from './spread/session.js';
import { passVoteOf, type VoteOptions } from './spread/vote.js';

export async function addMember(options: AddOptions): Promise<ChangeResult> {
  return (await isSpread(options.root)) ? addToSpread(options) : withBranches(addStorageNode, options);
}

export async function removeMember(options: RemoveOptions): Promise<ChangeResult> {
  return (await isSpread(options.root))
    ? removeFromSpread(options)
    : withBranches(removeStorageNode, options);
}

export async function replaceMember(options: ReplaceOptions): Promise<ChangeResult> {
  return (await isSpread(options.root))
    ? replaceInSpread(options)
    : withBranches(replaceStorageNode, options);
}

export async function passMembersVote(options: VoteOptions): Promise<ChangeResult> {
  if (!(await isSpread(options.root))) throw notSpread();
  return passVoteOf(options);
}

/** Asks the nodes first: another host may have spread the cluster, or made branches with the present members. */
async function isSpread(root: string): Promise<boolean> {
  const home = homeOf(root);
  await syncBranches(home);
  return Cluster.use(home, ({ manifest }) => manifest.cluster.isSpread);
}
