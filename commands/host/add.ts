import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';

export default class HostAdd extends ClusterCommand {
  static override summary = 'Allow a host that runs "aurora serve" to join the cluster.';
  static override description = `The host joins when it starts with an empty directory, the secret, and a member among its peers. This command is needed for a host that was removed, and for one that the members do not name as a peer and that does not name most of them. For a host without "aurora serve", use "aurora token create".`;
  static override examples = ['<%= config.bin %> host add db4 -D ./aurora-data'];
  static override args = {
    address: Args.string({ description: 'its --advertise, or else its name in --peers', required: true }),
  };
  static override flags = { ...directoryFlag };

  async run(): Promise<void> {
    const { args, flags } = await this.parse(HostAdd);
    const isNew = await this.cluster(flags.pgdata).hosts.invite(args.address);
    this.log(`host ${args.address} ${isNew ? 'may join' : 'is a member already'}`);
  }
}
