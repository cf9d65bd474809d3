import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import type { ChangeResult } from '../../src/cluster/members/change.js';
import { addressOf, changeFlags, newNodeFlags } from '../../src/cli/flags/storage-flags.js';

export default class StorageAdd extends ClusterCommand {
  static override summary = 'Add a storage node to a running cluster.';
  static override description = `The node is rebuilt from the others while clients work, and then gets its vote. If the command is interrupted, run it again to continue.

In a cluster whose pages are spread, it gets a vote only while there are fewer voters than copies, and its pages are copied in the background. With the name of a node that "aurora storage remove" is draining, the command takes that node back.`;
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
      ...this.changing(flags),
    });
    const { id, copies, isPageNode } = result;
    const outcome = isPageNode
      ? ', as a page node'
      : `: ${copies} ${isPageNode === undefined ? 'copies' : 'voters'}`;
    if (!flags.silent) this.log(`storage node ${id} added${outcome}`);
    return result;
  }
}
