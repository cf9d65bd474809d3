import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { computeNameArg } from '../../src/cli/flags/flags.js';
import { computeTable, pointInTimeTable } from '../../src/cli/output/compute-table.js';
import type { ComputeReport } from '../../src/cluster/status/status.js';
import { printable } from '../../src/base/printable.js';

/** As pg_ctl status: the server does not run. */
const EXIT_NOT_RUNNING = 3;

export default class ComputeStatus extends ClusterCommand {
  static override summary = 'Show whether one compute runs, its role and how far behind it is.';
  static override description = 'Exit status: 0 running or asleep, 3 not running.';
  static override examples = ['<%= config.bin %> compute status reader1 -D ./aurora-data --json'];
  static override enableJsonFlag = true;
  static override args = computeNameArg;
  static override flags = clusterFlag;

  async run(): Promise<ComputeReport> {
    const { args, flags } = await this.parse(ComputeStatus);
    const report = await this.cluster(flags.pgdata).computes.get(args.name);
    this.log(report.role === 'past' ? pointInTimeTable([report]) : computeTable([report]));
    if (report.problem) this.log(printable(report.problem));
    process.exitCode = report.pid === null && report.state !== 'asleep' ? EXIT_NOT_RUNNING : 0;
    return report;
  }
}
