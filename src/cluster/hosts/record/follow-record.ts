/** Keeps this host in step with the cluster's record of what should run: its hosts and their branches. */
import { setImmediate } from 'node:timers/promises';
import { adoptBranch, announceHost } from '../../branches/branch-hosts.js';
import { syncBranchesWith } from '../../branches/registry/hosts.js';
import { directoryOf, readRegistry } from '../../branches/registry/registry.js';
import { startCluster } from '../../daemons/start.js';
import { stopCluster } from '../../daemons/stop.js';
import { Cluster } from '../../records/cluster.js';
import { storeKnownHosts } from '../../records/known-hosts.js';
import { clusterLayout } from '../../directory/layout.js';
import { computeDaemonName } from '../../directory/running.js';
import { DocumentWatch } from './document-watch.js';
import { hostsIn, isRemoved, ownHost, recordOwnHost } from './host-list.js';
import type { Say } from '../../operation/operation.js';
import { ignoring, isDbError, withHint } from '../../../base/errors.js';
import type { MembersDocument } from '../../../engine/register/index.js';
import { recordWanted, wantedIn } from '../../../base/daemon/wanted-file.js';

/** A command that could not announce its change does not tell this process, so it also looks without a cause. */
const AGAIN_MS = 60_000;
const START_MS = 60_000;
const STOP_MS = 20_000;

export const REMOVED =
  'this host was removed from the cluster; to bring it back, run "aurora host add" on a member, and empty its directory';

export class RecordFollower {
  /** The record has been read once, and the branches that it gives this host were started, or have failed to. */
  hasFollowed: boolean;
  private readonly watch: DocumentWatch;
  private announcedMs = -Infinity;
  private hasLeft = false;

  /** `peer`: this host's entry in its peers. `onDocument` follows the other parts of the record. */
  constructor(
    private readonly home: string,
    private readonly peer: string | null,
    private readonly onDocument: (document: MembersDocument | null) => Promise<void>,
    private readonly say: Say,
    private readonly stop: AbortSignal,
  ) {
    this.watch = new DocumentWatch(home, 'serve');
    this.hasFollowed = !this.isAmongOthers;
  }

  /** Call it every few seconds. Throws DOCUMENT_*. */
  async check(): Promise<void> {
    // A removal that was run on this host has stopped the daemons, so no document announces it.
    if (isRemoved(this.home)) return this.leaveOnce();
    // After "aurora stop" nothing is to start.
    if (!this.isAmongOthers || wantedIn(clusterLayout(this.home).run).length === 0) return;
    const isDue = performance.now() - this.announcedMs > AGAIN_MS;
    if (isDue) this.watch.forget();
    await this.watch.ifChanged((document) => this.follow(document, isDue));
  }

  close(): void {
    this.watch.close();
  }

  private get isAmongOthers(): boolean {
    if (ownHost(this.home) === null) return false;
    if (this.peer !== null) return true;
    return Cluster.use(this.home, ({ manifest }) =>
      manifest.stored.storageNodes.some(({ dir }) => dir === ''),
    );
  }

  private async leaveOnce(): Promise<void> {
    if (!this.hasLeft) await leave(this.home, this.say);
    this.hasLeft = true;
  }

  private async follow(document: MembersDocument | null, announcesBranches: boolean): Promise<void> {
    const { home } = this;
    storeKnownHosts(clusterLayout(home), hostsIn(document));
    if (isRemoved(home)) return this.leaveOnce();
    await syncBranchesWith(home, document);
    const { address } = ownHost(home)!;
    const given = readRegistry(home).all.flatMap((one) =>
      one.hosts?.[address] ? { name: one.name, root: directoryOf(home, one) } : [],
    );
    for (const { name, root } of given) {
      // One that runs has nothing to take over.
      if (!this.stop.aborted && wantedIn(clusterLayout(root).run).length === 0)
        await this.startIfGiven(name, root);
      await setImmediate();
    }
    // The rest only writes, which a full disk or document may prevent without harm to clients.
    this.hasFollowed = true;
    await recordOwnHost(home, { peer: this.peer ?? undefined });
    await this.onDocument(document);
    if (!announcesBranches) return;
    for (const { root } of Cluster.use(home, ({ manifest }) => manifest.cluster.branches)) {
      await announceHost(root).catch(ignoring('CLUSTER_MISSING'));
      await setImmediate();
    }
    this.announcedMs = performance.now();
  }

  private async startIfGiven(name: string, root: string): Promise<void> {
    const say = (line: string): void => this.say(`branch "${name}": ${line}`);
    try {
      if (!(await adoptBranch(root, say))) return;
      say("the cluster's record gives it to this host: starting it");
      const settings = Cluster.use(root, ({ manifest }) => manifest.volume.autostart?.settings);
      await startCluster({ root, settings, timeoutMs: START_MS, enough: this.stop }).catch((err: unknown) => {
        // From here on the supervisor repeats the start.
        Cluster.use(root, ({ layout, manifest }) => {
          for (const compute of manifest.computes) recordWanted(layout.run, computeDaemonName(compute.name));
        });
        throw err;
      });
    } catch (err) {
      if (!isDbError(err, 'CLUSTER_MISSING') && !isDbError(err, 'CLUSTER_RUNNING'))
        say(`warning: ${withHint(err)}`);
    }
  }
}

/** Stops all daemons of a host that was removed. Without its computes, no later start brings one back as a replica. */
export async function leave(home: string, say: Say): Promise<void> {
  say(REMOVED);
  await stopCluster({ root: home, timeoutMs: STOP_MS, progress: say }).catch(ignoring('CLUSTER_NOT_RUNNING'));
  Cluster.use(home, ({ manifest }) => {
    manifest.setComputes([]);
    for (const { root } of manifest.cluster.branches)
      Cluster.use(root, (branch) => branch.manifest.setAutostart(undefined));
  });
}
