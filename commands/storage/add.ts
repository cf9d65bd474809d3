import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import type { ChangeResult } from '../../src/cluster/hosts/members/change.js';
import { addressOf, changeFlags, newNodeFlags } from '../../src/cli/storage-flags.js';

export default class StorageAdd extends ClusterCommand {
  static override summary = 'Add a storage node to a running cluster.';
  static override description =
    'The node is rebuilt from the others while clients work, and then gets its vote. If the command is interrupted, run it again to continue.';
  static override examples = [
    '<%= config.bin %> storage add -D ./aurora-data',
    '<%= config.bin %> storage add 7 --zone b',
    '<%= config.bin %> storage add 4 --address 10.0.0.4:5440',
  ];
  static override enableJsonFlag = true;
  static override args = {
    id: Args.string({ description: 'name of the new node; auto: the next number', default: 'auto' }),
  };
  static override flags = { ...changeFlags, ...newNodeFlags };

  async run(): Promise<ChangeResult> {
    const { args, flags } = await this.parse(StorageAdd);
    const result = await this.cluster(flags.pgdata).storage.add({
      id: args.id,
      zone: flags.zone,
      walDir: flags['wal-dir'],
      at: flags.address === undefined ? undefined : addressOf(flags.address),
      timeoutMs: flags.timeout * 1000,
      force: flags.force,
      progress: this.printer(flags),
    });
    if (!flags.silent) this.log(`storage node ${result.id} added: ${result.copies} copies`);
    return result;
  }
}
