/**
 * The upgrade of main, and its undoing. Both give the name "main" to a volume of another major version, and keep the
 * previous one as a branch (restore/change-main.ts). For an upgrade that volume is a new branch, made while main is
 * stopped, after a rehearsal that has shown it to work.
 *
 * A journal records what is under way, so that the next command can start main again if this one is killed before the
 * names are exchanged.
 */
import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { postgresOf } from '../../compute/postgres/install.js';
import { readIfThere } from '../../engine/absent-files.js';
import { DbError, errorMessage, isDbError } from '../../engine/errors.js';
import { majorOf, requestedMajor } from '../../engine/majors.js';
import { replaceFile } from '../../engine/replace-file.js';
import { newestCommit } from '../branches/create/create.js';
import { deleteBranch, deleteExpired } from '../branches/delete/delete.js';
import { changeBranches, syncBranches } from '../branches/registry/hosts.js';
import { beforeUpgrade } from '../branches/registry/main-history.js';
import { BranchRegistry, MAIN, type Branch } from '../branches/registry/registry.js';
import { createAndSetUp } from '../branches/create/set-up.js';
import { whileWritten } from '../computes/own-writer.js';
import { startCluster } from '../daemons/start.js';
import { stopInOrder, warnOfLoss } from '../daemons/stop.js';
import { Cluster } from '../directory/cluster.js';
import { whileChanging, whileUpgrading } from '../directory/lock.js';
import { computePid } from '../directory/running.js';
import { changeMain, finishChange, withStorage } from '../restore/change-main.js';
import { freeName } from '../restore/in-place.js';
import { upgradeJournalFile, writeJournal } from '../restore/journal.js';
import { assertNotFollowing } from '../status/mode.js';
import { ASK_TIMEOUT_MS, withNodes } from '../status/node-clients.js';
import { cautionText, type UpgradeCaution } from './cautions.js';
import { optionObstacles } from './compute-settings.js';
import { whileDisksHaveRoom } from './disk-watch.js';
import { askOtherHosts } from './hosts.js';
import { assertNoObstacles } from './obstacles.js';
import { volumeUpgrade, type VolumeUpgradeOptions } from './upgrade-volume.js';

export type RecoverOptions = Pick<VolumeUpgradeOptions, 'home' | 'timeoutMs' | 'progress' | 'warn'>;

export interface UndoOptions extends RecoverOptions {
  /** Cancels the operation, and leaves main as it was. It is ignored once the names are being exchanged. */
  readonly stop: AbortSignal;
}

export interface UpgradeOptions
  extends UndoOptions, Pick<VolumeUpgradeOptions, 'postgresMajor' | 'pgBindir' | 'ignoresCollations'> {
  /** Only the rehearsal is run. */
  readonly onlyChecks?: boolean | undefined;
}

export interface Upgraded {
  /** The major version of PostgreSQL that main has now. */
  readonly postgresMajor: number;
  /** The branch that keeps the previous state; null if main was not changed. */
  readonly keptAs: string | null;
  /** Whether the server runs. It is started again if it ran before. */
  readonly running: boolean;
  /** For how long the server was stopped; null if it was not. */
  readonly stoppedMs: number | null;
  /** After an undo: the time of the upgrade, and of the last commit since, in ISO 8601. Absent if there was none. */
  readonly leftBehind?: { readonly since: string; readonly until: string };
  /** After an upgrade or its rehearsal: what is not kept, and what must be rebuilt. */
  readonly cautions?: readonly UpgradeCaution[];
  /** Lines about the timeline, and about jobs that are disabled. */
  readonly notice: readonly string[];
}

/** The content of upgrade.json. */
interface UpgradeJournal {
  /** The name of the branch that an upgrade makes; absent for an undo. */
  readonly branch?: string | undefined;
  /** The computes that are stopped, and are to run afterwards. */
  readonly running: readonly string[];
  /** The volume that they were stopped on. */
  readonly mainId?: string;
  /** Set by an upgrade before the names are exchanged, so that the command that finishes it can report them. */
  readonly upgraded?: { readonly postgresMajor: number; readonly cautions: readonly UpgradeCaution[] };
  /** Only from release 0.5, which had no other journal for the exchange. */
  readonly exchange?: { readonly formerId: string; readonly nextId: string };
}

