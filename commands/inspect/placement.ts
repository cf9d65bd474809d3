import { Args, Flags } from '@oclif/core';
import { AuroraCommand, clusterFlag } from '../../src/cli/command.js';
import { timeoutFlag } from '../../src/cli/flags/flags.js';
import { defaultServer } from '../../src/cluster/default-server.js';
import type { InspectedRelation } from '../../src/inspect/page/relation.js';
import { placementText } from '../../src/inspect/placement/print.js';
import { inspectPlacement } from '../../src/inspect/placement/inspect.js';
import type { PlacementReport } from '../../src/inspect/placement/report.js';
import { promptPassword, terminalProgress } from '../../src/terminal/progress.js';

export default class InspectPlacement extends AuroraCommand {
  static override summary = 'Show which storage nodes hold which pages, and the moves in progress.';
  static override description = `In a spread cluster (see "aurora storage configure --copies"), pages are divided into groups, and each group is on a few nodes. For each node this shows the groups that it holds, its share, and what it is copying or deleting. Sizes are those of one branch's tables and indexes, without history or compression; copies and moves are counted over all branches.

With RELATION, it also shows where each stripe of that table or index is. Exit status: 0, or 1 if --wait times out.`;
  static override examples = [
    '<%= config.bin %> inspect placement -D ./aurora-data',
    '<%= config.bin %> inspect placement -D ./aurora-data --wait --timeout 600',
    '<%= config.bin %> inspect placement -D ./aurora-data --db mydb public.accounts',
  ];
  static override args = {
    relation: Args.string({ ignoreStdin: true, description: 'name of a table or index, or SPC/DB/REL' }),
  };
  static override flags = {
    ...clusterFlag,
    db: Flags.string({ description: 'database of the relation', env: 'PGDATABASE', helpValue: 'NAME' }),
    groups: Flags.boolean({ description: 'also list every group' }),
    wait: Flags.boolean({
      char: 'w',
      description: 'first wait until no move is left and no group lacks copies',
    }),
    ...timeoutFlag('with --wait: seconds to wait', 3600),
  };
  static override enableJsonFlag = true;

  async run(): Promise<PlacementReport> {
    const { args, flags } = await this.parse(InspectPlacement);
    const root = this.requireCluster(flags.pgdata);
    const relation = args.relation === undefined ? undefined : await resolved(root, args.relation, flags.db);
    const progress = terminalProgress(this.printNotice);
    let total = 0;
    const onWait = (groupsLeft: number): void => {
      total = Math.max(total, groupsLeft);
      if (total > 0)
        progress.report({ what: 'moving pages', done: total - groupsLeft, total, unit: 'groups' });
    };
    const { report, home } = await inspectPlacement(root, {
      groups: flags.groups,
      relation,
      wait: flags.wait ? { timeoutMs: 1000 * flags.timeout, onWait } : undefined,
    }).finally(() => progress.end());
    this.log(placementText(report, home, process.stdout.columns || 80));
    return report;
  }
}

async function resolved(
  root: string,
  name: string,
  database: string | undefined,
): Promise<InspectedRelation> {
  const { resolveRelation } = await import('../../src/inspect/page/relation.js');
  return resolveRelation(name, defaultServer(root)!, database, () => promptPassword('Password: '));
}
