/** api.db in the cluster's directory: this host's copy of the API's keys, and its recent operations. */
import { closeSync, openSync } from 'node:fs';
import path from 'node:path';
import type Database from 'better-sqlite3';
import { homeOf } from '../../cluster/branches/registry/branch-directory.js';
import { DbError } from '../../base/errors.js';
import { openSqlite } from '../../base/sqlite.js';

const FORMAT = 1;

const TABLES = `
  create table api_key (
    id integer primary key,
    name text not null,
    hash blob not null unique,
    is_restricted integer not null,
    created_at text not null,
    expires_at text,
    revoked_at text,
    last_used_at text
  ) strict;
  create unique index api_key_name on api_key (name) where revoked_at is null;
  create table operation (
    number integer primary key,
    id text not null unique,
    key_id integer not null,
    action text not null,
    branch_name text not null,
    branch_id text,
    state text not null,
    error text,
    trace text,
    created_at text not null,
    updated_at text not null
  ) strict;
  create index operation_branch on operation (branch_name);
  pragma user_version = ${FORMAT};`;

/** The keys that other hosts know (shared-keys.ts). */
const TOLD_KEYS = 'create table if not exists told_key (hash blob primary key) strict';

export const apiDatabaseFile = (home: string): string => path.join(home, 'api.db');

/** Creates the file at its first use. Throws CLUSTER_MISSING, CLUSTER_FORMAT. */
export function openApiDatabase(root: string): Database.Database {
  const file = apiDatabaseFile(homeOf(root));
  closeSync(openSync(file, 'a', 0o600));
  const db = openSqlite(file);
  try {
    db.pragma('synchronous = FULL');
    db.transaction(() => {
      const format = db.pragma('user_version', { simple: true }) as number;
      if (format === 0) db.exec(TABLES);
      if (format > FORMAT)
        throw new DbError('CLUSTER_FORMAT', `"${file}" was written by a newer release`, {
          hint: 'Use that release, or a newer one.',
        });
      db.exec(TOLD_KEYS);
    }).immediate();
    return db;
  } catch (err) {
    db.close();
    throw err;
  }
}
