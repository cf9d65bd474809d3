/**
 * The choice of a database for a session that needs none in particular. A user may drop, rename or close any.
 */
import type pg from 'pg';
import { OUR_SESSION_SETTINGS, sessionOptions } from './session-settings.js';

/**
 * template1 comes second, because a CREATE DATABASE that copies it waits while a session is connected to it.
 */
const USUAL = ['postgres', 'template1'];
/**
 * SQLSTATEs of a database that is not there (invalid_catalog_name) or takes no connections
 * (object_not_in_prerequisite_state).
 */
const NOT_THIS_DATABASE = new Set(['3D000', '55000']);

/** The SQLSTATE of PostgreSQL's error, also when that is the cause of this one. */
export function sqlstateOf(err: unknown): string | null {
  if (!(err instanceof Error)) return null;
  const { severity, code } = err as Partial<pg.DatabaseError>;
  return severity !== undefined && code !== undefined ? code : sqlstateOf(err.cause);
}

/**
 * Connects to the first database that accepts it. `lookUp` names one if the usual ones do not. Throws as
 * `connect`.
 */
export async function inSomeDatabase<T>(
  connect: (database: string) => Promise<T>,
  lookUp: () => Promise<string>,
): Promise<T> {
  let refusal: unknown;
  for (const database of USUAL)
    try {
      return await connect(database);
    } catch (err) {
      if (!NOT_THIS_DATABASE.has(sqlstateOf(err) ?? '')) throw err;
      refusal ??= err;
    }
  // The lookup needs rights that a role may lack; the refusal says more then.
  return connect(await lookUp().catch(() => Promise.reject(refusal)));
}

/**
 * Asks a physical WAL sender, which needs no database itself, for one that accepts connections
 * (preload/clients/logins.c). Throws PostgreSQL's error.
 */
export async function openDatabase(server: pg.ClientConfig): Promise<string> {
  const { default: driver } = await import('pg');
  const config = { ...server, replication: 'true', options: sessionOptions(OUR_SESSION_SETTINGS) };
  const client = new driver.Client(config);
  client.on('error', () => undefined); // the call that it breaks throws
  await client.connect();
  try {
    const { rows } = await client.query<{ 'aurora.database': string }>('SHOW aurora.database');
    return rows[0]!['aurora.database'];
  } finally {
    await client.end();
  }
}
