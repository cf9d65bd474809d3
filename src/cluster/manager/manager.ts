/**
 * ClusterManager is the one entry point for managing a cluster on this host. Commands parse their arguments,
 * call it, and print the result; it prints nothing itself.
 *
 *   const cluster = new ClusterManager('./aurora-data');
 *   await cluster.start({ progress: console.log });
 *   await cluster.branches.create('dev');
 *   const dev = await cluster.forBranch('dev');
 *   await dev.computes.addReplica('reader1');
 *
 * A manager holds no state and needs no closing: each operation opens the cluster's directory, takes the locks
 * that it needs, and releases them. Failures are DbErrors, which errorKind() in error-codes.ts sorts into kinds.
 *
 * Each operation imports its implementation when it is called, so that a command loads only what it uses.
 * This file and those that it imports must therefore import only types from the rest of src/cluster, apart from
 * operation/operation.ts. A method adds the Operation to its caller's options, and passes them on whole.
 */
import { existsSync } from 'node:fs';
import path from 'node:path';
import type { AdoptOptions, ClusterOptions, CreatedCluster, CreateOptions } from '../create/create.js';
import type { RestoredCluster, RestoreOptions } from '../create/from-backup/restore.js';
import type { ResumedRestore } from '../create/from-backup/resume.js';
import type { Started, StartOptions } from '../daemons/start.js';
import type { StopManner } from '../daemons/stop.js';
import type { KeptState, RestoredInPlace, ShownPeriod } from '../restore/in-place.js';
import type { ClusterReport } from '../status/status.js';
import type { Upgraded, UpgradeOptions } from '../upgrade/upgrade.js';
import { Backups } from './backups.js';
import { Branches, type BranchOptions } from './branches.js';
import { Computes } from './computes.js';
import { Databases } from './databases.js';
import { Follow } from './follow.js';
import { Certificates, Hosts } from './hosts.js';
import { Logs } from './logs.js';
import {
  announceBranch,
  begin,
  findRunning,
  finishReplacements,
  stopAll,
  unfinishedReplacement,
  volumeIn,
  type OperationOptions,
  type OptionsOf,
  type Scope,
} from './operation.js';
import type { RestartOptions } from './restart.js';
import { Roles } from './roles.js';
import { Settings } from './settings.js';
import { Storage } from './storage.js';

export interface ManagerOptions {
  /**
   * For a program that owns its process: SIGINT, SIGTERM and SIGHUP cancel an operation that was given no
   * `signal`. The handlers are installed only during the steps that can be cancelled. Default: false.
   */
  readonly handleSignals?: boolean;
}

export type StartClusterOptions = OptionsOf<StartOptions, 'enough' | 'hooks' | 'asBefore' | 'isTrial'>;

export class ClusterManager {
  readonly branches: Branches;
  readonly computes: Computes;
  readonly storage: Storage;
  readonly backups: Backups;
  readonly databases: Databases;
  readonly roles: Roles;
  readonly settings: Settings;
  readonly follow: Follow;
  readonly hosts: Hosts;
  readonly certificates: Certificates;
  readonly logs: Logs;
  private readonly scope: Scope;

  /** `root` is the directory of a cluster or of one of its branches. It need not exist yet. */
  constructor(
    readonly root: string,
    { handleSignals = false }: ManagerOptions = {},
  ) {
    this.scope = { root, handleSignals };
    this.branches = new Branches(this.scope);
    this.computes = new Computes(this.scope);
    this.storage = new Storage(this.scope);
    this.backups = new Backups(this.scope);
    this.databases = new Databases(this.scope);
    this.roles = new Roles(this.scope);
    this.settings = new Settings(root);
    this.follow = new Follow(this.scope);
    this.hosts = new Hosts(this.scope);
    this.certificates = new Certificates(this.scope);
    this.logs = new Logs(this.scope);
  }

  /**
   * Returns a manager whose operations act on a branch. Get a new one after the branch was reset or restored,
   * which gives it another directory. Throws CLUSTER_MISSING, BRANCH_UNKNOWN, BRANCH_UNFINISHED.
   */
  async forBranch(name: string): Promise<ClusterManager> {
    const { homeOf, rootOfBranch } = await import('../branches/registry/branch-directory.js');
    const { syncBranches } = await import('../branches/registry/hosts.js');
    await syncBranches(homeOf(this.root));
    return new ClusterManager(rootOfBranch(this.root, name), this.scope);
  }