/** A branch that a killed command has left expires, in case that the command is never repeated. */
const LIFETIME_MS = 24 * 3_600_000;

/** Throws UPGRADE_*, USAGE_PG_VERSION, CLUSTER_*, RESTORE_HOSTS, and the reason of `stop`. */
export function upgradeMain(options: UpgradeOptions): Promise<Upgraded> {
  const { home, onlyChecks, timeoutMs, stop, progress, warn } = options;
  const { postgresMajor } = requestedMajor(options.postgresMajor);
  return withCluster(options, async (cluster, finished) => {
    const present = majorOf(cluster.manifest.volume).postgresMajor;
    if (present === postgresMajor) return finished ?? unchanged(cluster);
    if (present > postgresMajor)
      throw new DbError(
        'USAGE_PG_VERSION',
        `main runs PostgreSQL ${present}, which is later than ${postgresMajor}`,
        {
          hint: 'To return to the state before an upgrade: aurora upgrade --undo',
        },
      );
    const name = `upgrading-${randomBytes(4).toString('hex')}`;
    const cautions: UpgradeCaution[] = [];
    const makeBranch = async (purpose: 'rehearsal' | 'main'): Promise<Branch> => {
      const step = (line: string): void => progress(`  ${line}`);
      const upgrade = await volumeUpgrade({ ...options, purpose, cautions, progress: step });
      const { branch } = await whileDisksHaveRoom(home, stop, (cancellation) =>
        createAndSetUp({
          root: home,
          name,
          from: { name: MAIN, moment: null },
          expiresAt: new Date(Date.now() + LIFETIME_MS),
          initSql: null,
          initSqlSignal: undefined,
          upgrade,
          timeoutMs,
          cancellation,
          progress: warn,
        }),
      );
      return branch;
    };
    await record(home, { branch: name, running: [] });
    progress(`rehearsing the upgrade from PostgreSQL ${present} to ${postgresMajor} on a branch`);
    await makeBranch('rehearsal');
    await deleteBranch({ root: home, name, progress: warn });
    const done = onlyChecks
      ? unchanged(cluster)
      : await exchange(cluster, { reason: 'upgrade', branch: name, cautions }, options, () =>
          makeBranch('main'),
        );
    return { ...done, cautions };
  });
}

/** Makes the volume main again that was so before the last upgrade. Throws UPGRADE_NO_UNDO, and like upgradeMain(). */
export function undoUpgrade(options: UndoOptions): Promise<Upgraded> {
  const { home, warn } = options;
  return withCluster(options, async (cluster, finished) => {
    const present = majorOf(cluster.manifest.volume).postgresMajor;
    const { before, former } = BranchRegistry.use(home, ({ volumes, main, all }) => {
      const before = beforeUpgrade(volumes, main);
      return {
        before,
        former: all.find((one) => one.volumeId === before?.volumeId && one.state === 'ready'),
      };
    });
    if (!former && finished) return finished;
    if (!former)
      throw new DbError(
        'UPGRADE_NO_UNDO',
        `main runs PostgreSQL ${present}, and ${before ? `the state that it had until the upgrade of ${before.until} was given up` : 'no state of an earlier version is kept'}`,
        {
          hint: 'To list the states that are kept: aurora restore',
        },
      );
    const { postgresMajor } = majorOf(former);
    const install = await postgresOf(
      cluster.manifest.describe(cluster.manifest.cluster.volume(former.volumeId)),
      options,
    );
    const { obstacles } = await askOtherHosts(home, postgresMajor, [], warn);
    assertNoObstacles([...obstacles, ...(await optionObstacles(home, install))], postgresMajor);
    const written = await withNodes(home, { clientId: 'upgrade', volumeId: former.volumeId }, newestCommit);
    if (written !== null && written > before!.until)
      warn(`warning: branch "${former.name}" was written to after the upgrade, and main gets those changes`);
    let until = null as string | null;
    const done = await exchange(cluster, { reason: 'undo-upgrade' }, options, async () => {
      until = await withNodes(home, 'upgrade', newestCommit);
      return former;
    });
    const since = before!.until;
    return until !== null && until > since ? { ...done, leftBehind: { since, until } } : done;
  });
}

