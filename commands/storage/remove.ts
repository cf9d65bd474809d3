import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import type { ChangeResult } from '../../src/cluster/members/change.js';
import { changeFlags, deleteDataFlag } from '../../src/cli/flags/storage-flags.js';

export default class StorageRemove extends ClusterCommand {
  static override summary = 'Remove a storage node from a running cluster.';
  static override description = `The others take over its data before it is stopped. If the command is interrupted, run it again to continue.

In a cluster whose pages are spread, the node is first drained while clients work, and its vote passes to a page node. "aurora storage add ID" takes a draining node back. --force also allows fewer nodes than copies, and removes a dead node at once, even if it has the last copy of some pages.`;
  static override examples = ['<%= config.bin %> storage remove 2 -D ./aurora-data --delete-data'];
  static override enableJsonFlag = true;
  static override args = { id: Args.string({ description: 'name of the node', required: true }) };
  static override flags = { ...changeFlags, ...deleteDataFlag };

  async run(): Promise<ChangeResult> {
    const { args, flags } = await this.parse(StorageRemove);
    const result = await this.cluster(flags.pgdata).storage.remove(args.id, {
      deleteData: flags['delete-data'],
      ...this.changing(flags),
    });
    const { id, copies, isPageNode } = result;
    if (!flags.silent)
      this.log(`storage node ${id} removed${isPageNode === undefined ? `: ${copies} copies` : ''}`);
    return result;
  }
}
