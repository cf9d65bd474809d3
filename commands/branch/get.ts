import { Flags } from '@oclif/core';
import { BranchCommand, placeFlags } from '../../src/cli/branch-command.js';
import { BRANCH_COLUMNS, branchArg } from '../../src/cli/flags/branch-flags.js';
import type { BranchDetails } from '../../src/cluster/branches/list/list.js';

export default class BranchGet extends BranchCommand {
  static override summary = 'Show one branch, with its URL.';
  static override description = 'The URL includes the password of a branch that has one of its own.';
  static override examples = ['<%= config.bin %> branch get dev -D ./aurora-data'];
  static override args = branchArg;
  static override flags = {
    ...placeFlags,
    database: Flags.string({ char: 'd', description: 'another database for the URL', helpValue: 'DBNAME' }),
    role: Flags.string({ description: 'another role for the URL', helpValue: 'ROLE' }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<BranchDetails> {
    const { args, flags } = await this.parse(BranchGet);
    const service = await this.branches(flags);
    const branch = await service.get(args.name, {
      database: flags.database,
      role: flags.role,
      warn: this.printNotice,
    });
    const lines = BRANCH_COLUMNS.map(({ title, cell }) => [title, cell(branch)] as const);
    lines.push(
      ['directory', branch.directory],
      ['label', branch.label],
      ...(branch.allowedDestinations ? [['allowed', branch.allowedDestinations.join(', ')] as const] : []),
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
