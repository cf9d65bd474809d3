/** A replica's recovery_min_apply_delay, and the history that it needs to keep that delay over a restart. */
import { errorMessage, isDbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { RunDirs } from '../dirs.js';
import { settingValues } from '../files/named-files.js';
import { writeFiles } from '../files/file-bundle.js';
import { findEdits } from '../settings/edits.js';
import { LeaseKeeper } from '../nodes/lease.js';
import type { RunContext } from '../run/context.js';
import { withVolumeSettings, type VolumeFiles } from './settings-files.js';

const SETTING = 'recovery_min_apply_delay';
const UNIT_MS: Readonly<Record<string, number>> = {
  us: 0.001,
  ms: 1,
  s: 1000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/** Reads a time as PostgreSQL does, in which an integer may be octal or hexadecimal. 0 if it is invalid. */
export function millisecondsOf(value: string): number {
  const [, digits = '', unit = 'ms'] =
    /^\s*\+?(0x[\da-f]+|[\d.]+(?:e[+-]?\d+)?)\s*([a-z]+)?\s*$/i.exec(value) ?? [];
  const number = /^0[0-7]+$/.test(digits) ? parseInt(digits, 8) : Number(digits);
  return Math.round(number * (UNIT_MS[unit] ?? 0)) || 0;
}

/** The delay of a PostgreSQL with the settings files in `dataDir`. The compute's own settings override them. */
export async function delayIn({ config }: Pick<RunContext, 'config'>, dataDir: string): Promise<number> {
  const own = Object.entries(config.settings).findLast(
    ([name]) => name.replaceAll('-', '_').toLowerCase() === SETTING,
  );
  return millisecondsOf(own?.[1] ?? (await settingValues(dataDir)).get(SETTING)?.value ?? '0');
}

/** The delay decides as of when the data directory is made, so the volume's files and the edits are read beside it. */
export function delayOfStart(context: RunContext, dirs: RunDirs, files: VolumeFiles): Promise<number> {
  return withVolumeSettings(context, dirs, files, async (directory) => {
    const edits = await findEdits(dirs.current, context.config.settings);
    await writeFiles(directory, edits?.files.filter(({ content }) => content !== null) ?? [], null, true);
    return delayIn(context, directory);
  });
}

/**
 * Holds the history from the last restartpoint on, where the next start of a replica with a delay or with slots
 * begins. The history window is often shorter than the delay, and the replica's other lease follows replay.
 */
export class RestartLease {
  private lease: LeaseKeeper | null = null;
  private isClosed = false;
  private reasons = { hasDelay: false, hasSlots: false };

  constructor(
    private readonly context: Pick<RunContext, 'config' | 'links' | 'log'>,
    /** The redo LSN of the last restartpoint. */
    public redo: Lsn,
  ) {}

  get isHeld(): boolean {
    return this.lease !== null;
  }

  /** Takes or releases the lease, as the delay and the slots require. */
  async require(reasons: { readonly hasDelay?: boolean; readonly hasSlots?: boolean }): Promise<void> {
    const { config, links, log } = this.context;
    this.reasons = { ...this.reasons, ...reasons };
    const isWanted = this.reasons.hasDelay || this.reasons.hasSlots;
    if (this.isClosed || this.isHeld === isWanted) return;
    this.lease?.close();
    this.lease = isWanted
      ? new LeaseKeeper(`replica ${config.name}, delayed`, links, () => this.redo, log)
      : null;
    await this.lease?.take().catch((err: unknown) => {
      if (!isDbError(err, 'NODE_HISTORY_GONE')) throw err;
      log.info({ err: errorMessage(err) }, 'a restart can resume only from the next restartpoint on');
    });
  }

  /** The lease is left to expire, so that it lasts until a start that follows soon. Safe to repeat. */
  close(): void {
    this.isClosed = true;
    this.lease?.leave();
  }
}
