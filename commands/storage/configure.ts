import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { historyFlags } from '../../src/cli/storage-flags.js';
import type { HistorySetting } from '../../src/cluster/hosts/members/history-window.js';
import { printable } from '../../src/engine/printable.js';
import { longAge, shortBytes } from '../../src/terminal/units.js';

export default class StorageConfigure extends ClusterCommand {
  static override summary = 'Show or set how much history all storage nodes keep.';
  static override description = `A compute can start as of any time within the history window. The window counts only the time that a node is running; "aurora status" shows how far back history reaches.

The setting applies at once to all nodes of the cluster, and to those added later. A node that is down receives it from the others when it is back.`;
  static override examples = [
    '<%= config.bin %> storage configure --history-window 1d --history-bytes 20GB',
    '<%= config.bin %> storage configure',
  ];
  static override enableJsonFlag = true;
  static override flags = { ...clusterFlag, ...historyFlags };

  async run(): Promise<HistorySetting> {
    const { flags } = await this.parse(StorageConfigure);
    const cluster = this.cluster(flags.pgdata);
    const wanted = { timeMs: flags['history-window'], bytes: flags['history-bytes'] };
    const setting = await cluster.storage.configureHistory(wanted);
    const { historyWindowMs, historyBytes, nodes } = setting;
    this.log(
      `history is kept for ${longAge(historyWindowMs)}, but no more than ${shortBytes(historyBytes)} of WAL`,
    );
    for (const { id, problem, ...own } of nodes)
      if (problem !== null) this.printNotice(`warning: storage ${id}: ${printable(problem)}`);
      else if (own.historyWindowMs !== historyWindowMs || own.historyBytes !== historyBytes)
        this.printNotice(
          `warning: storage ${id} keeps ${longAge(own.historyWindowMs!)}, at most ${shortBytes(own.historyBytes)}`,
        );
    return setting;
  }
}