  /**
   * As forBranch(), but first starts the branch's server if it is stopped; cancelling undoes that. Main is never
   * started this way.
   */
  async forRunningBranch(
    name: string,
    options: Pick<BranchOptions, 'onDirectory' | 'signal' | 'warn'> = {},
  ): Promise<ClusterManager> {
    const { root, cancellation } = begin(this.scope, options);
    const { ensureRunning } = await import('../branches/start.js');
    const found = await ensureRunning(root, name, options.onDirectory, cancellation);
    await announceBranch({ ...options, root: found });
    return new ClusterManager(found, this.scope);
  }

  /**
   * Call it before a command's work. It lets the cluster's daemons fall back on this installation. Throws CLUSTER_DENIED
   * if the command would create files in another account's cluster.
   */
  async admitCommand({ createsFiles }: { createsFiles: boolean }): Promise<void> {
    if (!existsSync(this.root)) return;
    const { clusterLayout } = await import('../directory/layout.js');
    if (createsFiles) (await import('../directory/owner.js')).assertOwner(clusterLayout(this.root));
    (await import('../directory/installation.js')).offerInstallation(this.root);
  }

  /** Ends this process when the cluster's directory is moved, replaced or deleted, after passing the reason to `say`. */
  async exitWithDirectory(say: (line: string) => void): Promise<void> {
    const { clusterLayout, homeLayout } = await import('../directory/layout.js');
    const { root, manifest } = homeLayout(clusterLayout(this.root));
    if (existsSync(manifest))
      (await import('../../base/daemon/held-directory.js')).exitWithCluster(root, say);
  }

  /** Whether `root` is the directory of a branch other than main. False if it is no readable cluster. */
  async isBranch(): Promise<boolean> {
    if (path.basename(path.dirname(path.resolve(this.root))) !== 'branches') return false;
    return Boolean((await volumeIn(this.root))?.isBranch);
  }

  /** Returns the branch's name and directory, and the cluster's directory; null for main. */
  async branchLocation(): Promise<{ name: string; root: string; home: string } | null> {
    const { homeOf, nameOfRoot } = await import('../branches/registry/branch-directory.js');
    const [root, home] = [path.resolve(this.root), homeOf(this.root)];
    return root === home ? null : { name: nameOfRoot(root), root, home };
  }

  /**
   * On a cluster with several hosts, catches up with a restore that another host has made. Call it before a
   * series of operations on main. It does nothing for any other directory.
   */
  async syncMain(): Promise<void> {
    if ((await volumeIn(this.root))?.network)
      await (await import('../branches/registry/hosts.js')).syncMain(this.root);
  }

  /**
   * What is getting another volume, or was when its command was interrupted. A branch counts only in the second case.
   * Null also for a directory that is not a cluster's.
   */
  unfinishedReplacement(): Promise<'main' | 'branch' | null> {
    return unfinishedReplacement(this.root);
  }

  /**
   * Completes each restore, upgrade, rewind or reset that was interrupted, or undoes it if the names were not exchanged
   * yet. Returns whether there was one. In a cluster that is stopped, this is left to start(), which calls it.
   */
  finishReplacements(options: OperationOptions = {}): Promise<boolean> {
    return finishReplacements({ ...options, root: this.root });
  }

  /** Creates an empty cluster, without starting it. Cancelling removes all of it. */
  async create(options: Omit<CreateOptions, 'root'>): Promise<CreatedCluster> {
    const { createCluster } = await import('../create/create.js');
    return this.createOrUndo({ ...options, root: this.root }, createCluster);
  }

  /** As create(), with the contents of a stopped PostgreSQL's data directory. */
  async createFromDataDirectory(options: Omit<AdoptOptions, 'root'>): Promise<CreatedCluster> {
    const { adoptCluster } = await import('../create/create.js');
    return this.createOrUndo({ ...options, root: this.root }, adoptCluster);
  }

  /** As create(), with the contents of a backup. */
  async createFromBackup(options: Omit<RestoreOptions, 'root'>): Promise<RestoredCluster> {
    const { restoreCluster } = await import('../create/from-backup/restore.js');
    return this.createOrUndo({ ...options, root: this.root }, restoreCluster);
  }

