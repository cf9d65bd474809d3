/** Gives this host a cluster's directory that may be started: it makes a cluster, joins one, or waits until it can. */
import { createCluster } from '../../cluster/create/create.js';
import { makeJoinedDirectory } from '../../cluster/hosts/join/join.js';
import { ownShare } from '../../cluster/hosts/join/restore-share.js';
import type { Invitation } from '../../cluster/hosts/join/token.js';
import { isRemoved, syncHosts } from '../../cluster/hosts/record/host-list.js';
import type { Network } from '../../cluster/network.js';
import { DbError, fallBackTo, isDbError } from '../../base/errors.js';
import { untilStopped } from '../../base/time/waiting.js';
import { firstStartOptions } from '../first-start/options.js';
import { restoreAtFirstStart } from '../first-start/restore.js';
import { newScratchName, withScratch } from '../../cluster/create/scratch-directory.js';
import { withoutRepeats, type Say } from '../output.js';
import { pause } from '../../base/timers.js';
import { assertNoBackups } from '../upkeep/backups.js';
import { computeName, DEFAULT_PORT, ownNetwork, type ServeSettings } from '../settings.js';
import { absentVoters, forgetCopy, isMarkedCopy } from '../../cluster/hosts/serving/copy.js';
import { decide, obstacleOfCopy, selfIn, type PeerAnswer, type PeerReport } from './decide.js';
import type { Peers } from './peers.js';
import { BESIDE_CLUSTER, recordProgress } from '../../cluster/hosts/serving/progress.js';
import { adoptFromOwnNodes, adoptFromPeer } from '../../cluster/hosts/serving/catch-up.js';

const ROUND_MS = 500;
/** An election does not wait for a slow node. The others may also wait for this host, if it had the primary. */
const ELECTION_MS = 20_000;

export interface FormOptions {
  readonly settings: ServeSettings;
  readonly peers: Peers | null;
  readonly hasCluster: boolean;
  readonly say: Say;
  /** Called with the reason whenever the host has to wait for others. */
  readonly onWait: (reason: string) => void;
  readonly stop: AbortSignal;
}

/** What a round has come to. `reason` is null if the next one need not wait. */
type Outcome = 'formed' | { readonly reason: string | null };

export class Forming {
  /** The entry of the peers that leads to this host, once that is known. */
  self: string | null = null;
  /** Since when all other voters have answered. */
  private allPresentMs: number | null = null;
  private before: PeerAnswer[] | null = null;

  constructor(private readonly options: FormOptions) {}

  /** Throws the stop's reason, and what createCluster throws. */
  async run(): Promise<void> {
    const { settings, peers, hasCluster, say, onWait, stop } = this.options;
    if (hasCluster && isRemoved(settings.root)) return;
    if (peers && hasCluster) adoptFromOwnNodes(settings.root);
    const sayOnce = withoutRepeats(say);
    for (let outcome = await this.round(); outcome !== 'formed'; outcome = await this.round()) {
      stop.throwIfAborted();
      if (outcome.reason === null) continue;
      sayOnce(`waiting: ${outcome.reason}`);
      onWait(outcome.reason);
      await pause(ROUND_MS, stop);
      stop.throwIfAborted();
    }
  }

  private async round(): Promise<Outcome> {
    const { peers, hasCluster } = this.options;
    if (peers) return this.askPeers(peers);
    if (hasCluster) return 'formed';
    return this.create();
  }

  private async askPeers(peers: Peers): Promise<Outcome> {
    const { settings, stop } = this.options;
    const answers = await peers.askAll(stop);
    stop.throwIfAborted();
    const own = peers.report;
    const decision = decide(own, answers, this.before);
    this.before = answers;
    this.self = selfIn(own, answers) ?? this.self;
    switch (decision.step) {
      case 'wait':
        return decision;
      case 'confirm':
        return { reason: null };
      case 'create':
        return this.whileBusy(() => this.create());
      case 'join':
        if (this.self === null && settings.advertise === undefined)
          return { reason: 'no name in --peers leads to this host; add its name, or give --advertise' };
        return this.whileBusy(() => this.joinThrough(peers, decision.through));
      case 'start':
        return decision.newer === null
          ? this.mayStart(own, answers)
          : this.adoptMembers(peers, decision.newer);
    }
  }

