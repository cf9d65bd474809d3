/**
 * Advances the follower's slot during the first copy, so that max_slot_wal_keep_size does not invalidate it. The
 * backup has its own slot and brings its own WAL. pg_basebackup cannot use ours: it reads past the backup's end, and
 * would release WAL that the follower needs.
 */
import type pg from 'pg';
import type { Source } from '../../compute/replication/source.js';
import { openSession } from '../../compute/settings/source-session.js';
import { errorMessage } from '../../base/errors.js';
import { pause } from '../../base/timers.js';

const EVERY_MS = 1000;
const RETRY_MS = 10_000;

/** In these phases the backup has not written its last record, so an earlier position lies before its end. */
const ADVANCE = `select pg_replication_slot_advance($1::text::name, $2) where exists (
  select from pg_stat_progress_basebackup join pg_stat_activity using (pid) where application_name = $1 and phase in
    ('waiting for checkpoint to finish', 'estimating backup size', 'streaming database files'))`;

/** `backup` must use the slot's name as its application_name. */
export async function advancingSlot<T>(
  source: Source,
  warn: (line: string) => void,
  backup: () => Promise<T>,
): Promise<T> {
  const done = new AbortController();
  const advancing = advance(source, warn, done.signal);
  try {
    return await backup();
  } finally {
    done.abort();
    await advancing;
  }
}

/** Never throws: most copies end in time without it. */
async function advance(source: Source, warn: (line: string) => void, done: AbortSignal): Promise<void> {
  for (let failures = 0; await pause(failures === 0 ? EVERY_MS : RETRY_MS, done); failures++) {
    let client: pg.Client | undefined;
    try {
      client = await openSession(source);
      do {
        const { rows } = await client.query<{ lsn: string }>('select pg_current_wal_flush_lsn() as lsn');
        await client.query(ADVANCE, [source.slot, rows[0]!.lsn]);
      } while (await pause(EVERY_MS, done));
    } catch (err) {
      if (failures === 0)
        warn(`warning: could not advance slot "${source.slot}" during the copy: ${errorMessage(err)}`);
    } finally {
      await client?.end();
    }
  }
}
