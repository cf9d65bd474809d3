import { ClusterCommand } from '../src/cli/cluster-command.js';
import { clusterFlag } from '../src/cli/command.js';

export default class Reload extends ClusterCommand {
  static override summary =
    'Store changed settings files in the volume and let PostgreSQL read them (SIGHUP).';
  static override description =
    "Running replicas receive the volume's files and read them too. Settings that need a restart take effect at the next start.";
  static override flags = { ...clusterFlag };

  async run(): Promise<void> {
    const { flags } = await this.parse(Reload);
    await this.cluster(flags.pgdata).computes.reload({ warn: this.printNotice });
    this.log('server signaled');
  }
}
