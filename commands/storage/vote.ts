import { Args, Flags } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { changeFlags } from '../../src/cli/flags/storage-flags.js';
import type { ChangeResult } from '../../src/cluster/members/change.js';

export default class StorageVote extends ClusterCommand {
  static override summary = 'Pass the vote of a storage node, which may be dead, to a page node.';
  static override description = `For a cluster whose pages are spread (aurora storage configure --copies). The vote passes in all branches, while clients work; no pages are copied. The former voter stays a member, as a page node.

The storage nodes run this command themselves when a voter has been dead for the time that --replace-after sets. If the command is interrupted, run it again to continue.`;
  static override examples = ['<%= config.bin %> storage vote 4 --from 1 -D ./aurora-data'];
  static override enableJsonFlag = true;
  static override args = {
    id: Args.string({ description: 'name of the page node that gets the vote', required: true }),
  };
  static override flags = {
    ...changeFlags,
    from: Flags.string({
      description: 'name of the node that passes on its vote',
      helpValue: 'ID',
      required: true,
    }),
    force: Flags.boolean({ description: 'also when votes are then spread less evenly over the zones' }),
  };

  async run(): Promise<ChangeResult> {
    const { args, flags } = await this.parse(StorageVote);
    const result = await this.cluster(flags.pgdata).storage.passVote(
      flags.from,
      args.id,
      this.changing(flags),
    );
    if (!flags.silent) this.log(`storage node ${result.id} has the vote of node ${flags.from}`);
    return result;
  }
}
