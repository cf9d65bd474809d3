import { Flags } from '@oclif/core';
import { AuroraCommand, clusterFlag } from '../../src/cli/command.js';
import { volumeText } from '../../src/inspect/volume/print.js';
import { volumeReport, type VolumeReport } from '../../src/inspect/volume/report.js';

export default class InspectVolume extends AuroraCommand {
  static override summary = "Show a volume's storage nodes: WAL, pages, history, disk space.";
  static override description =
    'For each node: the WAL that it has and the epochs that wrote it, the LSN up to which its pages are built and the oldest LSN at which they can be read (the horizon), retention, leases on history, used and free disk space, and its WAL files if its directory is on this machine.';
  static override examples = [
    '<%= config.bin %> inspect volume -D ./aurora-data',
    '<%= config.bin %> inspect volume --node 2 --json',
  ];
  static override enableJsonFlag = true;
  static override flags = {
    ...clusterFlag,
    node: Flags.string({ description: 'only this storage node', helpValue: 'N' }),
  };

  async run(): Promise<VolumeReport> {
    const { flags } = await this.parse(InspectVolume);
    const report = await volumeReport(this.requireCluster(flags.pgdata), flags.node);
    this.log(volumeText(report, process.stdout.columns || 80));
    return report;
  }
}
