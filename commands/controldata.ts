import { AuroraCommand, clusterFlag } from '../src/cli/command.js';
import { controlData, controlDataText, type ControlData } from '../src/inspect/volume/control-data.js';

export default class Controldata extends AuroraCommand {
  static override summary = "Print a volume's control data: epoch, LSNs, the last checkpoint.";
  static override description =
    "Prints the volume's identity and LSNs, then the fields of pg_controldata in its layout: the values of the last checkpoint in the WAL, and the parameters last logged. The volume keeps these by LSN, and PostgreSQL's pg_control is built from them at each start. While the cluster is stopped, they are read from the directory of the storage node that has applied the most WAL.";
  static override examples = [
    '<%= config.bin %> controldata -D ./aurora-data',
    '<%= config.bin %> controldata --json',
  ];
  static override enableJsonFlag = true;
  static override flags = { ...clusterFlag };

  async run(): Promise<ControlData> {
    const { flags } = await this.parse(Controldata);
    const found = await controlData(this.requireCluster(flags.pgdata));
    this.log(controlDataText(found));
    return found.data;
  }
}
