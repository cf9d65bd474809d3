import { Args, Flags } from '@oclif/core';
import { AuroraCommand, clusterFlag } from '../../src/cli/command.js';
import { defaultServer } from '../../src/cluster/default-server.js';
import { promptPassword, terminalProgress } from '../../src/terminal/progress.js';
import { lsnFlag } from '../../src/cli/flags/inspect-flags.js';
import { relationReport, relationText, type RelationReport } from '../../src/inspect/page/relation-report.js';
import { resolveRelation } from '../../src/inspect/page/relation.js';

export default class InspectRelation extends AuroraCommand {
  static override summary = 'Show a relation in storage: forks, blocks, versions and bytes per node.';
  static override description =
    "Versions are full pages (images) and the changes on top of them, from the requested LSN back to the start of the node's history. Bytes are counted before compression. Every node scans all pages that it holds, which takes a while for a large relation. RELATION is a name, which PostgreSQL resolves, or SPC/DB/REL in numbers, which needs only running storage nodes.";
  static override examples = [
    '<%= config.bin %> inspect relation -D ./aurora-data --db mydb public.accounts',
    '<%= config.bin %> inspect relation -D ./aurora-data 1663/5/1259 --node 1 --json',
  ];
  static override args = {
    relation: Args.string({
      ignoreStdin: true,
      description: 'name of a table, index or sequence, or SPC/DB/REL',
      required: true,
    }),
  };
  static override flags = {
    ...clusterFlag,
    lsn: lsnFlag({ description: 'as of this LSN (default: now)' }),
    db: Flags.string({ description: 'database of the relation', env: 'PGDATABASE', helpValue: 'NAME' }),
    node: Flags.string({ description: 'only on this storage node', helpValue: 'N' }),
  };
  static override enableJsonFlag = true;

  async run(): Promise<RelationReport> {
    const { args, flags } = await this.parse(InspectRelation);
    const root = this.requireCluster(flags.pgdata);
    const server = defaultServer(root)!;
    const relation = await resolveRelation(args.relation, server, flags.db, () =>
      promptPassword('Password: '),
    );
    const progress = terminalProgress(this.printNotice);
    const onProgress = (done: number, total: number): void =>
      progress.report({ what: 'counting versions', done, total, unit: 'pages' });
    const report = await relationReport(root, relation, { ...flags, onProgress }).finally(() =>
      progress.end(),
    );
    this.log(relationText(report, process.stdout.columns || 80));
    return report;
  }
}
