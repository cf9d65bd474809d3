import { Args } from '@oclif/core';
import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { changeFlags } from '../../src/cli/flags/storage-flags.js';
import type { ListedHost } from '../../src/cluster/hosts/retire/list.js';

export default class HostRemove extends ClusterCommand {
  static override summary = 'Remove a host from a running cluster, whether it runs or is lost.';
  static override description = `A replica takes over from a primary there. The host's storage nodes and computes are removed, and its branches are given to another host. If the command is interrupted, run it again to continue.

"aurora serve" on that host stops its daemons and is not ready. It cannot join again until "aurora host add" allows that. Its directory stays, with the data and the cluster's secret.`;
  static override examples = ['<%= config.bin %> host remove db3 -D ./aurora-data'];
  static override enableJsonFlag = true;
  static override args = {
    host: Args.string({
      description: 'its address in "aurora host list", or the name of its compute',
      required: true,
    }),
  };
  static override flags = changeFlags;

  async run(): Promise<ListedHost> {
    const { args, flags } = await this.parse(HostRemove);
    const host = await this.cluster(flags.pgdata).hosts.remove(args.host, this.changing(flags));
    if (!flags.silent) this.log(`host ${host.address} removed: stop its service, and delete its directory`);
    return host;
  }
}
