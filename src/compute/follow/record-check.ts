/**
 * The check of each record before the follower stores it. Stored WAL cannot be taken back, so the volume must end before
 * a record that a standby, or storage, would not replay. Then whatever is made from it is complete.
 */
import { assertComplete, timelineAfter } from '../../engine/control/standby-stops.js';
import { DbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { assertReplayable } from '../../engine/redo/index.js';
import { PlainRecord } from '../../engine/redo/plain-record.js';
import { decodeRecord } from '../../engine/wal/decode.js';
import type { RecordSequence } from '../../engine/wal/stream.js';

export const NEW_COPY = 'aurora follow start URL -D NEW_DIR';

export class RecordCheck {
  private readonly plain = new PlainRecord();

  /** `timeline`: that of the last record that has passed. */
  constructor(
    public timeline: number,
    private readonly postgresMajor: number,
  ) {}

  /** Takes the volume's next record. Throws WAL_*, REDO_*, VOLUME_OTHER_POSTGRES. */
  check({ memory, at, length, startLsn, endLsn, postgresMajor }: RecordSequence): void {
    if (postgresMajor !== this.postgresMajor)
      throw new DbError('VOLUME_OTHER_POSTGRES', `the source was upgraded to PostgreSQL ${postgresMajor}`);
    if (this.plain.read(memory.words, at, length, { postgresMajor })) return;
    const raw = memory.bytes.subarray(at, at + length);
    const rec = decodeRecord(raw, startLsn, endLsn, { crc: false, postgresMajor });
    assertReplayable(rec);
    assertComplete(rec);
    this.timeline = timelineAfter(rec, this.timeline);
  }
}

/** The error for the user when the stream has stopped at `end`, the end of the volume's WAL. */
export function refusalOf(cause: DbError, end: Lsn): DbError {
  if (cause.code === 'FOLLOW_DIVERGED') return cause;
  const message = `main stays at ${formatLsn(end)}: ${cause.message}`;
  return new DbError('FOLLOW_REFUSED', message, { reaction: 'usage', hint: hintFor(cause), cause });
}

function hintFor({ code }: DbError): string {
  if (code === 'WAL_LEVEL_MINIMAL' || code === 'VOLUME_OTHER_POSTGRES')
    return `No standby can pass this point. Make a new copy: ${NEW_COPY}`;
  if (code === 'REDO_CUSTOM_RMGR')
    return `Only the extension can replay its records. Remove it from the source, and make a new copy: ${NEW_COPY}`;
  if (code.startsWith('REDO_'))
    return 'A newer release of OpenAurora may know this record, and continues from here.';
  return `If an archive or a standby has this segment intact, put it into pg_wal on the source, and following continues. Otherwise make a new copy: ${NEW_COPY}`;
}
