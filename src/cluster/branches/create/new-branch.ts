/** The whole of `branch create`: makes the branch or finds the existing one, and starts its server. */
import { pollUntil } from '../../../base/time/waiting.js';
import { checkedDestinations } from '../../../compute/outbound.js';
import { DbError, errorMessage, fallBackTo, isDbError } from '../../../base/errors.js';
import { readLogicalSource } from '../../../compute/replication/logical-source.js';
import { parseLsn } from '../../../engine/lsn.js';
import { majorOf } from '../../../engine/majors.js';
import { computeStatus } from '../../daemons/control-client.js';
import { spawnSpare } from '../../daemons/daemon-process.js';
import { notInTime } from '../../daemons/start.js';
import { startOrUndo } from '../../daemons/undo-start.js';
import { assertNotCancelled, signalOf, type Operation } from '../../operation/operation.js';
import { isMasked, type Lasting } from '../../records/branch-entries.js';
import { Cluster } from '../../records/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import { isBeingSetUp } from '../../directory/lock.js';
import { computeDaemonName } from '../../directory/running.js';
import { dataAgeNotice } from '../../status/data-age.js';
import { shellWord } from '../../../base/shell-word.js';
import { accessAt, addressElsewhere, addressHere, type Access } from '../access.js';
import { parseBranchAt } from '../registry/branch-at.js';
import { homeOf, type BranchAt } from '../registry/branch-directory.js';
import { copyNotice } from '../copy-notice.js';
import { createBranch, type CreateBranchOptions, type CreatedBranch } from './create.js';
import { deleteBranch } from '../delete/delete.js';
import { syncBranches } from '../registry/hosts.js';
import { assertInitSql, digestOf } from '../init-sql/stored-script.js';
import { assertIdentifier, openPassword, sealPassword } from '../passwords/own-password.js';
import {
  directoryOf,
  MAIN,
  needsSetUp,
  readRegistry,
  type Branch,
  type BranchRegistry,
} from '../registry/registry.js';
import { readShown, type ShownBranch } from '../registry/shown.js';
import { ensureRunning } from '../start.js';
import type { SetUpOptions } from './set-up.js';
import { runsHere } from '../../computes/here.js';

const POLL_MS = 100;
/** How often a name may turn out to be taken, and then free again. */
const ATTEMPTS = 3;

export interface NewBranchRequest
  extends Operation, Pick<SetUpOptions, 'name' | 'upgrade' | 'initSqlSignal' | 'onCreated'> {
  /** BRANCH, BRANCH@TIME or BRANCH@LSN. Default: main. */
  readonly parent?: string;
  /** Default: it does not expire. */
  readonly expiresAt?: Date | null;
  /** Default: any free port. */
  readonly port?: number;
  /** The idle time after which its compute sleeps. Default: never. */
  readonly suspendAfterMs?: number;
  /** Whether to start its server. Default: true. */
  readonly start?: boolean;
  /** Settings for the command line of its PostgreSQL. */
  readonly settings?: Record<string, string>;
  /**
   * Return an existing branch of this name, other than main, and start it if `start` says so. It must have the
   * parent, password, init SQL and destinations that are asked for; the other options are not compared.
   */
  readonly ifNotExists?: boolean;
  /** The database of its URL, in which its init SQL begins. Default: its parent's, or postgres. */
  readonly database?: string;
  /** A password of its own, or true for a random one. All passwords that it would inherit are removed. */
  readonly password?: boolean | string;
  /** The role that gets that password. Default: the superuser; in a masked branch, the owner of its database. */
  readonly role?: string;
  /** Without `role`, that password stays the superuser's even in a masked branch, whose URL then does not show it. */
  readonly withholdsPassword?: boolean;
  /** See destinations.ts. They also hold for its init SQL. Default: none. */
  readonly allowedDestinations?: readonly string[];
  /** The text of a script that runs before any client can connect, and again at each reset. */
  readonly initSql?: string;
  /** Called with the branch's directory as soon as that is known. */
  readonly onDirectory?: (root: string) => Promise<void>;
}

type WantedBranch = NewBranchRequest & { readonly from: BranchAt; readonly start: boolean };

export interface NewBranch extends Omit<CreatedBranch, 'branch' | 'sourceNotice'>, Access {
  readonly branch: ShownBranch;
  /** False: it existed already, and `ifNotExists` was given. */
  readonly isNew: boolean;
  /** Lines about the age of its data, and what is disabled or empty in it. */
  readonly notice: readonly string[];
}

