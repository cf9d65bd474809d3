import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { BRANCH_COLUMNS, branchArg } from '../../src/cli/branch-flags.js';
import type { BranchDetails } from '../../src/cluster/branches/list.js';

export default class BranchGet extends ClusterCommand {
  static override summary = 'Show one branch, with its URL.';
  static override description = 'The URL includes the password of a branch that has one of its own.';
  static override examples = ['<%= config.bin %> branch get dev -D ./aurora-data'];
  static override args = branchArg;
  static override flags = {
    ...directoryFlag,
    database: Flags.string({ char: 'd', description: 'another database for the URL', helpValue: 'DBNAME' }),
    role: Flags.string({ description: 'another role for the URL', helpValue: 'ROLE' }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<BranchDetails> {
    const { args, flags } = await this.parse(BranchGet);
    const branch = await this.cluster(flags.pgdata).branches.get(args.name, {
      database: flags.database,
      role: flags.role,
      warn: this.printWarning,
    });
    const lines = BRANCH_COLUMNS.map(({ title, cell }) => [title, cell(branch)] as const);
    lines.push(
      ['directory', branch.directory],
      ['label', branch.label],
      ['url', branch.url ?? '-'],
      ['jdbc', branch.jdbcUrl ?? '-'],
    );
    this.log(
      lines
        .map(([title, text]) => `${title.padEnd(10)}${typeof text === 'string' ? text : text.text}`)
        .join('\n'),
    );
    return branch;
  }
}
