/**
 * The upgrade of main, and its undoing. Both give the name "main" to a volume of another major version, and keep the
 * previous one as a branch (replace/replace-volume.ts). For an upgrade that volume is a new branch, made while main is
 * stopped, after a rehearsal that has shown it to work.
 */
import { randomBytes } from 'node:crypto';
import { postgresOf } from '../../postgres/install.js';
import { DbError } from '../../base/errors.js';
import { majorOf, requestedMajor } from '../../engine/majors.js';
import { newestCommit } from '../branches/create/create.js';
import { deleteBranch } from '../branches/delete/delete.js';
import { homeOf } from '../branches/registry/branch-directory.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { beforeUpgrade } from './before-upgrade.js';
import { MAIN, readRegistry, type Branch } from '../branches/registry/registry.js';
import { createAndSetUp } from '../branches/create/set-up.js';
import { whileWritten } from '../computes/own-writer.js';
import { stopInOrder } from '../daemons/stop.js';
import { withCluster, type Context } from '../operation/context.js';
import { Interrupt } from '../operation/interrupt.js';
import type { Operation } from '../operation/operation.js';
import type { Cluster } from '../records/cluster.js';
import { whileChanging, whileUpgrading } from '../directory/lock.js';
import { computePid } from '../directory/running.js';
import { changeMain, withStorage } from '../replace/change-main.js';
import { freeName } from '../restore/in-place.js';
import type { Journal } from '../replace/journal.js';
import { finishReplacements, replaceVolume } from '../replace/replace-volume.js';
import { assertNotFollowing } from '../status/mode.js';
import { ASK_TIMEOUT_MS, withNodes } from '../connections/node-clients.js';
import { cautionText, type UpgradeCaution } from './cautions.js';
import { optionObstacles } from './compute-settings.js';
import { whileDisksHaveRoom } from './disk-watch.js';
import { askOtherHosts } from './hosts.js';
import { assertNoObstacles } from './obstacles.js';
import { volumeUpgrade, type VolumeUpgradeOptions } from './upgrade-volume.js';

interface Upgrade extends Context {
  /** Fires at the cancellation, which leaves main as it was. It is ignored once the names are being exchanged. */
  readonly stop: AbortSignal;
}

export interface UpgradeOptions
  extends Operation, Pick<VolumeUpgradeOptions, 'postgresMajor' | 'pgBindir' | 'ignoresCollations'> {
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

/** Stored in the journal before the names are exchanged, so that the command that completes it can report it. */
interface UpgradeRecord {
  readonly cautions: readonly UpgradeCaution[];
}

/** A branch that a killed command has left expires, in case that the command is never repeated. */
const LIFETIME_MS = 24 * 3_600_000;

/** Throws UPGRADE_*, USAGE_PG_VERSION, CLUSTER_*, RESTORE_HOSTS, INTERRUPTED. */
export function upgradeMain(options: UpgradeOptions): Promise<Upgraded> {
  const { postgresMajor } = requestedMajor(options.postgresMajor);
  return asOnlyUpgrade(options, async (context, finished) => {
    const { root: home, timeoutMs, stop, progress, warn } = context;
    const present = majorOf(context.manifest.volume).postgresMajor;
    if (present === postgresMajor) return finished ?? unchanged(context);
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
      const upgrade = await volumeUpgrade({ ...options, root: home, purpose, cautions, progress: step });
      const { branch } = await whileDisksHaveRoom(home, stop, (cancellation) =>
        createAndSetUp({
          root: home,
          name,
          from: { name: MAIN, moment: null },
          expiresAt: new Date(Date.now() + LIFETIME_MS),
          upgrade,
          timeoutMs,
          cancellation,
          progress: warn,
        }),
      );
      return branch;
    };
    const planned = { identity: MAIN, temporary: name, isLocked: false };
    return replaceVolume(context, planned, async (journal) => {
      progress(`rehearsing the upgrade from PostgreSQL ${present} to ${postgresMajor} on a branch`);
      await makeBranch('rehearsal');
      await deleteBranch({ root: home, name, progress: warn });
      const done = options.onlyChecks
        ? unchanged(context)
        : await exchange(context, journal, { reason: 'upgrade', cautions }, () => makeBranch('main'));
      return { ...done, cautions };
    });
  });
}