/** Throws as createAndSetUp and startCluster. */
export async function newBranch(request: NewBranchRequest): Promise<NewBranch> {
  const home = homeOf(request.root);
  const wanted: WantedBranch = {
    ...request,
    from: await parseBranchAt(home, request.parent ?? MAIN),
    start: request.start ?? true,
  };
  const followed = (await readLogicalSource(clusterLayout(home).follow))?.database;
  const inherited = readRegistry(home).find(wanted.from.name)?.database;
  // An existing branch keeps the database that it was given.
  const fresh = { ...wanted, database: request.database ?? inherited ?? followed };
  const existing = { ...wanted, database: request.database ?? followed };
  if (wanted.initSql !== undefined) await assertInitSql(wanted.initSql);
  const lasting = lastingOf(home, fresh);
  for (let attempt = 1; ; attempt++) {
    try {
      return await createAndStart(home, fresh, lasting);
    } catch (err) {
      // A job for Git's branch "main" must not be given the cluster's real data.
      const mayExist = wanted.ifNotExists && wanted.name !== MAIN && attempt < ATTEMPTS;
      if (!mayExist || !isDbError(err, 'BRANCH_EXISTS')) throw err;
    }
    const branch = await finishedBranch(home, wanted);
    if (branch) return useExisting(home, branch, existing, lasting);
  }
}

function lastingOf(home: string, wanted: WantedBranch): Lasting {
  const { database, password = false, role, initSql, allowedDestinations = [] } = wanted;
  const choice = role === undefined ? (wanted.withholdsPassword ? 'withheld' : undefined) : 'named';
  if (database !== undefined) assertIdentifier('database', database);
  if (password === false && role !== undefined)
    throw new DbError('USAGE_PASSWORD', 'a role can be named only together with a password for it', {
      hint: 'Add --password. For a URL with another role and no password, use: aurora branch get NAME --role ROLE',
    });
  return {
    ...(database !== undefined && { database }),
    ...(password !== false && { password: { ...sealPassword(home, password, role), choice } }),
    ...(allowedDestinations.length > 0 && { allowedDestinations: checkedDestinations(allowedDestinations) }),
    ...(initSql !== undefined && { initSqlDigest: digestOf(initSql) }),
  };
}

async function createAndStart(home: string, wanted: WantedBranch, lasting: Lasting): Promise<NewBranch> {
  const drops: (() => void)[] = [];
  const onPlaced = (root: string, compute: string): void => {
    drops.push(spawnSpare(clusterLayout(root), computeDaemonName(compute)));
  };
  try {
    return await createWith(home, wanted, lasting, wanted.start ? onPlaced : undefined);
  } finally {
    for (const drop of drops) drop();
  }
}

async function createWith(
  home: string,
  wanted: WantedBranch,
  lasting: Lasting,
  onPlaced: CreateBranchOptions['onPlaced'],
): Promise<NewBranch> {
  const { start, warn, onDirectory } = wanted;
  const isSetUp = needsSetUp(lasting) || wanted.upgrade !== undefined;
  const options = { ...wanted, lasting, isAwaited: start, onPlaced, progress: warn };
  const {
    branch,
    root,
    port,
    clockWarning,
    sourceNotice = [],
  } = isSetUp ? await (await import('./set-up.js')).createAndSetUp(options) : await createBranch(options);
  await onDirectory?.(root);
  const describe = async (): Promise<NewBranch> => {
    const isOfNow = wanted.from.name === MAIN && wanted.from.moment === null;
    const notices = [isOfNow ? dataAgeNotice(home) : [], copyNotice(root, parseLsn(branch.lsn))];
    // After an init volume, the branch itself no longer knows.
    const hasInitVolume = wanted.initSql !== undefined || wanted.upgrade !== undefined;
    const notice = [...(await Promise.all(notices)).flat(), ...(hasInitVolume ? sourceNotice : [])];
    const access = accessAt(root, addressHere(root)!);
    return {
      branch: readShown(home, branch.volumeId),
      root,
      port,
      clockWarning,
      isNew: true,
      notice,
      ...access,
    };
  };
  const isRunning = isSetUp && runsHere(root);
  // The result is read while the server starts.
  const [started, described] = await Promise.allSettled([
    start && !isRunning && startOrDelete(root, wanted),
    describe(),
  ]);
  if (started.status === 'rejected') throw started.reason;
  if (described.status === 'rejected') throw described.reason;
  return described.value;
}

async function startOrDelete(
  root: string,
  { name, settings, timeoutMs, warn, cancellation }: WantedBranch,
): Promise<void> {
  try {
    await startOrUndo({ root, timeoutMs, settings, cancellation });
  } catch (err) {
    // A session may have started it first.
    if (isDbError(err, 'CLUSTER_RUNNING')) return;
    if (!isDbError(err, 'CLUSTER_TIMEOUT'))
      await deleteBranch({ root, name, progress: warn }).catch((left: unknown) =>
        warn(`warning: "aurora branch delete ${shellWord(name)}" removes its remains: ${errorMessage(left)}`),
      );
    throw err;
  }
}

/** Waits for another command that is creating the branch. Null: there is no branch. Throws CLUSTER_BUSY. */
async function finishedBranch(home: string, wanted: WantedBranch): Promise<Branch | null> {
  const { name } = wanted;
  await syncBranches(home);
  let branch: Branch | undefined;
  const isSettled = await waitUntil(wanted, () => {
    branch = readRegistry(home).find(name);
    return branch?.state !== 'creating' || !isBeingSetUp(clusterLayout(directoryOf(home, branch)));
  });
  if (isSettled) return branch?.state === 'ready' ? branch : null;
  throw new DbError('CLUSTER_BUSY', `another command is still creating branch "${name}"`, {
    hint: 'Run the command again, or with a longer --timeout.',
  });
}

