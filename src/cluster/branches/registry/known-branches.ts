/** The branches of a cluster as a long-running process sees them, with what other hosts have changed. */
import { statSync } from 'node:fs';
import { errorMessage } from '../../../base/errors.js';
import type { KnownBranch } from '../../../gateway/branch-choice.js';
import type { Freshness } from '../../../gateway/branch-routes.js';
import { within } from '../../../base/time/waiting.js';
import { Cluster } from '../../records/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import { syncBranches } from './hosts.js';
import { isKept, labelOf, MAIN, readRegistry } from './registry.js';

const RECENT_MS = 250;
/** File times are coarse: two changes within this time may have the same one. */
const SETTLED_MS = 2000;
/** The changes of other hosts are fetched when the last time is longer ago than this. */
const HOSTS_MS = 1000;
/** How long a client waits for them, which matters while a storage node is silent. */
const WAIT_MS: Readonly<Record<Freshness, number>> = { recent: 0, here: 1000, everywhere: 10_000 };

export class KnownBranches {
  private readonly hasOtherHosts: boolean;
  private last: {
    readonly branches: KnownBranch[];
    readonly atMs: number;
    readonly version: string | null;
  } | null = null;
  private fetching: Promise<void> | null = null;
  /** When the last finished fetch began. */
  private fetchedMs = -Infinity;
  private problem = '';

  /** Throws CLUSTER_MISSING. */
  constructor(
    private readonly home: string,
    private readonly say: (line: string) => void,
  ) {
    this.hasOtherHosts = Cluster.use(home, ({ manifest }) => manifest.volume.network !== undefined);
  }

  /** Lists main and the finished branches. */
  async list(freshness: Freshness): Promise<KnownBranch[]> {
    const nowMs = performance.now();
    if (this.hasOtherHosts)
      await this.catchUp(freshness === 'everywhere' ? nowMs : nowMs - HOSTS_MS, freshness);
    if (freshness === 'recent' && this.last && nowMs - this.last.atMs < RECENT_MS) return this.last.branches;
    const version = this.versionOnDisk();
    if (version !== null && version === this.last?.version) return this.last.branches;
    const { main, all } = readRegistry(this.home);
    const branches = [main, ...all.filter(({ state }) => state === 'ready')].map((branch) => ({
      name: branch.name,
      label: labelOf(branch),
      volumeId: branch.volumeId,
      isMain: branch.name === MAIN,
      isKept: isKept(branch),
    }));
    this.last = { branches, atMs: performance.now(), version };
    return branches;
  }

  /** Each commit writes to the file itself, because it has no WAL. Null: the next change might not show. */
  private versionOnDisk(): string | null {
    const stats = statSync(clusterLayout(this.home).manifest, { throwIfNoEntry: false });
    return stats && Date.now() - stats.ctimeMs > SETTLED_MS ? `${stats.ino} ${stats.ctimeMs}` : null;
  }

  /** Waits for a fetch that began at `sinceMs` or later. All callers share one fetch at a time. */
  private async catchUp(sinceMs: number, freshness: Freshness): Promise<void> {
    if (this.fetchedMs >= sinceMs) return;
    await within(WAIT_MS[freshness], [], async (over) => {
      const late = new Promise((resolve) => over.addEventListener('abort', resolve));
      while (this.fetchedMs < sinceMs && !over.aborted)
        await Promise.race([(this.fetching ??= this.fetch()), late]);
    });
  }

  private async fetch(): Promise<void> {
    const begunMs = performance.now();
    const problem = await syncBranches(this.home).then(() => '', errorMessage);
    if (problem !== '' && problem !== this.problem)
      this.say(`could not look up the branches of other hosts: ${problem}`);
    this.problem = problem;
    this.fetchedMs = begunMs;
    this.fetching = null;
  }
}
