/**
 * The format of a storage node's identity.db. Formats 1 to 6 named the newest feature that the node had used, and 4 was
 * the only record of a WAL directory.
 */
import type Database from 'better-sqlite3';
import { INVALID_LSN } from '../engine/lsn.js';
import { WHOLE, type Condition } from '../engine/repair/condition.js';

export const IDENTITY_FORMAT = 7;
const FORMAT_WAL_DIRECTORY = 4;

/** Releases before 0.13 read and wrote only the two flags, so those decide if a row has a condition too. */
interface EarlierBranchRow {
  readonly condition?: Condition;
  readonly inRepair?: boolean;
  readonly lacksVote?: true;
}

/** Call it within a transaction, so that a crash leaves either format. */
export function migrateIdentity(db: Database.Database, format: number): void {
  if (format === IDENTITY_FORMAT) return;
  const put = (key: string, value: unknown): void =>
    void db.prepare('INSERT OR REPLACE INTO identity VALUES (?, ?)').run(key, JSON.stringify(value));
  const rows = db.prepare<[], { key: string; value: string }>('SELECT key, value FROM identity').all();
  if (format === FORMAT_WAL_DIRECTORY) put('walDirectory', true);
  // Without a record of the last scrub, one is due.
  if (!rows.some(({ key }) => key === 'scrub')) put('scrub', { atMs: 0, comparedLsn: INVALID_LSN });
  for (const { key, value } of rows)
    if (key.startsWith('branch ')) put(key, withCondition(JSON.parse(value) as EarlierBranchRow));
  put('formatVersion', IDENTITY_FORMAT);
}

function withCondition({ inRepair, lacksVote, ...row }: EarlierBranchRow): EarlierBranchRow {
  if (!row.condition && !inRepair && !lacksVote) return row;
  const [pages, vote] = [inRepair ? 'lacking' : 'whole', lacksVote ? 'lost' : 'kept'] as const;
  return { ...row, condition: { ...WHOLE, ...row.condition, pages, vote } };
}