/** Runs `work` as the only upgrade, with running storage nodes. `finished`: a killed command's change, completed just now. */
function withCluster(
  options: UndoOptions,
  work: (cluster: Cluster, finished: Upgraded | null) => Promise<Upgraded>,
): Promise<Upgraded> {
  const { home, timeoutMs, warn } = options;
  return Cluster.use(home, (cluster) =>
    whileUpgrading(cluster.layout, () =>
      withStorage(cluster, timeoutMs, async () => {
        await syncBranches(home);
        await assertNotFollowing(home, 'change the major version');
        const finished = await recover(cluster, options);
        try {
          const result = await work(cluster, finished);
          await rm(upgradeJournalFile(home), { force: true });
          return result;
        } catch (err) {
          await recover(cluster, options).catch((again: unknown) =>
            warn(
              `warning: main may be stopped; "aurora start" starts it, and cleans up: ${errorMessage(again)}`,
            ),
          );
          throw err;
        }
      }),
    ),
  );
}

interface Change {
  readonly reason: 'upgrade' | 'undo-upgrade';
  /** The name of the next main, if it is a new branch. */
  readonly branch?: string;
  /** Those of an upgrade. The list is complete once the next main is prepared. */
  readonly cautions?: readonly UpgradeCaution[];
}

/** Stops main, and gives its name to the branch that `prepare` returns. */
async function exchange(
  cluster: Cluster,
  { reason, branch, cautions }: Change,
  options: UndoOptions,
  prepare: () => Promise<Branch>,
): Promise<Upgraded> {
  const { home, timeoutMs, stop, progress, warn } = options;
  const { layout, manifest } = cluster;
  const { volume } = manifest;
  const computes = manifest.computes.filter(({ name }) => computePid(layout, name) !== null);
  const running = computes.map(({ name }) => name);
  await warnOfLoss(cluster, { warn, timeoutMs });
  stop.throwIfAborted();
  const journal = { branch, running, mainId: volume.volumeId };
  await record(home, journal);
  const begun = performance.now();
  if (running.length > 0) progress('stopping the server');
  await stopInOrder(layout, volume, computes, { root: home, mode: 'fast', timeoutMs, wait: true });
  // The election fences a primary that could not be reached, and decides which of its last commits count.
  const epoch = await whileWritten(home, timeoutMs, async (own) => own?.core.epoch);
  const next = await prepare();
  const { postgresMajor } = majorOf(next);
  if (cautions) await record(home, { ...journal, upgraded: { postgresMajor, cautions } });
  return whileChanging(layout, async () => {
    stop.throwIfAborted();
    const keptAs = freeName(home);
    const assertIdle = (): Promise<void> => assertNoWriterSince(cluster, volume.volumeId, epoch);
    const {
      notice,
      running: isRunning,
      startedAtMs,
    } = await changeMain(cluster, {
      next,
      aside: keptAs,
      stopped: { computes, assertIdle, reason },
      timeoutMs,
      progress,
    });
    const stoppedMs = running.length > 0 ? Math.round(startedAtMs - begun) : null;
    return { postgresMajor, keptAs, running: isRunning, stoppedMs, notice };
  });
}

