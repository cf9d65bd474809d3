/** The contents of the backups' place, as the node that writes them last found them. */
import type { Logger } from 'pino';
import type { LogArchive } from '../../../archive/log/log-archive.js';
import { logBegin, type BaseManifest } from '../../../archive/base/page-index.js';
import type { SegmentForm } from '../../../archive/format/names.js';
import type { VolumeStore } from '../../../archive/format/volume.js';
import { brokenText, shortfall, surveyBackups } from '../../../archive/survey.js';
import { formatLsn } from '../../../engine/lsn.js';

export class Holdings {
  /** The newest base that is whole. */
  whole: BaseManifest | null = null;
  /** The newest base, whole or not: the next one keeps those of its packs that are there. */
  newest: BaseManifest | null = null;
  /** The reason why the archived log cannot be restored up to its end; null also before the first base. */
  lost: string | null = null;
  private hadBase = false;

  constructor(
    private readonly store: VolumeStore,
    private readonly form: SegmentForm,
    private readonly archive: LogArchive,
    private readonly logger: Logger,
  ) {}

  /** Whether there is a base, the newest is whole, and all log after it is there. */
  get isSound(): boolean {
    return this.whole !== null && this.whole === this.newest && this.lost === null;
  }

  /** Checks each object, and uploads missing log again as far as this node has it. Throws as VolumeStore. */
  async review(): Promise<void> {
    await this.look();
    if (this.isSound) return;
    const written = await this.archive.refill(this.newest && logBegin(this.newest));
    for (const { begin, end } of written)
      this.logger.warn(
        `backup: WAL from ${formatLsn(begin)} to ${formatLsn(end)} was missing, and is archived again`,
      );
    if (written.length > 0) await this.look();
    if (this.lost !== null) this.logger.error(`backup: ${this.lost}`);
  }

  private async look(): Promise<void> {
    const { archivedLsn } = this.archive;
    const survey = await surveyBackups(this.store, this.form, { newestOnly: true });
    for (const broken of survey.broken) this.logger.warn(`backup: ${brokenText(broken)}`);
    this.whole = survey.whole.at(-1)?.base ?? null;
    this.newest = survey.broken.findLast(({ base }) => base)?.base ?? this.whole;
    this.hadBase ||= survey.ids.length > 0;
    this.lost = this.hadBase ? shortfall(survey, archivedLsn) : null;
  }
}
