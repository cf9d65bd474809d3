import { Args, Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { asOfFlag, silentFlag, timeoutFlag } from '../../src/cli/flags/flags.js';
import type { RestoredTable } from '../../src/cluster/restore/of-table.js';
import { localTime } from '../../src/cluster/point-in-time/start.js';
import { DbError } from '../../src/base/errors.js';

export default class TableRestore extends ClusterCommand {
  static override summary = 'Restore a table as it was at a point in time, next to the current one.';
  static override description =
    'The new table has the columns, defaults, constraints, indexes, comments, owner and rows of that time, and its own sequences. It is created completely or not at all, and never replaces another table. Objects that refer to other tables or to code are not copied, and are listed at the end: foreign keys, triggers, policies, rules and privileges. A moment before the history window is read from the backups.';
  static override examples = [
    '<%= config.bin %> table restore mydb public.orders --as-of "10 minutes ago"',
    '<%= config.bin %> table restore mydb orders --as-of "2026-02-01 10:00" --as orders_before -D ./aurora-data',
  ];
  static override enableJsonFlag = true;
  static override args = {
    dbname: Args.string({ ignoreStdin: true, description: 'database', required: true }),
    table: Args.string({
      ignoreStdin: true,
      description: 'table, with its schema or without',
      required: true,
    }),
  };
  static override flags = {
    ...clusterFlag,
    'as-of': asOfFlag('the moment'),
    as: Flags.string({ description: 'name of the new table (default: TABLE_restored)', helpValue: 'NAME' }),
    ...timeoutFlag('seconds to wait for the compute as of that moment'),
    ...silentFlag,
  };

  async run(): Promise<RestoredTable> {
    const { args, flags } = await this.parse(TableRestore);
    const asOf = flags['as-of'];
    if (asOf === undefined)
      throw new DbError('USAGE_MOMENT', '--as-of is required', {
        hint: 'Name the point in time, as in: --as-of "10 minutes ago"',
      });
    const { databases } = this.cluster(flags.pgdata);
    const restored = await databases.restoreTable(args.dbname, args.table, asOf, {
      as: flags.as,
      timeoutMs: flags.timeout * 1000,
      warn: this.printNotice,
    });
    const { table, rows, past, leftOut, publications } = restored;
    if (past.clockWarning !== undefined) this.printNotice(`warning: ${past.clockWarning}`);
    if (publications.length > 0)
      this.printNotice(
        `warning: publication ${publications.join(', ')} includes ${table}. Its rows were not sent, but a change to it stops subscribers that lack the table, and REFRESH PUBLICATION fails there until it is dropped.`,
      );
    if (flags.silent) return restored;
    const last = past.committedAt === null ? '' : `, after the transaction of ${localTime(past.committedAt)}`;
    this.log(`${table}: ${rows} row${rows === 1 ? '' : 's'} as of ${past.lsn}${last}`);
    if (leftOut.length > 0) this.log(`not taken over: ${leftOut.join(', ')}`);
    return restored;
  }
}
