/**
 * The operations of a ClusterManager on backups, and BackupArchive, which reads backups without a cluster.
 */
import type { Catalog, RestoreTarget } from '../../archive/catalog.js';
import type { EarlierMain } from '../../archive/earlier-mains.js';
import type { BackupSettings } from '../../archive/settings.js';
import type { StoreCheck } from '../../archive/stores/check.js';
import type { Restorable, Survey } from '../../archive/survey.js';
import { DbError } from '../../base/errors.js';
import type { MainPeriod } from '../../engine/main-periods.js';
import type { BackupCheck } from '../backup/check.js';
import type { BackupChoice, ShownBackupSettings } from '../backup/configure.js';
import type { TriedRestore, Verified, VerifyOptions } from '../backup/verify.js';
import type { BackupReport } from '../status/backup.js';
import { begin, type OperationOptions, type Scope } from './operation.js';

export class Backups {
  constructor(private readonly scope: Scope) {}

  /** Enables backups of a running cluster, or changes their settings. */
  async configure(choice: BackupChoice): Promise<StoreCheck & { settings: BackupSettings }> {
    const { root } = this.scope;
    const history = (await import('../branches/create/former.js')).historyIfMain(root);
    const configured = await (await import('../backup/configure.js')).configureBackup(root, choice, history);
    await this.closeEmptied();
    return configured;
  }

  /** The settings of the running cluster, without its credentials and key. Throws BACKUP_OFF. */
  async settings(): Promise<ShownBackupSettings> {
    return (await import('../backup/configure.js')).shownSettings(this.scope.root);
  }

  /** The line about the unlogged tables and sequences, whose contents no backup has; none without any. */
  async unloggedNotice(): Promise<string[]> {
    return (await import('../branches/copy-notice.js')).unloggedNotice(this.scope.root, 'in backups');
  }

  /** Stops making backups. Existing ones are kept. */
  async disable(): Promise<void> {
    await (await import('../backup/configure.js')).endBackups(this.scope.root);
    await this.closeEmptied();
  }

  private async closeEmptied(): Promise<void> {
    const home = (await import('../branches/registry/branch-directory.js')).homeOf(this.scope.root);
    await (await import('../branches/delete/close-backups.js')).closeEmptied(home);
  }

  /** Tests the destination, and checks that it has every object that a restore needs. Throws BACKUP_OFF. */
  async check(): Promise<BackupCheck> {
    return (await import('../backup/check.js')).checkBackups(this.scope.root);
  }

  /** Asks the storage nodes for a new base backup, and returns at once. Throws BACKUP_OFF. */
  async start(): Promise<BackupSettings> {
    return (await import('../backup/configure.js')).startBase(this.scope.root);
  }

  /**
   * As start(), but waits until the base backup is complete. Cancelling, or CLUSTER_TIMEOUT, ends only the
   * waiting. Throws BACKUP_FAILED.
   */
  async startAndWait(options: OperationOptions = {}): Promise<NonNullable<BackupReport['base']>> {
    return (await import('../backup/await-base.js')).takeBase(begin(this.scope, options));
  }

  /** Opens the backups of this cluster, which must be running. Throws BACKUP_OFF, BACKUP_OTHER_OWNER. */
  async archive(
    passphrase: string | null = null,
    options: Pick<OperationOptions, 'warn'> = {},
  ): Promise<BackupArchive> {
    const { root, warn } = begin(this.scope, options);
    return new BackupArchive(
      await (await import('../backup/configure.js')).clusterCatalog(root, warn),
      passphrase,
    );
  }
}

export class BackupArchive {
  /** `catalog` is what ClusterManager.createFromBackup() takes. `passphrase`: for earlier volumes with another key. */
  constructor(
    readonly catalog: Catalog,
    private readonly passphrase: string | null = null,
  ) {}

  /** When the newest WAL was stored, by the store's clock; null if there is none. */
  async archivedAt(): Promise<Date | null> {
    const { TAIL, WALS } = await import('../../archive/format/names.js');
    let newest: Date | null = null;
    for (const prefix of [TAIL, WALS])
      for await (const page of this.catalog.store.list(prefix))
        for (const { modified } of page) if (!newest || modified > newest) newest = modified;
    return newest;
  }

  /**
   * Opens the backups at s3://BUCKET/PREFIX or file:///PATH. If main has changed, they are those of the volume that was
   * main at `target`, or last. Throws BACKUP_NONE, BACKUP_SEVERAL, BACKUP_KEY.
   */
  static async open(
    url: string,
    passphrase: string | null = null,
    target?: RestoreTarget,
  ): Promise<BackupArchive> {
    const { openCatalog } = await import('../../archive/catalog.js');
    return new BackupArchive(await openCatalog(url, passphrase, process.env, target), passphrase);
  }

  /** Main's history as the destination has it; empty if main has never changed, or these are a branch's backups. */
  async mainHistory(): Promise<readonly MainPeriod[]> {
    return (await import('../../archive/catalog.js')).historyOf(this.catalog);
  }

  /** Lists the base backups, and how far each can be restored. */
  async list(): Promise<Survey> {
    return (await import('../../archive/survey.js')).surveyBackups(this.catalog.store, this.catalog.volume);
  }

  /** Throws BACKUP_NONE. */
  async get(id: string): Promise<Restorable> {
    const all = await (await import('../../archive/catalog.js')).restorable(this.catalog);
    const found = all.find(({ base }) => base.id === id);
    if (found) return found;
    throw new DbError('BACKUP_NONE', `there is no base "${id}" that is whole`, {
      hint: 'List the base backups with: aurora backup list',
    });
  }

  /** Surveys the backups of main's earlier volumes, unless they have expired or the URL has named one volume. */
  async earlierMains(): Promise<EarlierMain[]> {
    return (await import('../../archive/earlier-mains.js')).earlierMains(this.catalog, this.passphrase);
  }

  /**
   * Reads base backups and their WAL as a restore would, and compares all checksums. It can be cancelled
   * between two base backups. Throws BACKUP_NONE, BACKUP_DAMAGED, BACKUP_LOG_GONE, BACKUP_KEY.
   */
  async verify(options: VerifyOptions = {}): Promise<Verified[]> {
    return (await import('../backup/verify.js')).verifyBackups(this.catalog, this.passphrase, options);
  }

  /** Restores into a temporary directory, starts PostgreSQL there, and checks all tables and indexes. */
  async tryRestore(
    options: Pick<OperationOptions, 'progress'> & { readonly runAs?: string } = {},
  ): Promise<TriedRestore> {
    const { runAs, progress = () => undefined } = options;
    return (await import('../backup/verify.js')).tryRestore(this.catalog, { runAs, progress });
  }
}
