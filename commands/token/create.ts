import { Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import { HOST_PARTS } from '../../src/cluster/hosts/join/token.js';

export default class TokenCreate extends ClusterCommand {
  static override summary = 'Print the command with which another host joins the cluster.';
  static override description = `The token is valid for one host and a limited time. Any host that has it can become a full member of the cluster, and receives its secret and its CA, so treat it like a password. Storage nodes forget it when they are restarted.

Without --storage or --compute the host gets both: a storage node with a copy of all data, and a compute, which is a replica and may become the primary.`;
  static override examples = [
    '<%= config.bin %> token create -D ./aurora-data',
    '<%= config.bin %> token create --storage --ttl 600',
  ];
  static override flags = {
    ...directoryFlag,
    storage: Flags.boolean({ description: 'the host gets a storage node' }),
    compute: Flags.boolean({ description: 'the host gets a compute' }),
    name: Flags.string({
      description: "name of the compute (default: after the host's address)",
      helpValue: 'NAME',
    }),
    ttl: Flags.integer({
      description: 'seconds for which the token is good',
      default: 3600,
      min: 1,
      max: 604_800,
      helpValue: 'SECONDS',
    }),
  };

  async run(): Promise<void> {
    const { flags } = await this.parse(TokenCreate);
    const chosen = HOST_PARTS.filter((part) => flags[part]);
    const token = await this.cluster(flags.pgdata).hosts.createToken({
      parts: chosen.length > 0 ? chosen : undefined,
      name: flags.name,
      ttlMs: flags.ttl * 1000,
    });
    this.log(`aurora join ${token}`);
    if (process.stdout.isTTY)
      this.printNotice(
        'Save this line in a file on the other host, and run there: aurora join --token-file FILE -D DIR',
      );
  }
}
