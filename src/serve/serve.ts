/** The life of a host under `aurora serve`: it gets its cluster, starts, keeps its daemons running, and stops. */
import { once } from 'node:events';
import { spawnForCommands } from '../cluster/daemons/daemon-process.js';
import { isRemoved } from '../cluster/hosts/record/host-list.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { isRestartOn } from '../base/daemon/restart-policy.js';
import { finishJoin, unfinishedJoin } from './forming/finish-join.js';
import { Forming } from './forming/form.js';
import { Peers } from './forming/peers.js';
import { clearUnfinished, whileServed } from '../cluster/hosts/serving/progress.js';
import { runApi } from './host/api.js';
import { GatewayProcess } from './host/gateway.js';
import { LogCopier } from './host/logs.js';
import { serveProbes } from './host/probes.js';
import { shutDown } from './host/shut-down.js';
import { wantedNetwork } from './host/network.js';
import { daemonsDown, Supervisor } from '../cluster/daemons/supervise.js';
import { Systemd } from './host/systemd.js';
import { restoreModes, settleDirectory } from '../cluster/hosts/serving/volume.js';
import { withHint } from '../base/errors.js';
import { type Output } from './output.js';
import type { ServeSettings } from './settings.js';
import { leave, REMOVED } from '../cluster/hosts/record/follow-record.js';
import { Upkeep } from './upkeep/upkeep.js';
import { exitWithCluster } from '../base/daemon/held-directory.js';

export class Host {
  private readonly stopping = new AbortController();
  private readonly hurrying = new AbortController();
  private readonly systemd: Systemd;
  private readonly gateway: GatewayProcess | null;
  private readonly upkeep: Upkeep;
  /** Why the host is not ready, until it has started and joined. */
  private obstacle: string | null = 'this host is starting';
  private peers: Peers | null = null;
  private isApiAwaited: boolean;
  /** Work that runs beside the daemons until the stop. None of these rejects. */
  private readonly tasks: Promise<void>[] = [];
  private failure: { readonly error: unknown } | null = null;

  constructor(
    private readonly settings: ServeSettings,
    private readonly output: Output,
  ) {
    this.systemd = new Systemd(output.say);
    this.gateway = settings.gateway && new GatewayProcess(settings, settings.gateway, output);
    this.upkeep = new Upkeep(settings, output.say, this.stopping.signal);
    this.isApiAwaited = settings.api !== null;
  }

  /** Returns after stop(), when all daemons have ended. Throws what has ended the host otherwise. */
  async run(): Promise<void> {
    const { root, listen, httpPort } = this.settings;
    await whileServed(root, async () => {
      const closers: (() => void)[] = [];
      try {
        const probed = { problems: () => this.problems(), gateway: () => this.gateway?.http ?? null };
        if (httpPort !== null) closers.push(await serveProbes({ host: listen, port: httpPort }, probed));
        await this.runDaemons(await this.form(closers));
      } catch (error) {
        this.fail(error);
      } finally {
        for (const close of closers) close();
      }
    });
    if (this.failure) throw this.failure.error;
    this.output.say('stopped');
  }

  /** A second call ends the sessions at once. */
  stop(): void {
    if (this.stopping.signal.aborted) {
      this.hurrying.abort();
      void this.gateway?.drain();
    } else this.output.say('stopping');
    this.stopping.abort();
  }

  /** As "aurora reload". */
  reload(): void {
    const { say } = this.output;
    new ClusterManager(this.settings.root).computes.reload({ warn: say }).then(
      () => say('reloaded'),
      (err: unknown) => say(`could not reload: ${withHint(err)}`),
    );
  }

