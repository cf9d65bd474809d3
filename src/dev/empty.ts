/** Removes the data of a branch, so that it is as in a new project. */
import pg from 'pg';
import type { Connection } from '../cluster/branches/url.js';
import { inSession } from '../cluster/computes/own-session.js';
import { sql } from '../cluster/computes/wire-sql.js';
import type { DefaultServer } from '../pgwire/client/options.js';

const HAS_OBJECTS = `select from pg_depend where objid >= 16384 union all select from pg_default_acl limit 1`;

/** In an attached cluster, the roles and the other databases are the parent's, and stay. Throws SQL_FAILED. */
export async function makeEmpty(server: DefaultServer, url: Connection, isAttached: boolean): Promise<void> {
  const run = (database: string, ...statements: string[]): Promise<string[]> =>
    inSession(server, database, async (wire) => {
      const results = [];
      for (const statement of statements) results.push(...(await sql(wire, statement)));
      return results.map(([value]) => value!);
    });
  const [name, owner] = [url.database, url.role].map(pg.escapeIdentifier);
  const drop = (database: string): string => `drop database if exists ${database} with (force)`;
  const create = `create database ${name} owner ${owner}`;
  if (isAttached) return void (await run('template1', drop(name!), create));
  const others = `select quote_ident(datname) from pg_database where datname not in ('template0', 'template1', 'postgres')`;
  const dropAny = (one: string): string[] => [`alter database ${one} is_template false`, drop(one)];
  await run('template1', ...(await run('template1', others)).flatMap(dropAny));
  for (const [one, other] of [
    ['postgres', 'template1'],
    ['template1', 'postgres'],
  ] as const) {
    const exists = (await run(other, `select from pg_database where datname = '${one}'`)).length > 0;
    if (exists && (await run(one, HAS_OBJECTS)).length === 0) continue;
    const again = `create database ${one} template template0 is_template ${one === 'template1'}`;
    await run(other, ...(exists ? dropAny(one) : []), again);
  }
  const roles = (
    await run('postgres', 'select quote_ident(rolname) from pg_roles where oid >= 16384')
  ).join();
  if (roles !== '') {
    for (const database of ['template1', 'postgres'])
      await run(database, `reassign owned by ${roles} to ${owner}`, `drop owned by ${roles}`);
    await run('postgres', `drop role ${roles}`);
  }
  await run('postgres', `alter role ${owner} reset all`, 'alter role all reset all', create);
}