  private async mayStart(own: PeerReport, answers: readonly PeerAnswer[]): Promise<Outcome> {
    const { settings, say } = this.options;
    const { root } = settings;
    const absent = isMarkedCopy(root) ? await absentVoters(root) : null;
    const reason = absent && obstacleOfCopy(own, answers, absent);
    if (reason !== null) {
      this.allPresentMs = null;
      return { reason };
    }
    if (absent?.length === 0 && performance.now() - (this.allPresentMs ??= performance.now()) < ELECTION_MS)
      return { reason: 'this directory is a copy, so the other hosts may elect a primary first' };
    // A member needs no secret to start, so the mistake would show only when a volume is replaced.
    for (const one of answers)
      if (!one.report && one.hasOtherSecret) say(`warning: ${one.peer} ${one.problem}`);
    // This host may have been removed while it was off.
    if (
      answers.some(({ report }) => report?.holding.kind === 'cluster' && report.holding.isWaiting === false)
    )
      await syncHosts(root).catch(fallBackTo(null)); // it looks again once it runs
    forgetCopy(root);
    return 'formed';
  }

  private async whileBusy(work: () => Promise<Outcome>): Promise<Outcome> {
    const { peers } = this.options;
    peers?.hold('busy');
    const outcome = await work();
    peers?.hold(outcome === 'formed' ? 'cluster' : 'nothing');
    return outcome;
  }

  private async create(): Promise<Outcome> {
    const { settings, say, stop } = this.options;
    const { root } = settings;
    const network = ownNetwork(settings, this.self);
    const isAmongOthers = this.self !== null || settings.advertise !== undefined;
    if (settings.backups) await untilStopped(assertNoBackups(root, settings.backups.to, say), stop);
    const place = {
      root,
      beside: BESIDE_CLUSTER,
      scratchIn: newScratchName(),
      port: settings.port ?? DEFAULT_PORT,
      network,
      tls: network && ('own' as const),
      storageNodes: 1,
      computeName: isAmongOthers ? computeName(settings, network!) : settings.name,
      progress: say,
      warn: say,
      signal: stop,
    };
    const options = settings.restore ?? (await firstStartOptions(settings, say, stop));
    recordProgress(root, { step: 'building', scratch: place.scratchIn });
    await withScratch(place.scratchIn, () =>
      'url' in options ? restoreAtFirstStart(options, place, say) : createCluster({ ...options, ...place }),
    );
    recordProgress(root, { step: 'member' });
    say('made a new cluster');
    return 'formed';
  }

  private async joinThrough(peers: Peers, members: readonly string[]): Promise<Outcome> {
    const { settings, stop } = this.options;
    const network = ownNetwork(settings, this.self)!;
    const problems: string[] = [];
    for (const peer of members) {
      const answer = await orProblem(
        peers.askInvitation(peer, network, settings.port ?? DEFAULT_PORT, this.self, stop),
      );
      if (typeof answer !== 'string') return this.join(answer);
      problems.push(`${peer} ${answer}`);
    }
    return { reason: `no member admits this host: ${problems.join('; ')}` };
  }

  private async join(invitation: Invitation): Promise<Outcome> {
    const { settings, say } = this.options;
    const { root } = settings;
    const network = ownNetwork(settings, this.self)!;
    assertNoShare(invitation, network, say);
    say(`joining the cluster as ${network.advertise}`);
    recordProgress(root, { step: 'building' });
    const options = { beside: BESIDE_CLUSTER, progress: say };
    await makeJoinedDirectory(root, invitation, { network, ownNode: undefined }, options);
    const { parts, name } = invitation;
    recordProgress(root, { step: 'joining', parts, name: name ?? computeName(settings, network) });
    return 'formed';
  }

  private async adoptMembers(peers: Peers, peer: string): Promise<Outcome> {
    const { settings, say, stop } = this.options;
    const members = await orProblem(peers.askMembers(peer, stop));
    if (typeof members === 'string') return { reason: `${peer} ${members}` };
    adoptFromPeer(settings.root, members);
    say(`${peer} knows newer members: generation ${members.configuration.generation}`);
    return { reason: null };
  }
}

async function orProblem<T extends object>(answer: Promise<T>): Promise<T | string> {
  try {
    return await answer;
  } catch (err) {
    if (!isDbError(err, 'NET_CONNECT')) throw err;
    return err.message;
  }
}

/** Such a host's pages must come from the backups. Throws RESTORE_WRONG_HOST. */
function assertNoShare(invitation: Invitation, network: Network, progress: Say): void {
  if (ownShare(invitation, network, { progress }) === null) return;
  throw new DbError('RESTORE_WRONG_HOST', 'the cluster is being restored, and this host has a share of it', {
    reaction: 'usage',
    hint: 'Empty its directory, let it join with "aurora join", and start "aurora serve" afterwards.',
  });
}
