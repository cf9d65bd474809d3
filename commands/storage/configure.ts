import { ClusterCommand } from '../../src/cli/cluster-command.js';
import { clusterFlag } from '../../src/cli/command.js';
import { historyFlags, placementFlags } from '../../src/cli/flags/storage-flags.js';
import type { HistorySetting } from '../../src/cluster/members/history-window.js';
import type { PlacementSetting } from '../../src/cluster/spread/configure.js';
import { printable } from '../../src/base/printable.js';
import { longAge, shortBytes } from '../../src/terminal/units.js';

export default class StorageConfigure extends ClusterCommand {
  static override usage = ['storage configure [OPTION]...'];
  static override summary =
    'Show or set how much history the storage nodes keep, and how pages are spread over them.';
  static override description = `A compute can start as of any time within the history window. The window counts only the time that a node is running; "aurora status" shows how far back history reaches.

The setting applies at once to all nodes of the cluster, and to those added later. A node that is down receives it from the others when it is back.

At first every node holds every page. --copies spreads the pages, so that further nodes add capacity; a balancer then moves them in the background. This cannot be undone, and all storage nodes and running computes must be of this release. Votes stay as they are.`;
  static override examples = [
    '<%= config.bin %> storage configure --history-window 1d --history-bytes 20GB',
    '<%= config.bin %> storage configure --copies 3',
    '<%= config.bin %> storage configure --replace-after 30min --balancer resume',
    '<%= config.bin %> storage configure',
  ];
  static override enableJsonFlag = true;
  static override flags = { ...clusterFlag, ...historyFlags, ...placementFlags };

  async run(): Promise<HistorySetting & { placement?: PlacementSetting }> {
    const { flags } = await this.parse(StorageConfigure);
    const cluster = this.cluster(flags.pgdata);
    const wanted = { timeMs: flags['history-window'], bytes: flags['history-bytes'] };
    const spread = {
      copies: flags.copies,
      replaceAfterMs: flags['replace-after'],
      isPaused: flags.balancer === undefined ? undefined : flags.balancer === 'pause',
    };
    // A change of the placement comes first, because it may be refused.
    const isChange = Object.values(spread).some((value) => value !== undefined);
    const changed = isChange ? await cluster.storage.configurePlacement(spread) : null;
    const setting = await cluster.storage.configureHistory(wanted);
    const placement = changed ?? (await cluster.storage.configurePlacement());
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
    if (!placement) return setting;
    this.printPlacement(placement, flags.copies !== undefined);
    return { ...setting, placement };
  }

  private printPlacement(placement: PlacementSetting, hasNewCopies: boolean): void {
    const { copies, replaceAfterMs, balancer, storageNodes, voters } = placement;
    this.log(`each page is kept on ${copies} storage nodes; the cluster has ${storageNodes}`);
    this.log(`a dead node is replaced after ${longAge(replaceAfterMs)}`);
    this.log(`the balancer is ${balancer}`);
    if (!hasNewCopies) return;
    if (storageNodes < copies)
      this.printNotice(
        `warning: pages have fewer than ${copies} copies until you add nodes: aurora storage add`,
      );
    else if (storageNodes === copies)
      this.log('every node holds every page until you add more: aurora storage add');
    else if (balancer === 'running')
      this.log('pages move in the background; to watch that, run: aurora inspect placement --wait');
    if (voters < Math.min(copies, storageNodes))
      this.log(`${voters} nodes have a vote; to give a page node one, run: aurora storage add ID`);
  }
}
