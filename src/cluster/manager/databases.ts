/**
 * The operations of a ClusterManager on databases and their contents. Those that read an earlier state start a
 * point-in-time compute, which is stopped when they return.
 */
import type { Database } from '../catalog/databases.js';
import type { InUse } from '../catalog/in-use.js';
import type { Operation } from '../operation/operation.js';
import type { RestoredTable, RestoreTableOptions } from '../restore/of-table.js';
import type { DiffedDatabase, DiffOptions } from '../schema/schema-diff.js';
import { begin, type OperationOptions, type OptionsOf, type Scope } from './operation.js';

export type SchemaDiffOptions = Omit<OptionsOf<DiffOptions, 'from' | 'to'>, 'timeoutMs'>;

export interface SchemaDiff {
  /** One entry for each database that was compared, whether or not it differs. */
  readonly databases: DiffedDatabase[];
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
    return (await import('../schema/schema-diff.js')).schemaOf(branch, database, this.begin(options));
  }

  /**
   * Compares the schemas of two branches, each given as BRANCH, BRANCH@TIME or BRANCH@LSN. A stopped branch is
   * started; cancelling undoes only that start. Throws BRANCH_UNKNOWN, CLUSTER_NOT_RUNNING, MOMENT_*,
   * DATABASE_UNKNOWN, SQL_FAILED, CLUSTER_NO_PROGRAM.
   */
  async diffSchemas(from: string, to: string, options: SchemaDiffOptions = {}): Promise<SchemaDiff> {
    const { schemaDiff } = await import('../schema/schema-diff.js');
    return { databases: await schemaDiff({ ...this.begin(options), from, to }) };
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
    options: OptionsOf<RestoreTableOptions, 'database' | 'table' | 'asOf'> = {},
  ): Promise<RestoredTable> {
    const { restoreTable } = await import('../restore/of-table.js');
    return restoreTable({ ...this.begin(options), database, table, asOf });
  }

  /** The warnings of a point-in-time compute come without a prefix, because psql adds its own. */
  private begin<Options extends OperationOptions>(options: Options): Options & Operation {
    return begin(this.scope, { ...options, warn: (line: string) => options.warn?.(`warning: ${line}`) });
  }
}
