/** The contents of the backup destination, as last seen by the node that writes to it. */
import type { Logger } from 'pino';
import type { LogArchive } from '../../../archive/log/log-archive.js';
import { logBegin, type BaseManifest } from '../../../archive/base/page-index.js';
import type { SegmentForm } from '../../../archive/format/names.js';
import type { VolumeStore } from '../../../archive/format/volume.js';
import { brokenText, shortfall, surveyBackups } from '../../../archive/survey.js';
import { formatLsn } from '../../../engine/lsn.js';

export class Destination {
  /** The newest base backup that is complete. */
  whole: BaseManifest | null = null;
  /** The newest base backup, complete or not: the next one reuses those of its packs that still exist. */
  newest: BaseManifest | null = null;
  /**
   * The reason why the archived WAL cannot be restored up to its end; null also before the first base backup.
   */
  lost: string | null = null;
  private hadBase = false;

  constructor(
    private readonly store: VolumeStore,
    private readonly form: SegmentForm,
    private readonly archive: LogArchive,
    private readonly logger: Logger,
  ) {}

  /** Whether there is a base backup, the newest is complete, and all WAL after it is there. */
  get isSound(): boolean {
    return this.whole !== null && this.whole === this.newest && this.lost === null;
  }

  /**
   * Checks each object, and uploads missing WAL again as far as this node has it. Throws the same errors as
   * VolumeStore.
   */
  async review(): Promise<void> {
    await this.refresh();
    if (this.isSound) return;
    const written = await this.archive.refill(this.newest && logBegin(this.newest));
    for (const { begin, end } of written)
      this.logger.warn(
        `backup: WAL from ${formatLsn(begin)} to ${formatLsn(end)} was missing, and is archived again`,
      );
    if (written.length > 0) await this.refresh();
    if (this.lost !== null) this.logger.error(`backup: ${this.lost}`);
  }

  private async refresh(): Promise<void> {
    const { archivedLsn } = this.archive;
    const survey = await surveyBackups(this.store, this.form, { newestOnly: true });
    for (const broken of survey.broken) this.logger.warn(`backup: ${brokenText(broken)}`);
    this.whole = survey.whole.at(-1)?.base ?? null;
    this.newest = survey.broken.findLast(({ base }) => base)?.base ?? this.whole;
    this.hadBase ||= survey.ids.length > 0;
    this.lost = this.hadBase ? shortfall(survey, archivedLsn) : null;
  }
}
