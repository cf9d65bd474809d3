import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { StandastandaloneNode } from '../../src/cluster/manager/standalone-node.js';
import { DbError } from '../../src/base/errors.js';
import { silentFlag, timeoutFlag } from '../../src/cli/flags/flags.js';

export default class StorageStop extends ClusterCommand {
  static override summary = 'Stop storage nodes of a cluster, or a standalone node on this host.';
  static override description =
    "Commits continue as long as a write quorum of nodes is running. Without an ID, all of the cluster's nodes are stopped.";
  static override examples = [
    '<%= config.bin %> storage stop 2 -D ./aurora-data',
    '<%= config.bin %> storage stop -D ./node4',
  ];
  static override args = { id: Args.string({ description: "name of a cluster's storage node" }) };
  static override flags = {
    ...directoryFlag,
    ...timeoutFlag(),
    ...silentFlag,
  };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(StorageStop);
    const dir = this.requireCluster(flags.pgdata);
    const say = this.printer(flags);
    const options = this.reporting(flags);
    const standalone = new StandastandaloneNode(dir);
    const stopped = (await standalone.exists())
      ? await standalone.stop(options)
      : (await this.cluster(dir).storage.stop(args.id, options)).length > 0;
    if (!stopped) throw new DbError('CLUSTER_NOT_RUNNING', 'no storage node to stop is running');
    say('storage node stopped');
  }
}