/** Makes the volume main again that was so before the last upgrade. Throws UPGRADE_NO_UNDO, and like upgradeMain(). */
export function undoUpgrade(operation: Operation): Promise<Upgraded> {
  return asOnlyUpgrade(operation, async (context, finished) => {
    const { root: home, manifest, progress, warn } = context;
    const present = majorOf(context.manifest.volume).postgresMajor;
    const registry = readRegistry(home);
    const before = beforeUpgrade(registry);
    const former = registry.all.find((one) => one.volumeId === before?.volumeId && one.state === 'ready');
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
    const install = await postgresOf(manifest.describe(manifest.cluster.volume(former.volumeId)), {
      progress,
    });
    const { obstacles } = await askOtherHosts(home, postgresMajor, [], warn);
    assertNoObstacles([...obstacles, ...(await optionObstacles(home, install))], postgresMajor);
    const written = await withNodes(home, { clientId: 'upgrade', volumeId: former.volumeId }, newestCommit);
    if (written !== null && written > before!.until)
      warn(`warning: branch "${former.name}" was written to after the upgrade, and main gets those changes`);
    let until = null as string | null;
    const done = await replaceVolume(context, { identity: MAIN, isLocked: false }, (journal) =>
      exchange(context, journal, { reason: 'undo-upgrade' }, async () => {
        until = await withNodes(home, 'upgrade', newestCommit);
        return former;
      }),
    );
    const since = before!.until;
    return until !== null && until > since ? { ...done, leftBehind: { since, until } } : done;
  });
}

/** Runs `work` as the only upgrade, with running storage nodes. `finished`: a killed command's change, completed just now. */
function asOnlyUpgrade(
  operation: Operation,
  work: (context: Upgrade, finished: Upgraded | null) => Promise<Upgraded>,
): Promise<Upgraded> {
  const run = async (context: Upgrade): Promise<Upgraded> => {
    await syncBranches(context.root);
    await assertNotFollowing(context.root, 'change the major version');
    return work(context, await whileChanging(context.layout, () => recover(context)));
  };
  return Interrupt.during(operation.cancellation, ({ signal: stop }) =>
    withCluster({ ...operation, root: homeOf(operation.root) }, (context) =>
      whileUpgrading(context.layout, () => withStorage(context, () => run({ ...context, stop }))),
    ),
  );
}

interface Change {
  readonly reason: 'upgrade' | 'undo-upgrade';
  /** Those of an upgrade. The list is complete once the next main is prepared. */
  readonly cautions?: readonly UpgradeCaution[];
}

/** Stops main, and gives its name to the branch that `prepare` returns. */
async function exchange(
  context: Upgrade,
  journal: Journal,
  { reason, cautions }: Change,
  prepare: () => Promise<Branch>,
): Promise<Upgraded> {
  const { root: home, layout, manifest, timeoutMs, stop, progress } = context;
  // Another command may have been killed during the rehearsal.
  await whileChanging(layout, () => finishReplacements(context));
  const { volume } = manifest;
  const computes = manifest.computes.filter(({ name }) => computePid(layout, name) !== null);
  const running = computes.map(({ name }) => name);
  stop.throwIfAborted();
  await journal.record({ running });
  const begun = performance.now();
  if (running.length > 0) progress('stopping the server');
  await stopInOrder(context, computes);
  // The election fences a primary that could not be reached, and decides which of its last commits count.
  const epoch = await whileWritten(home, timeoutMs, async (own) => own?.core.epoch);
  const next = await prepare();
  const { postgresMajor } = majorOf(next);
  if (cautions)
    await journal.record({ upgraded: { cautions } satisfies UpgradeRecord, warnings: warningsOf(cautions) });
  return whileChanging(layout, async () => {
    stop.throwIfAborted();
    const keptAs = freeName(home);
    const assertIdle = (): Promise<void> => assertNoWriterSince(context, volume.volumeId, epoch);
    const stopped = { computes, assertIdle, reason };
    const changed = await changeMain(context, journal, { next, aside: keptAs, stopped });
    const stoppedMs = running.length > 0 ? Math.round(changed.startedAtMs - begun) : null;
    return { postgresMajor, keptAs, running: changed.running, stoppedMs, notice: changed.notice };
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
 * Ends the replacements that were interrupted. Null unless main has got its next volume by that. The caller holds the
 * lock for changes.
 */
export async function recover(context: Context): Promise<Upgraded | null> {
  const completed = (await finishReplacements(context)).findLast(({ identity }) => identity === MAIN);
  if (!completed) return null;
  const cautions = (completed.upgraded as UpgradeRecord | undefined)?.cautions;
  // The journal of an earlier release has no warnings.
  if (cautions && !completed.warnings) for (const line of warningsOf(cautions)) context.warn(line);
  const { formerId } = completed.exchange!;
  const kept = readRegistry(context.root).holderOf(formerId);
  return { ...unchanged(context), keptAs: kept?.name ?? null, ...(cautions && { cautions }) };
}

function warningsOf(cautions: readonly UpgradeCaution[]): string[] {
  return cautions.map((caution) => `warning: ${cautionText(caution)}`);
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
