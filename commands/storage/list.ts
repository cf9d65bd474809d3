import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { orDash } from '../../src/cli/output/compute-table.js';
import type { StorageList as List, ListedNode } from '../../src/cluster/members/nodes.js';
import { tableText, type Column } from '../../src/terminal/table.js';

const COLUMNS: readonly Column<ListedNode>[] = [
  { title: 'storage', cell: ({ id }) => id },
  { title: 'zone', cell: ({ zone }) => zone || '-' },
  { title: 'member', cell: ({ member }) => member },
  { title: 'pid', cell: ({ pid }) => orDash(pid) },
  { title: 'address', cell: ({ host, port }) => `${host}:${port}` },
  { title: 'directory', rank: 2, cell: ({ dir }) => dir || '(another host)' },
];

export default class StorageList extends ClusterCommand {
  static override summary = 'List the storage nodes of a cluster, running or not.';
  static override examples = ['<%= config.bin %> storage list -D ./aurora-data'];
  static override enableJsonFlag = true;
  static override flags = { ...clusterFlag };

  async run(): Promise<List> {
    const { flags } = await this.parse(StorageList);
    const list = await this.cluster(flags.pgdata).storage.list();
    this.log(tableText(COLUMNS, list.nodes));
    const isSpread = list.nodes.some(({ member }) => member === 'page node');
    this.log(
      `\n${list.copies} ${isSpread ? 'voters' : 'copies'}, write quorum ${list.writeQuorum}, read quorum ${list.readQuorum}, generation ${list.generation}`,
    );
    return list;
  }
}
