/** Listing, creating and dropping the databases of a running server. */
import pg from 'pg';
import { DbError } from '../../base/errors.js';
import type { DefaultServer } from '../../pgwire/client/options.js';
import type { Wire } from '../../pgwire/client/wire.js';
import { assertIdentifier } from '../branches/passwords/own-password.js';
import { inSession } from '../computes/own-session.js';
import { sql, stopConverting } from '../computes/wire-sql.js';
import { defaultServer } from '../default-server.js';
import { roleNamed } from './roles.js';
import { inCatalog } from './session.js';

export interface Database {
  readonly oid: number;
  readonly name: string;
  readonly owner: string;
}

export function getDatabase(root: string, name: string): Promise<Database> {
  return inCatalog(root, (wire) => databaseNamed(wire, name));
}

export function createDatabase(root: string, name: string, owner: string): Promise<Database> {
  assertIdentifier('database', name);
  return inCatalog(root, async (wire) => {
    await roleNamed(wire, owner);
    if ((await databasesOf(wire)).some((other) => other.name === name))
      throw new DbError('DATABASE_EXISTS', `database "${name}" already exists`);
    await sql(wire, `create database ${pg.escapeIdentifier(name)} owner ${pg.escapeIdentifier(owner)}`);
    return databaseNamed(wire, name);
  });
}

export async function dropDatabase(root: string, name: string): Promise<Database> {
  const database = await getDatabase(root, name);
  // A session cannot drop the database that it is connected to.
  await inSession(defaultServer(root)!, name === 'postgres' ? 'template1' : null, (wire) =>
    sql(wire, `drop database ${pg.escapeIdentifier(name)} with (force)`),
  );
  return database;
}

export async function databasesOf(wire: Wire): Promise<Database[]> {
  const rows = await sql(
    wire,
    'select oid, datname, pg_get_userbyid(datdba) from pg_database where not datistemplate order by datname',
  );
  return rows.map(([oid, name, owner]) => ({ oid: Number(oid), name: name!, owner: owner! }));
}

async function databaseNamed(wire: Wire, name: string): Promise<Database> {
  const database = (await databasesOf(wire)).find((one) => one.name === name);
  if (database) return database;
  throw unknown(name);
}

/** Unlike getDatabase(), it accepts a template. Throws DATABASE_UNKNOWN. */
export async function assertDatabase(server: DefaultServer, name: string): Promise<void> {
  const rows = await inSession(server, null, async (wire) => {
    await stopConverting(wire);
    return sql(wire, 'select datname from pg_database');
  });
  if (!rows.some(([one]) => one === name)) throw unknown(name);
}

function unknown(name: string): DbError {
  return new DbError('DATABASE_UNKNOWN', `database "${name}" does not exist`);
}
