import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { computeTable } from '../../src/cli/output/compute-table.js';
import type { ComputeReport } from '../../src/cluster/status/status.js';

export default class ReplicaList extends ClusterCommand {
  static override summary = 'List the read replicas of a cluster, and how far behind they are.';
  static override examples = [
    '<%= config.bin %> replica list -D ./aurora-data',
    '<%= config.bin %> replica list -D ./aurora-data --json',
  ];
  static override enableJsonFlag = true;
  static override flags = clusterFlag;

  async run(): Promise<ComputeReport[]> {
    const { flags } = await this.parse(ReplicaList);
    const replicas = await this.cluster(flags.pgdata).computes.list('replica');
    this.log(replicas.length === 0 ? 'no replicas' : computeTable(replicas));
    return replicas;
  }
}
