import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { historyFlags } from '../../src/cli/storage-flags.js';
import type { HistorySetting } from '../../src/cluster/hosts/members/history-window.js';
import { printable } from '../../src/engine/printable.js';
import { longAge, shortBytes } from '../../src/terminal/units.js';

export default class StorageConfigure extends ClusterCommand {
  static override summary = 'Show or set how much history all storage nodes keep.';
  static override description = `Within it, computes can start as of any moment. The window counts while a node runs; "aurora status" says since when there is history.

It holds for all nodes of the cluster at once, and for those that are added later. A node that is down gets it from the others when it is back.`;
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
      `history is kept for ${longAge(historyWindowMs)}, but no more than ${shortBytes(historyBytes)} of log`,
    );
    for (const { id, problem, ...own } of nodes)
      if (problem !== null) this.note(`warning: storage ${id}: ${printable(problem)}`);
      else if (own.historyWindowMs !== historyWindowMs || own.historyBytes !== historyBytes)
        this.note(
          `warning: storage ${id} keeps ${longAge(own.historyWindowMs!)}, at most ${shortBytes(own.historyBytes)}`,
        );
    return setting;
  }
}
