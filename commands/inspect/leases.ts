import { Flags } from '@oclif/core';
import { AuroraCommand, clusterFlag } from '../../src/cli/command.js';
import { leasesText } from '../../src/inspect/volume/print.js';
import { volumeReport, type LeaseReport } from '../../src/inspect/volume/report.js';

export default class InspectLeases extends AuroraCommand {
  static override summary = 'Show the leases on history: their holders, and how much they keep.';
  static override description = `Computes and long-running tools hold leases on history at each storage node. The node keeps the WAL and the page versions that a read at or after the lease's LSN needs. A lease expires unless it is renewed.

A lease with a stated purpose keeps old page versions but no WAL. It has a fixed end, and is the first to be revoked when a node's disk fills up.`;
  static override examples = [
    '<%= config.bin %> inspect leases -D ./aurora-data',
    '<%= config.bin %> inspect leases --node 2 --json',
  ];
  static override enableJsonFlag = true;
  static override flags = {
    ...clusterFlag,
    node: Flags.string({ description: 'only this storage node', helpValue: 'N' }),
  };

  async run(): Promise<{ leases: LeaseReport[] }> {
    const { flags } = await this.parse(InspectLeases);
    const report = await volumeReport(this.requireCluster(flags.pgdata), flags.node);
    this.log(leasesText(report, process.stdout.columns || 80));
    return { leases: report.nodes.flatMap((node) => node.leases) };
  }
}