/** Any writer that has committed since has a later epoch, which one node of each read quorum knows. Throws UPGRADE_DISTURBED. */
async function assertNoWriterSince(
  { layout, manifest }: Cluster,
  volumeId: string,
  epoch: number | undefined,
): Promise<void> {
  const statuses = await withNodes(layout.root, 'upgrade', (nodes) =>
    nodes.ask((node) => node.status(ASK_TIMEOUT_MS)),
  );
  const { members, readQuorum } = manifest.configuration;
  const voters = statuses.flatMap(({ id, value }) =>
    value?.voter && members.some((one) => one.id === id && one.voter) ? value : [],
  );
  if (voters.length < readQuorum)
    throw new DbError(
      'QUORUM_LOST',
      `only ${voters.length} storage nodes answer, and ${readQuorum} are needed`,
      {
        hint: 'Check them with "aurora storage status", and run the command again.',
      },
    );
  if (
    manifest.cluster.mainId === volumeId &&
    voters.every(({ promisedEpoch }) => promisedEpoch <= (epoch ?? -1))
  )
    return;
  throw new DbError(
    'UPGRADE_DISTURBED',
    'a server was started on main meanwhile, or another command has changed it',
    {
      hint: 'Main keeps its version and all its data. Run the command again.',
    },
  );
}

/**
 * Ends what the journals say is under way: main runs again, on whichever volume has the name. Null unless that is the
 * new one; the cautions of an upgrade are then repeated as warnings. The caller holds the lock for upgrades.
 */
export async function recover(cluster: Cluster, options: RecoverOptions): Promise<Upgraded | null> {
  const { home, timeoutMs, progress, warn } = options;
  const { layout, manifest } = cluster;
  const journal = JSON.parse(readIfThere(upgradeJournalFile(home)) ?? 'null') as UpgradeJournal | null;
  const formerId = await whileChanging(layout, async () => {
    if (journal?.exchange?.nextId === manifest.cluster.mainId) await adoptJournal(home, journal);
    return finishChange(cluster, options);
  });
  if (journal === null) return null;
  const { mainId } = manifest.cluster;
  const isChanged = (journal.mainId ?? journal.exchange?.formerId ?? mainId) !== mainId;
  const asBefore = journal.running.map((name) => ({ name }));
  if (!isChanged && journal.running.some((name) => computePid(layout, name) === null))
    await startCluster({ root: home, timeoutMs, wait: true, asBefore, progress }).catch((err: unknown) => {
      // One of them may have been removed since.
      if (!isDbError(err, 'CLUSTER_RUNNING')) throw err;
    });
  await deleteExpired(home, warn);
  if (journal.branch)
    await deleteBranch({ root: home, name: journal.branch, progress: warn }).catch((err: unknown) => {
      if (!isDbError(err, 'BRANCH_UNKNOWN')) throw err;
    });
  const now = unchanged(cluster);
  const cautions = journal.upgraded?.postgresMajor === now.postgresMajor ? journal.upgraded.cautions : null;
  for (const caution of cautions ?? []) warn(`warning: ${cautionText(caution)}`);
  await rm(upgradeJournalFile(home));
  // An upgrade may have been killed after its change of main was complete.
  const keptId = formerId ?? (cautions ? journal.mainId : null);
  if (!keptId) return null;
  const kept = BranchRegistry.use(home, ({ all }) => all.find(({ volumeId }) => volumeId === keptId));
  return { ...now, keptAs: kept?.name ?? null, ...(cautions && { cautions }) };
}

/** Records an exchange that release 0.5 has left unfinished as this release would have. */
async function adoptJournal(home: string, { running, exchange }: UpgradeJournal): Promise<void> {
  await changeBranches(home, (registry) => {
    const { main, history } = registry;
    registry.change([{ volumeId: main.volumeId, history, awaitsSettings: true }]);
  });
  await writeJournal(home, { running, exchange: exchange! });
  await record(home, { running, mainId: exchange!.formerId });
}

function unchanged({ layout, manifest }: Cluster): Upgraded {
  const running = manifest.computes.some(({ name }) => computePid(layout, name) !== null);
  return {
    postgresMajor: majorOf(manifest.volume).postgresMajor,
    keptAs: null,
    running,
    stoppedMs: null,
    notice: [],
  };
}

function record(home: string, journal: UpgradeJournal): Promise<void> {
  return replaceFile(upgradeJournalFile(home), JSON.stringify(journal));
}