async function useExisting(
  home: string,
  branch: Branch,
  wanted: WantedBranch,
  lasting: Lasting,
): Promise<NewBranch> {
  assertAsWanted(home, branch, wanted, lasting);
  let root = directoryOf(home, branch);
  await wanted.onDirectory?.(root);
  const elsewhere = await addressElsewhere(root);
  if (wanted.start && !elsewhere) {
    root = await ensureRunning(home, branch.name, undefined, wanted.cancellation);
    await untilStarted(root, wanted);
  }
  const here = addressHere(root)!;
  const access = accessAt(root, elsewhere ?? here, { database: wanted.database, role: wanted.role });
  const nothingNew = { isNew: false, clockWarning: null, notice: [] };
  return { branch: readShown(home, branch.volumeId), root, port: here.port, ...access, ...nothingNew };
}

/** A caller that asks for a parent, a version, masking or a password must not get a branch without them. Throws BRANCH_DIFFERS. */
function assertAsWanted(home: string, branch: Branch, wanted: WantedBranch, lasting: Lasting): void {
  const name = shellWord(branch.name);
  const origin = otherOrigin(readRegistry(home), branch, wanted.from);
  if (origin !== null)
    throw new DbError('BRANCH_DIFFERS', `branch "${branch.name}" exists, but was made from ${origin}`, {
      hint: `If that parent is right, name it with --parent. Otherwise replace the branch's data with: aurora branch restore ${name} ${shellWord(wanted.from.name)}`,
    });
  const lacking = (wanted.allowedDestinations ?? []).filter(
    (one) => !branch.allowedDestinations?.includes(one),
  );
  if (lacking.length > 0)
    throw new DbError('BRANCH_DIFFERS', `branch "${branch.name}" exists, but not with these destinations`, {
      hint: `Add them with: aurora branch allow ${name} ${lacking.map(shellWord).join(' ')}`,
    });
  const { postgresMajor } = majorOf(branch);
  if (wanted.upgrade && wanted.upgrade.postgresMajor !== postgresMajor)
    throw new DbError(
      'BRANCH_DIFFERS',
      `branch "${branch.name}" exists, but with PostgreSQL ${postgresMajor}`,
      {
        hint: `Delete it first: aurora branch delete ${name}`,
      },
    );
  if (lasting.initSqlDigest !== undefined && lasting.initSqlDigest !== branch.initSqlDigest)
    throw new DbError('BRANCH_DIFFERS', `branch "${branch.name}" exists, but not with this init SQL`, {
      hint: `Replace its data with: aurora branch reset ${name} --init-sql FILE`,
    });
  if (!lasting.password) return;
  const { password } = branch;
  const isDefault = wanted.role === undefined && password?.choice === 'owner';
  const hasRole = password !== undefined && (isDefault || password.role === lasting.password.role);
  if (hasRole && (wanted.password === true || wanted.password === openPassword(home, password))) return;
  throw new DbError('BRANCH_DIFFERS', `branch "${branch.name}" exists, but not with this role and password`, {
    hint: `Delete it first: aurora branch delete ${name}`,
  });
}

/** Describes what a branch was made from; null if that is `from`, at any moment. */
function otherOrigin(registry: BranchRegistry, branch: Branch, from: BranchAt): string | null {
  const wanted = from.name === MAIN ? registry.main : registry.get(from.name);
  const parent = registry.withId(branch.parentBranchId);
  const { parentId } = registry.originOf(branch);
  const isFormerState =
    wanted.id === MAIN
      ? wanted.history.some(({ volumeId }) => volumeId === parentId)
      : registry.isOfLine(wanted, registry.entry(parentId));
  // An earlier moment may be in a former state of the parent, and that may have been deleted since.
  if (parent?.id !== wanted.id && !(isFormerState && (from.moment !== null || !parent)))
    return `${parent ? `"${parent.name}"` : 'a branch that is gone'}, not from "${from.name}"`;
  return isMasked(registry.stored, wanted.volumeId) && !isMasked(registry.stored, branch.volumeId)
    ? `"${from.name}" before that was masked`
    : null;
}

/** Another command, perhaps one that was killed, may have started the server a moment ago. */
async function untilStarted(root: string, wanted: WantedBranch): Promise<void> {
  const { volume, computes } = Cluster.read(root);
  const isUp = async (): Promise<boolean> => {
    if (!runsHere(root)) await ensureRunning(root, wanted.name, undefined, wanted.cancellation);
    // Its daemon does not answer yet.
    const status = await computeStatus(volume, computes[0]!.name).catch(fallBackTo(null));
    return status !== null && status.state !== 'starting';
  };
  if (!(await waitUntil(wanted, isUp))) throw notInTime({ root });
}

/** False: the time is over. Throws INTERRUPTED. */
function waitUntil(operation: Operation, isDone: () => boolean | Promise<boolean>): Promise<boolean> {
  const ask = async (): Promise<boolean> => {
    if (await isDone()) return true;
    assertNotCancelled(signalOf(operation));
    return false;
  };
  return pollUntil(ask, operation.timeoutMs, POLL_MS);
}
