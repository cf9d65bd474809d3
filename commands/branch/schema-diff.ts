import { Args, Flags } from '@oclif/core';
import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { MAIN } from '../../src/cluster/branches/registry/registry.js';
import type { DiffedDatabase } from '../../src/cluster/schema/schema-diff.js';
import { DbError } from '../../src/base/errors.js';

export default class BranchSchemaDiff extends BranchCommand {
  static override summary = 'Show how the schemas of two branches differ.';
  static override description =
    'Prints a patch from the first schema to the second, covering everything that "pg_dump --schema-only --create" shows. Rows and roles are not compared.';
  static override examples = [
    '<%= config.bin %> branch schema-diff main pr-42 -D ./aurora-data',
    '<%= config.bin %> branch schema-diff "main@1 day ago" main --database shop',
  ];
  static override args = {
    from: Args.string({ description: 'BRANCH, or BRANCH@TIME or BRANCH@LSN', required: true }),
    to: Args.string({
      description: 'branch to compare with, in the same form (default: the branch whose directory -D names)',
      ignoreStdin: true,
    }),
  };
  static override flags = {
    ...placeFlags,
    database: Flags.string({
      char: 'd',
      description: 'only this database (default: all)',
      helpValue: 'DBNAME',
    }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<{ databases: DiffedDatabase[] }> {
    const { args, flags } = await this.parse(BranchSchemaDiff);
    const service = (await this.remote(flags)) ?? this.cluster(flags.pgdata).databases;
    if (args.to === undefined && flags.api !== undefined)
      throw new DbError('USAGE_ARGUMENTS', 'missing required argument "to"');
    const to = args.to ?? (await this.cluster(flags.pgdata).branchLocation())?.name ?? MAIN;
    const { databases } = await service.diffSchemas(args.from, to, {
      database: flags.database,
      warn: this.printNotice,
    });
    const patches = databases.map(({ patch }) => patch).join('');
    if (patches === '') this.printNotice('The schemas are the same.');
    else this.log(patches.trimEnd());
    return { databases };
  }
}
