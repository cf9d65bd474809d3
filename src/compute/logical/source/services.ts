/** What differs between managed services: the names of their own objects, and the words in which their users change things. */
import { identifier, type Session } from '../sessions/session.js';

export interface Service {
  readonly name: string;
  /** Patterns of the names that are left out; "*" stands for any text. */
  readonly roles: readonly string[];
  readonly extensions: readonly string[];
  readonly schemas: readonly string[];
  /** A role that may publish tables which it does not own. */
  readonly publisher?: string;
  /** What its users must know before they follow it. */
  readonly risk?: string;
  /** Each completes a sentence after a colon. */
  readonly enableLogical: string;
  allowReplication(role: string): string;
  changeSetting(setting: string): string;
}

const PLAIN: Service = {
  name: 'PostgreSQL',
  roles: [],
  extensions: [],
  schemas: [],
  enableLogical: 'run ALTER SYSTEM SET wal_level = logical, and restart the server',
  allowReplication: (role) => `run ALTER ROLE ${identifier(role)} REPLICATION`,
  changeSetting: (setting) => `change ${setting} with ALTER SYSTEM`,
};

/** By a role that only that service has. */
const SERVICES: Readonly<Record<string, Service>> = {
  rds_superuser: {
    name: 'RDS',
    roles: ['rds_*', 'rdsadmin', 'rdsrepladmin', 'rdstopmgr', 'rdsproxyadmin', 'rdswriteforwarduser'],
    extensions: ['aws_*', 'rds_*', 'apg_plan_mgmt', 'aurora_stat_utils', 'pg_transport', 'log_fdw'],
    schemas: ['aws_commons', 'aws_lambda', 'aws_ml', 'aws_s3', 'apg_plan_mgmt', 'rds_tools'],
    enableLogical:
      'set rds.logical_replication to 1 in the parameter group (with Aurora, that of the cluster), and reboot the instance',
    allowReplication: (role) =>
      `run GRANT rds_replication TO ${identifier(role)}, and log in with a password instead of IAM`,
    changeSetting: (setting) => `change ${setting} in the parameter group`,
  },
  cloudsqlsuperuser: {
    ...PLAIN,
    name: 'Cloud SQL',
    roles: ['cloudsql*'],
    extensions: ['google_*'],
    schemas: ['google_ml', 'google_vacuum_mgmt'],
    enableLogical: 'set the flag cloudsql.logical_decoding to on, which restarts the instance',
    changeSetting: (setting) => `change the database flag ${setting}`,
  },
  supabase_admin: {
    ...PLAIN,
    name: 'Supabase',
    publisher: 'postgres',
    roles: ['supabase_*', 'authenticator', 'dashboard_user', 'pgbouncer', 'pgsodium_*'],
    extensions: ['supabase_vault', 'pg_graphql', 'pg_net', 'pgsodium'],
    schemas: [
      ...['_realtime', 'graphql', 'graphql_public', 'net', 'pgbouncer', 'pgsodium', 'pgsodium_masks'],
      ...['realtime', 'supabase_functions', 'vault'],
    ],
    allowReplication: () => 'connect as "postgres", by the direct connection and not the pooler',
    changeSetting: (setting) => `change ${setting} with "supabase postgres-config update"`,
  },
  azure_pg_admin: {
    ...PLAIN,
    name: 'Azure',
    roles: ['azure_*', 'azuresu', 'replication'],
    extensions: ['azure', 'azure_*', 'pgaadauth'],
    schemas: ['azure_ai', 'azure_cognitive', 'azure_ml', 'azure_openai', 'azure_storage'],
    enableLogical: 'set the server parameter wal_level to logical, and restart the server',
    changeSetting: (setting) => `change the server parameter ${setting}`,
  },
  neon_superuser: {
    name: 'Neon',
    risk: 'Neon drops a slot that has been idle for about 40 hours, so after a longer stop of this cluster all tables are copied again',
    roles: ['neon_*', 'cloud_admin'],
    extensions: ['neon', 'neon_*'],
    schemas: ['neon', 'neon_migration'],
    enableLogical: "enable logical replication in the project's settings",
    allowReplication: () => 'use a role that was made in the console, and the address without "-pooler"',
    changeSetting: (setting) => `ask the service to change ${setting}`,
  },
};

export async function serviceOf(source: Session): Promise<Service> {
  const roles = (await source.query('select rolname from pg_roles')).flat();
  return Object.entries(SERVICES).find(([role]) => roles.includes(role))?.[1] ?? PLAIN;
}

/** A regular expression, for JavaScript and for PostgreSQL, that matches whole names by any of the patterns. */
export function expressionOf(patterns: readonly string[]): string {
  const each = patterns.map((text) => text.replace(/[\\^$.|?+()[\]{}]/g, '\\$&').replaceAll('*', '.*'));
  return `^(?:${each.join('|')})$`;
}

export const matches = (patterns: readonly string[], name: string): boolean =>
  patterns.length > 0 && new RegExp(expressionOf(patterns), 's').test(name);
