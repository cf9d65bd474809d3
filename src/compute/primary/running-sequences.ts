/**
 * Logs the exact values of sequences while PostgreSQL runs, so that a branch continues them as a copied database would.
 * setval() to the present value does that, and makes the next nextval() log again, so a crash still repeats no value.
 * A lock keeps nextval() from coming between the reading and the setting. A sequence that is in use is left alone.
 */
import type pg from 'pg';
import { parseLsn, type Lsn } from '../../engine/lsn.js';
import type { SequencesAhead } from '../../engine/wal/sequences-ahead.js';
import type { VolumeSessions } from '../postgres/sessions.js';

/** Sequences that are locked at once: the default of max_locks_per_transaction. */
const LOCKS_MAX = 64;

/** Files whose sequences were exact at an LSN, or were no sequences any more. */
interface Settled {
  readonly database: number;
  readonly files: readonly number[];
  readonly at: Lsn;
}

/** Returns when a write quorum has the values. Throws as VolumeSessions.run(). */
export async function logExactSequences(sessions: VolumeSessions, ahead: SequencesAhead): Promise<void> {
  const oids = ahead.databaseOids;
  if (oids.length === 0) return;
  const databases = (await sessions.run(
    `select oid, datname, datallowconn and datconnlimit <> -2 as is_open, pg_current_wal_insert_lsn() as at from pg_database`,
  )) as { oid: number; datname: string; is_open: boolean; at: string }[];
  const settled: Settled[] = [];
  for (const database of oids) {
    const files = ahead.filesOf(database);
    const found = databases.find(({ oid }) => oid === database);
    if (!found) settled.push({ database, files, at: parseLsn(databases[0]!.at) });
    else if (found.is_open)
      settled.push(...(await sessions.inSession((client) => logIn(client, database, files), found.datname)));
  }
  // Afterwards `ahead` has seen the records of setval() too.
  await sessions.logMessage('aurora.sequences', Buffer.alloc(0));
  for (const { database, files, at } of settled) ahead.settle(database, files, at);
}

async function logIn(client: pg.Client, database: number, files: readonly number[]): Promise<Settled[]> {
  const isLogged = `relkind = 'S' and relpersistence = 'p'`;
  const [before, { rows: sequences }] = (await client.query(
    `select pg_current_wal_insert_lsn() as at;
     select oid, relfilenode from pg_class where ${isLogged} and relfilenode = any('{${files.join()}}')`,
  )) as unknown as [pg.QueryResult<{ at: string }>, pg.QueryResult<{ oid: number; relfilenode: number }>];
  const existing = new Set(sequences.map(({ relfilenode }) => relfilenode));
  const settled = [
    { database, files: files.filter((file) => !existing.has(file)), at: parseLsn(before.rows[0]!.at) },
  ];
  for (let i = 0; i < sequences.length; i += LOCKS_MAX) {
    const wanted = sequences.slice(i, i + LOCKS_MAX).map(({ oid }) => oid);
    // One query, so that the locks never wait for this process. A commit would become the volume's newest.
    // An unused sequence has no last value, and is exact. See preload/wal/sequence-locks.h for the NOTIFY.
    const [, , set, after] = (await client.query(
      `begin;
       notify "aurora lock", '${wanted.join(' ')}';
       select relfilenode, setval(oid, pg_sequence_last_value(oid)) from pg_class
         where ${isLogged} and oid = any(string_to_array(current_setting('aurora.locked'), ' ')::oid[]);
       select pg_current_wal_insert_lsn() as at;
       rollback`,
    )) as unknown as [
      unknown,
      unknown,
      pg.QueryResult<{ relfilenode: number }>,
      pg.QueryResult<{ at: string }>,
    ];
    settled.push({
      database,
      files: set.rows.map(({ relfilenode }) => relfilenode),
      at: parseLsn(after.rows[0]!.at),
    });
  }
  return settled;
}