  /** Returns the entry of the peers that leads to this host. */
  private async form(closers: (() => void)[]): Promise<string | null> {
    const { settings } = this;
    const { root } = settings;
    const { say } = this.output;
    await restoreModes(root, say);
    const hasCluster = clearUnfinished(root);
    if (hasCluster && settings.creation.password !== null)
      say('note: the cluster exists, so POSTGRES_PASSWORD changes no role; use ALTER ROLE for that');
    if (hasCluster && settings.restore)
      say(
        'warning: the cluster exists, so nothing is restored; remove AURORA_RESTORE_FROM, or empty all volumes',
      );
    if (hasCluster) await settleDirectory(settings, say);
    const peers = settings.peers && new Peers(root, settings.peers, hasCluster ? 'cluster' : 'nothing');
    this.peers = peers;
    if (peers) closers.push(await peers.listen(settings.listen));
    const onWait = (reason: string): void => {
      this.obstacle = reason;
      // Hosts start in any order, so a unit that waits for the others has started.
      this.systemd.started(`waiting: ${reason}`);
    };
    const forming = new Forming({ settings, peers, hasCluster, say, onWait, stop: this.stopping.signal });
    await forming.run().catch((err: unknown) => {
      // Daemons that were running already must stop with the host.
      if (!hasCluster || !this.stopping.signal.aborted) throw err;
    });
    this.obstacle = 'this host is starting';
    // It knows members that are long gone.
    if (peers) peers.isWaiting = isRemoved(root);
    if (!hasCluster) await settleDirectory(settings, say);
    return forming.self;
  }

  private async runDaemons(self: string | null): Promise<void> {
    const { settings, output, gateway } = this;
    exitWithCluster(settings.root, output.say);
    const logs = new LogCopier(settings.root, output);
    await logs.begin();
    let endSpawning = (): void => undefined;
    try {
      endSpawning = await spawnForCommands(settings.root);
      await this.start(self);
      if (!this.stopping.signal.aborted) await once(this.stopping.signal, 'abort');
    } catch (error) {
      this.fail(error);
    }
    try {
      endSpawning();
      await Promise.all(this.tasks);
      const drain = async (): Promise<void> => gateway?.drain();
      await shutDown({ root: settings.root, drain, hurry: this.hurrying.signal, say: output.say });
    } catch (error) {
      this.failure ??= { error };
    } finally {
      await gateway?.drain();
      await logs.end();
    }
  }

  private async start(self: string | null): Promise<void> {
    const { settings, output } = this;
    const { root, api } = settings;
    const { say } = output;
    const stop = this.stopping.signal;
    const supervisor = new Supervisor(root, say, stop);
    const network = wantedNetwork(settings, self, say);
    const start = (): Promise<void> => supervisor.start({ port: settings.port, network });
    if (isRemoved(root)) {
      await leave(root, say);
      this.obstacle = REMOVED;
      return this.systemd.started(REMOVED);
    }
    await this.upkeep.prepare();
    const joining = unfinishedJoin(settings);
    if (!joining) await start();
    stop.throwIfAborted();
    if (isRestartOn()) this.keep(supervisor.run());
    if (joining) {
      this.obstacle = 'this host is joining the cluster';
      this.systemd.started('joining the cluster');
      await finishJoin(joining, { settings, peers: this.peers, start, say, stop });
    }
    stop.throwIfAborted();
    this.keep(this.upkeep.run(self));
    this.gateway?.run().catch((error: unknown) => this.fail(error));
    await new ClusterManager(root)
      .finishReplacements({ progress: say, warn: say, signal: stop })
      .catch((err: unknown) =>
        say(`warning: an interrupted restore, upgrade or reset is not finished: ${withHint(err)}`),
      );
    if (api)
      this.keep(
        runApi(settings, api, {
          output,
          certificate: this.upkeep.certificate,
          onListening: () => (this.isApiAwaited = false),
          stop,
        }),
      );
    this.obstacle = null;
    this.systemd.started('running');
    say('started');
  }

  /** Lets work run until the stop, which waits for it. Its failure ends the host. */
  private keep(work: Promise<void>): void {
    this.tasks.push(work.catch((error: unknown) => this.fail(error)));
  }

  /** An error after the stop has begun only says that some work was cancelled. */
  private fail(error: unknown): void {
    if (this.stopping.signal.aborted) return;
    this.failure = { error };
    this.stopping.abort();
  }

  private problems(): string[] {
    if (this.stopping.signal.aborted) return ['this host is stopping'];
    if (this.obstacle !== null) return [this.obstacle];
    if (isRemoved(this.settings.root)) return [REMOVED];
    const down = daemonsDown(this.settings.root);
    if (down === null)
      return ['this host has no storage node and no compute; to let it join again, empty its directory'];
    return [
      ...down.map((name) => `${name} is not running`),
      ...(this.upkeep.hasFollowedRecord
        ? []
        : ["the cluster's record of this host's branches is being read"]),
      ...(this.isApiAwaited ? ['the API is starting'] : []),
    ];
  }
}
