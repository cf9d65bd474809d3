import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { directoryFlag } from '../../src/cli/command.js';
import type { ListedHost } from '../../src/cluster/hosts/retire/list.js';
import { tableText, type Column } from '../../src/terminal/table.js';

const COLUMNS: readonly Column<ListedHost>[] = [
  { title: 'host', cell: ({ address, isHere }) => (isHere ? `${address} (here)` : address) },
  { title: 'state', cell: ({ state }) => state },
  { title: 'storage', cell: ({ storageNodes }) => storageNodes.join(', ') },
  { title: 'computes', cell: ({ computes }) => computes.join(', ') },
  { title: 'branches', cell: ({ branches }) => branches.join(', ') },
];

export default class HostList extends ClusterCommand {
  static override summary = 'List the hosts of a cluster, and what should run on each.';
  static override description = '"aurora status" shows what does run.';
  static override examples = ['<%= config.bin %> host list -D ./aurora-data'];
  static override enableJsonFlag = true;
  static override flags = { ...directoryFlag };

  async run(): Promise<{ hosts: ListedHost[] }> {
    const { flags } = await this.parse(HostList);
    const hosts = await this.cluster(flags.pgdata).hosts.list({ warn: this.printNotice });
    this.log(tableText(COLUMNS, hosts));
    return { hosts };
  }
}
