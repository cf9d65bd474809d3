/**
 * The operations of a ClusterManager on databases and their contents. Those that read an earlier state start a
 * point-in-time compute, which is stopped when they return.
 */
import type { Database } from '../catalog/databases.js';
import type { InUse } from '../catalog/in-use.js';
import type { RestoredTable } from '../restore/of-table.js';
import type { DiffedDatabase } from '../schema/schema-diff.js';
import { begin, type OperationOptions, type Scope } from './operation.js';

export interface SchemaDiffOptions extends Omit<OperationOptions, 'timeoutMs'> {
  /** Default: all databases that accept connections, except templates. */
  readonly database?: string;
  /** Leave out subscriptions and user mappings, which may contain passwords. */
  readonly withoutSecrets?: boolean;
}

export interface SchemaDiff {
  /** One entry for each database that was compared, whether or not it differs. */
  readonly databases: DiffedDatabase[];
}

export interface TableRestoreOptions extends OperationOptions {
  /** The name of the new table. Default: the old name, followed by `_restored`. */
  readonly as?: string;
}

export class Databases {
  constructor(private readonly scope: Scope) {}

  /**
   * Lists databases and roles, without templates, predefined roles, and those of initdb that nothing uses. This
   * and the next four need a server that runs or sleeps.
   */
  async inUse(): Promise<InUse> {
    return (await import('../catalog/in-use.js')).listInUse(this.scope.root);
  }

  /** A template counts too. Throws DATABASE_UNKNOWN. */
  async assertExists(name: string): Promise<void> {
    const { defaultServer } = await import('../default-server.js');
    await (await import('../catalog/databases.js')).assertDatabase(defaultServer(this.scope.root)!, name);
  }

  /** Throws DATABASE_UNKNOWN. */
  async get(name: string): Promise<Database> {
    return (await import('../catalog/databases.js')).getDatabase(this.scope.root, name);
  }

  /** Throws DATABASE_EXISTS, ROLE_UNKNOWN. */
  async create(name: string, owner: string): Promise<Database> {
    return (await import('../catalog/databases.js')).createDatabase(this.scope.root, name, owner);
  }

  /** Ends its sessions, and drops it. Throws DATABASE_UNKNOWN. */
  async delete(name: string): Promise<Database> {
    return (await import('../catalog/databases.js')).dropDatabase(this.scope.root, name);
  }

  /** Returns one of the texts that diffSchemas() compares. Throws as that does. */
  async dumpSchema(
    branch: string,
    database: string,
    options: Omit<SchemaDiffOptions, 'database'> = {},
  ): Promise<string> {
    const { root, warn, cancellation } = begin(this.scope, options);
    const { schemaOf } = await import('../schema/schema-diff.js');
    const { withoutSecrets = false } = options;
    return schemaOf(branch, database, { root, withoutSecrets, cancellation, warn: prefixed(warn) });
  }

  /**
   * Compares the schemas of two branches, each given as BRANCH, BRANCH@TIME or BRANCH@LSN. A stopped branch is
   * started; cancelling undoes only that start. Throws BRANCH_UNKNOWN, CLUSTER_NOT_RUNNING, MOMENT_*,
   * DATABASE_UNKNOWN, SQL_FAILED, CLUSTER_NO_PROGRAM.
   */
  async diffSchemas(from: string, to: string, options: SchemaDiffOptions = {}): Promise<SchemaDiff> {
    const { root, warn, cancellation } = begin(this.scope, options);
    const { schemaDiff } = await import('../schema/schema-diff.js');
    const { database = null, withoutSecrets = false } = options;
    const wanted = { root, from, to, database, withoutSecrets };
    return { databases: await schemaDiff({ ...wanted, cancellation, warn: prefixed(warn) }) };
  }

  /**
   * Copies a table as of a time or an LSN into a new table of the same database, in one transaction. A moment
   * before the history window is restored from the backups, which can be cancelled, and has no time limit. Throws
   * CLUSTER_NO_TABLE, CLUSTER_TABLE_EXISTS, USAGE_TABLE, MOMENT_*, BACKUP_*, SQL_FAILED.
   */
  async restoreTable(
    database: string,
    table: string,
    asOf: string,
    options: TableRestoreOptions = {},
  ): Promise<RestoredTable> {
    const { root, timeoutMs, progress, warn } = begin(this.scope, options);
    const { restoreTable } = await import('../restore/of-table.js');
    const { as, signal } = options;
    return restoreTable({
      root,
      database,
      table,
      asOf,
      as,
      signal,
      timeoutMs,
      progress,
      warn: prefixed(warn),
    });
  }
}

function prefixed(warn: (line: string) => void): (line: string) => void {
  return (line) => warn(`warning: ${line}`);
}
