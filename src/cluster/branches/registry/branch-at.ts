/** Resolves BRANCH and BRANCH@MOMENT, as commands take them. */
import { parseMoment } from '../../../engine/moment.js';
import { homeOf, type BranchAt } from './branch-directory.js';
import { syncBranches } from './hosts.js';
import { splitAtMoment } from './names.js';
import { MAIN, readRegistry } from './registry.js';

/** The moment stays as the user wrote it. Throws CLUSTER_MISSING. */
export async function splitBranchAt(
  root: string,
  text: string,
): Promise<{ name: string; asOf: string | null }> {
  if (!text.includes('@')) return { name: text, asOf: null };
  const home = homeOf(root);
  await syncBranches(home);
  const names = readRegistry(home).all.map(({ name }) => name);
  return splitAtMoment(text, (name) => name === MAIN || names.includes(name));
}

/** Throws USAGE_MOMENT, CLUSTER_MISSING. */
export async function parseBranchAt(root: string, text: string): Promise<BranchAt> {
  const now = new Date();
  const { name, asOf } = await splitBranchAt(root, text);
  return { name, moment: asOf === null ? null : parseMoment(asOf, now) };
}
