/** What the registry of branches demands of a directory's computes and copies: where they may connect, and masking. */
import { createHash } from 'node:crypto';
import { DbError } from '../../base/errors.js';
import { MAIN } from '../../storage/branch-row.js';
import { shellWord } from '../../base/shell-word.js';
import { Cluster } from './cluster.js';
import { connect } from './connections.js';
import { clusterLayout, homeOfBranch } from '../directory/layout.js';

/** A part of Branch, in branches/registry/registry.ts. */
interface Entry {
  readonly name: string;
  readonly volumeId: string;
  readonly parentId: string;
  readonly keptAt?: string | undefined;
  readonly initSqlDigest?: string | undefined;
  readonly wasMasked?: boolean | undefined;
  readonly password?: unknown;
  readonly allowedDestinations?: readonly string[] | undefined;
}

/** An empty script is the way to end a branch's masking. */
const EMPTY_DIGEST = createHash('sha256').digest('hex');

export function hasMask({ initSqlDigest, wasMasked }: Pick<Entry, 'initSqlDigest' | 'wasMasked'>): boolean {
  return wasMasked === true || (initSqlDigest !== undefined && initSqlDigest !== EMPTY_DIGEST);
}

/** A branch and its ancestors, the nearest first, up to a volume that is or was main. */
export function lineageOf<T extends Entry>(volumes: readonly T[], branch: T | undefined): T[] {
  if (!branch || branch.name === MAIN || branch.keptAt !== undefined) return [];
  const parent = volumes.find(({ volumeId }) => volumeId === branch.parentId);
  return [branch, ...lineageOf(volumes, parent)];
}

/** Whether a branch's data has been through init SQL, its own or an ancestor's. */
export function isMasked(volumes: readonly Entry[], branch: Entry | undefined): boolean {
  return lineageOf(volumes, branch).some(hasMask);
}

/** `root`: the directory of a branch, or of main. */
export function branchRules(root: string): {
  name: string;
  isMasked: boolean;
  hasOwnPassword: boolean;
  allowed: readonly string[];
} {
  const { isBranch, volumeId } = Cluster.use(root, ({ manifest }) => manifest.volume);
  const volumes = isBranch ? entriesIn(homeOfBranch({ root })) : [];
  const entry = volumes.find((one) => one.volumeId === volumeId);
  const { name = MAIN, allowedDestinations: allowed = [] } = entry ?? {};
  return { name, isMasked: isMasked(volumes, entry), hasOwnPassword: entry?.password !== undefined, allowed };
}

/** For `what`, which would copy the pages of `root`. Throws BRANCH_MASKED. */
export function assertNotMasked(root: string, what: string): void {
  const { name, isMasked } = branchRules(root);
  if (!isMasked) return;
  throw new DbError(
    'BRANCH_MASKED',
    `${what} of branch "${name}" would contain the rows from before the init SQL that masked it`,
    { hint: `Copy only its present rows, with: aurora pg_dump --branch ${shellWord(name)} DBNAME` },
  );
}

function entriesIn(home: string): Entry[] {
  const { db, close } = connect(clusterLayout(home).manifest, { fileMustExist: true });
  try {
    if (!db.prepare(`select 1 from sqlite_master where name = 'branch'`).get()) return [];
    const rows = db.prepare('select info from branch').pluck().all() as string[];
    return rows.map((info) => JSON.parse(info) as Entry);
  } finally {
    close();
  }
}
