/**
 * Warns when a storage node that is about to leave has history, of main or of a branch, that no other node has. Nodes
 * copy pages as of one LSN, so no move can save it.
 */
import { formatLsn, lsn } from '../../../engine/lsn.js';
import { formatMicros } from '../../../engine/moment.js';
import { historyStart } from '../../../engine/placement/history-start.js';
import type { NodeStatus } from '../../../net/node-status.js';
import { commitTimeAt } from '../../status/history.js';
import { withNodes } from '../../connections/node-clients.js';
import { directoryOf, MAIN, readRegistry } from '../registry/registry.js';
import { fallBackTo } from '../../../base/errors.js';

/** A branch, and the statuses of the nodes that have its pages. */
interface Surveyed {
  readonly name: string;
  readonly root: string;
  readonly statuses: readonly NodeStatus[];
}

export class HistoryLoss {
  /** The nodes are asked once, before they have dropped anything. */
  private surveyed: Surveyed[] | null = null;
  /** By branch, the start of the history that the last warning named. */
  private readonly warned = new Map<string, number>();

  /** `home`: the cluster's directory. */
  constructor(
    private readonly home: string,
    private readonly say: (line: string) => void,
  ) {}

  /** `others`: further nodes that are leaving. A later call warns only of a greater loss. */
  async warn(id: string, others: readonly string[] = []): Promise<void> {
    this.surveyed ??= await this.survey();
    for (const branch of this.surveyed) {
      const { name, statuses } = branch;
      const isKnown = statuses.some((status) => status.id === id);
      // A node that does not answer may have all history that the others lack.
      const before = isKnown
        ? historyStart(
            statuses,
            others.filter((other) => other !== id),
          )
        : Math.min(...statuses.map(({ gcLsn }) => gcLsn));
      const after = historyStart(statuses, [id, ...others]);
      if (after <= (this.warned.get(name) ?? before)) continue;
      this.warned.set(name, after);
      const start = await startText(branch, after);
      if (start === null) continue;
      const which = name === MAIN ? '' : ` of branch "${name}"`;
      this.say(
        `warning: without storage node ${id}, the history${which} begins ${start}; no other running node has the earlier states of some pages`,
      );
    }
  }

  private async survey(): Promise<Surveyed[]> {
    const { home } = this;
    const branches = readRegistry(home)
      .all.filter(({ state }) => state === 'ready')
      .map((branch) => ({ name: branch.name, root: directoryOf(home, branch) }));
    const surveyed: Surveyed[] = [];
    for (const { name, root } of [{ name: MAIN, root: home }, ...branches]) {
      const live = await unlessDeleted(withNodes(root, 'storage', (nodes) => nodes.liveStatuses()));
      const statuses = (live ?? []).filter(({ appliedLsn }) => appliedLsn > 0);
      if (statuses.length > 0) surveyed.push({ name, root, statuses });
    }
    return surveyed;
  }
}

/** Null if the history from `start` on still covers the history window. */
async function startText({ root, statuses }: Surveyed, start: number): Promise<string | null> {
  if (start === Infinity) return 'when its pages have moved';
  const { timeMs, bytes } = statuses[0]!.vacuum.retention;
  if (Math.max(...statuses.map(({ appliedLsn }) => appliedLsn)) - start >= bytes) return null;
  const time = await unlessDeleted(
    withNodes(root, 'storage', (nodes) => commitTimeAt(nodes, statuses, start)),
  );
  if (time === null) return null;
  if (time > 0) return Date.now() - time / 1000 >= timeMs ? null : `at ${formatMicros(BigInt(time))}`;
  // Nodes move their horizons at different moments, so the start may be older than any that is still offered.
  const isOffered = statuses.some(
    ({ vacuum: { history } }) => history && history.lsn < start && Date.now() - history.since / 1000 < timeMs,
  );
  return isOffered ? `at ${formatLsn(lsn(start))}` : null;
}

/** Null if another command has deleted the branch meanwhile. */
function unlessDeleted<T>(work: Promise<T>): Promise<T | null> {
  return work.catch(fallBackTo(null, 'CLUSTER_MISSING'));
}
