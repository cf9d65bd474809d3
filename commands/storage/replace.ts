import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import type { ChangeResult } from '../../src/cluster/members/change.js';
import { addressOf, changeFlags, deleteDataFlag, newNodeFlags } from '../../src/cli/flags/storage-flags.js';

export default class StorageReplace extends ClusterCommand {
  static override summary = 'Replace a storage node, which may be dead, by a new one.';
  static override description = `The new node is added and rebuilt from the others, then the old one is removed. If the command is interrupted, run it again to continue.

In a cluster whose pages are spread, the new node gets the old one's vote, and the old one is drained before it is removed.`;
  static override examples = [
    '<%= config.bin %> storage replace 2 -D ./aurora-data',
    '<%= config.bin %> storage replace 2 4 --address 10.0.0.4:5440',
  ];
  static override enableJsonFlag = true;
  static override args = {
    id: Args.string({ description: 'name of the node to replace', required: true }),
    newid: Args.string({ description: 'name of the new node; auto: the next number', default: 'auto' }),
  };
  static override flags = { ...changeFlags, ...newNodeFlags, ...deleteDataFlag };

  async run(): Promise<ChangeResult> {
    const { args, flags } = await this.parse(StorageReplace);
    const result = await this.cluster(flags.pgdata).storage.replace(args.id, {
      id: args.newid,
      zone: flags.zone,
      walDir: flags['wal-dir'],
      at: flags.address === undefined ? undefined : addressOf(flags.address),
      deleteData: flags['delete-data'],
      ...this.changing(flags),
    });
    if (!flags.silent) this.log(`storage node ${args.id} replaced by ${result.id}`);
    return result;
  }
}