  /** Lets an instant restore continue from `url`, with the credentials in this process's environment. */
  async resumeRestore(url: string, options: OperationOptions = {}): Promise<ResumedRestore> {
    const { root, warn } = begin(this.scope, options);
    return (await import('../create/from-backup/resume.js')).resumeRestore(root, url, warn);
  }

  /**
   * Starts the daemons that are not running. Cancelling stops those again. Throws CLUSTER_RUNNING if all are
   * running, and CLUSTER_TIMEOUT if the server is late, in which case it continues to start.
   */
  async start(options: StartClusterOptions = {}): Promise<Started> {
    return (await import('./start.js')).startAll(begin(this.scope, options));
  }

  /** Stops the computes, then the storage nodes. Throws CLUSTER_NOT_RUNNING, CLUSTER_TIMEOUT. */
  async stop(options: OperationOptions & StopManner = {}): Promise<void> {
    await stopAll(begin(this.scope, options));
  }

  /**
   * Stops the cluster if it is running, and starts it. A restart that ended halfway would be an outage, so
   * cancelling only ends the waiting: all daemons are still started.
   */
  async restart(options: OptionsOf<RestartOptions> = {}): Promise<Started> {
    const operation = begin(this.scope, options);
    const { root } = operation;
    await findRunning(root);
    const { runningDaemons } = await import('../daemons/undo-start.js');
    const { withSpares } = await import('../daemons/daemon-process.js');
    return withSpares(root, runningDaemons(root), async () =>
      (await import('./restart.js')).restartAll(operation),
    );
  }

  /**
   * Reports on a cluster, running or not. `cacheHits` opens a session on each compute, which gets its hit ratio and shows
   * whether clients can query it. With `isPatient`, a compute that is slow to answer is asked again, and then counts as failing.
   */
  async status({
    cacheHits = false,
    isPatient = false,
  }: { cacheHits?: boolean; isPatient?: boolean } = {}): Promise<ClusterReport> {
    const { clusterStatus } = await import('../status/status.js');
    const movedDaemons = await findRunning(this.root);
    const report = await clusterStatus(this.root);
    if (cacheHits) await (await import('../status/server-counters.js')).askServers(report, isPatient);
    return movedDaemons.length > 0 ? { ...report, movedDaemons } : report;
  }

  /**
   * Restores main in place, to a time, an LSN, or the branch that `to` names, and keeps the previous state.
   * Cancelling leaves the cluster as it was, until the server is being stopped; then it has no effect.
   */
  async restore(to: string, options: OperationOptions = {}): Promise<RestoredInPlace> {
    return (await import('../restore/in-place.js')).restoreMain(begin(this.scope, options), to);
  }

  /**
   * Upgrades main to a later major version of PostgreSQL, and keeps the previous state. Cancelling leaves main as it
   * was, until the names are exchanged. Throws UPGRADE_*, USAGE_PG_VERSION.
   */
  async upgrade(
    postgresMajor: number,
    options: OptionsOf<UpgradeOptions, 'postgresMajor'> = {},
  ): Promise<Upgraded> {
    const { upgradeMain } = await import('../upgrade/upgrade.js');
    return upgradeMain({ ...begin(this.scope, options), postgresMajor });
  }

  /** Returns to the state before the last upgrade, and keeps the upgraded one. Throws UPGRADE_*. */
  async undoUpgrade(options: OperationOptions = {}): Promise<Upgraded> {
    return (await import('../upgrade/upgrade.js')).undoUpgrade(begin(this.scope, options));
  }

  /** Lists the previous states that restore() has kept. */
  async keptStates(): Promise<KeptState[]> {
    return (await import('../restore/in-place.js')).keptStates(this.root);
  }

  /** Throws RESTORE_UNKNOWN. */
  async deleteKeptState(name: string, { warn }: Pick<OperationOptions, 'warn'> = {}): Promise<void> {
    await (await import('../restore/in-place.js')).deleteKept(this.root, name, warn);
  }

  /** Lists which volume was main from when to when, and why. */
  async mainHistory(): Promise<ShownPeriod[]> {
    return (await import('../restore/in-place.js')).shownHistory(this.root);
  }

  private async createOrUndo<Options extends ClusterOptions, Created>(
    options: Options,
    create: (options: Options) => Promise<Created>,
  ): Promise<Created> {
    const { cancellation } = begin(this.scope, options);
    const { Interrupt } = await import('../operation/interrupt.js');
    return Interrupt.overruling(cancellation, (signal) => create({ ...options, signal }));
  }
}
