/** A PostgreSQL that imitates a managed service: its user is no superuser, and has only the rights that the service documents. */
import { existsSync } from 'node:fs';
import { guardStatements } from '../../src/compute/logical/source/publication.js';
import { keptDir } from '../../src/postgres/caches.js';
import { makeEnvironment } from '../../src/postgres/conda.js';
import { condaTool, environmentIn } from '../../src/postgres/machine.js';
import { PASSWORD, startFollowedServer, type FollowedServer } from '../helpers/followed-server.js';
import { testPostgres } from '../helpers/major.js';

export const DATABASE = 'shop';
export const env = { PGPASSWORD: PASSWORD };

const USER = 'create role replicator login createdb createrole replication';
/** The role "replicator" stands for the service's first user. */
export const SERVICES = {
  // The real one has REPLICATION by its membership in rds_replication.
  rds: [
    'create role rdsadmin superuser; create role rds_superuser in role pg_monitor, pg_signal_backend, pg_read_all_data',
    'create role rds_replication',
    `${USER} in role rds_superuser, rds_replication`,
    `create database ${DATABASE} owner replicator`,
  ],
  'cloud-sql': [
    'create role cloudsqladmin superuser; create role cloudsqlsuperuser createdb createrole in role pg_monitor',
    `${USER} in role cloudsqlsuperuser`,
    `create database ${DATABASE} owner cloudsqlsuperuser`,
  ],
  azure: [
    'create role azuresu superuser login; create role replication login replication; create role azure_pg_admin in role pg_monitor',
    `${USER} in role azure_pg_admin`,
    `create database ${DATABASE} owner azure_pg_admin`,
  ],
  supabase: [
    'create role supabase_admin superuser; create role anon; create role authenticator in role anon',
    `${USER} bypassrls in role anon, pg_monitor, pg_read_all_data, pg_signal_backend`,
    `create database ${DATABASE} owner replicator`,
  ],
};
export type ServiceName = keyof typeof SERVICES;

export interface ManagedSource {
  readonly server: FollowedServer;
  /** Of the database, without the password. */
  readonly url: string;
  /** Runs statements as the service's user, and returns the rows of the last. */
  sql(text: string): Promise<Record<string, unknown>[]>;
  /** Creates the event triggers for that user. The services let it do so itself, which plain PostgreSQL cannot. */
  allowGuard(slot: string): Promise<void>;
}

/** The version that SOURCE_MAJOR chooses, if it is set. versions.ts sets each older one in turn. */
export function sourceMajor(): number | undefined {
  const given = process.env['SOURCE_MAJOR'];
  if (given === undefined) return undefined;
  if (/^[1-9]\d$/.test(given)) return Number(given);
  throw new Error(`SOURCE_MAJOR must be a major version of PostgreSQL, such as 16, not "${given}"`);
}

/** The programs of a major version: SOURCE_BINDIR_14 and the like, or those of conda-forge. */
export async function bindirOf(major: number): Promise<string | undefined> {
  const { version, runAs } = await testPostgres();
  if (major === Number.parseInt(version, 10)) return undefined;
  const given = process.env[`SOURCE_BINDIR_${major}`];
  if (given) return given;
  const dir = await keptDir(runAs);
  if (existsSync(environmentIn(dir, major))) return environmentIn(dir, major);
  const tool = condaTool();
  if (tool === null) throw new Error(`install micromamba, or set SOURCE_BINDIR_${major}`);
  return makeEnvironment(tool, dir, major);
}

export async function startManagedSource(service: ServiceName, major?: number): Promise<ManagedSource> {
  const bindir = major === undefined ? undefined : await bindirOf(major);
  const server = await startFollowedServer({ bindir, settings: { wal_level: 'logical' } }, SERVICES[service]);
  return {
    server,
    url: server.url.replace('/postgres?', `/${DATABASE}?`),
    sql: (text) => server.sql(`set session authorization replicator; ${text}`, DATABASE),
    async allowGuard(slot) {
      const owned = `alter schema ${slot} owner to replicator; alter function ${slot}.guard owner to replicator`;
      await server.sql(`${guardStatements(slot)}; ${owned}`, DATABASE);
    },
  };
}
