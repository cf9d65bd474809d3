/**
 * Keeps PostgreSQL's own WAL from filling a small disk. Storage has that WAL already, but only a checkpoint lets its
 * files be reused, and max_wal_size knows nothing of the free space.
 */
import { errorMessage } from '../../base/errors.js';
import { parseLsn } from '../../engine/lsn.js';
import { everyTick, type Cancel } from '../../base/time/clock.js';
import { VolumeSessions } from '../postgres/sessions.js';
import type { RunContext } from './context.js';
import { freeBytes } from './disk-shortage.js';

const CHECK_MS = 1000;
/** With more free space than this, PostgreSQL alone decides. */
const AMPLE_BYTES = 4 * 1024 * 1024 * 1024;
/** PostgreSQL keeps files for about twice the WAL between two checkpoints, which is then a quarter of the free space. */
const SHARE = 8;
const LEAST_BYTES = 32 * 1024 * 1024;

export class WalSpace {
  readonly close: Cancel;
  /** Where the WAL since the last checkpoint begins, as far as is known. */
  private since: number | undefined;
  private isBusy = false;

  /** `position`: the end of the WAL that the server has written or replayed. */
  constructor(
    private readonly context: Pick<RunContext, 'config' | 'log'>,
    private readonly dataDir: string,
    private readonly position: () => number,
  ) {
    this.close = everyTick(CHECK_MS, () => this.check());
  }

  private check(): void {
    const at = this.position();
    const written = at - (this.since ??= at);
    if (this.isBusy || written < LEAST_BYTES) return;
    const free = freeBytes(this.dataDir);
    if (free >= AMPLE_BYTES || written < free / SHARE) return;
    this.isBusy = true;
    this.checkpoint(at, free)
      .catch((err: unknown) => {
        this.since = at;
        this.context.log.warn({ err: errorMessage(err) }, 'no checkpoint, although the disk is nearly full');
      })
      .finally(() => (this.isBusy = false));
  }

  /** On a replica it is a restartpoint, which frees WAL only up to the primary's last checkpoint. */
  private async checkpoint(at: number, free: number): Promise<void> {
    const { config, log } = this.context;
    await using sessions = new VolumeSessions({ ...config, log });
    const rows = await sessions.run('select redo_lsn::text as redo from pg_catalog.pg_control_checkpoint()');
    this.since = parseLsn((rows[0] as { redo: string }).redo);
    if (at - this.since < Math.max(LEAST_BYTES, free / SHARE)) return;
    log.info({ freeBytes: free }, 'the disk has little free space: a checkpoint lets WAL files be reused');
    await sessions.run('checkpoint');
    this.since = at;
  }
}
