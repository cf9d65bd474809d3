/**
 * Gives a host that has its cluster's directory a compute and a storage node. Each step first looks at what there is,
 * so the whole can be repeated after an interruption. A host that has lost its disk finds a member at its own address,
 * and takes that place: an empty node does not vote until it is rebuilt (engine/quorum/disk-generations.ts).
 */
import { syncBranches } from '../../cluster/branches/registry/hosts.js';
import { addMember } from '../../cluster/change-members.js';
import { addCompute, IN_THE_WAY, takeOwnPlace } from '../../cluster/hosts/join/join.js';
import { HOST_PARTS } from '../../cluster/hosts/join/token.js';
import { describeHost, recordOwnHost } from '../../cluster/hosts/record/host-list.js';
import { isDbError, withHint } from '../../base/errors.js';
import { DEATHS_MAX, pauseSeconds } from '../../base/daemon/restart-policy.js';
import { withoutRepeats, type Say } from '../output.js';
import { pause } from '../../base/timers.js';
import { computeName, DEFAULT_PORT, type ServeSettings } from '../settings.js';
import { stillJoining } from './decide.js';
import type { Peers } from './peers.js';
import { readProgress, recordProgress, type Progress } from '../../cluster/hosts/serving/progress.js';

/** One attempt may copy all data. */
const ATTEMPT_MS = 24 * 3_600_000;
const TURN_MS = 500;
const SAFE_COPIES = 3;

type Joining = Extract<Progress, { step: 'joining' }>;

export interface JoinOptions {
  readonly settings: ServeSettings;
  /** Starts the daemons that the directory lists. */
  readonly start: () => Promise<void>;
  readonly peers: Peers | null;
  readonly say: Say;
  readonly stop: AbortSignal;
}

/** Returns what is left to do, also of a join that "aurora join" began on a host that is meant to have all daemons. */
export function unfinishedJoin(settings: ServeSettings): Joining | null {
  const progress = readProgress(settings.root);
  if (progress?.step === 'joining') return progress;
  if (progress?.step === 'member' || !settings.peers) return null;
  const { network, ownMembers, isSpread } = describeHost(settings.root);
  const own = ownMembers[0];
  if (!network || (own && (own.voter || isSpread))) return null;
  return { step: 'joining', parts: HOST_PARTS, name: computeName(settings, network) };
}

/** Throws the stop's reason, and the last error after many failures. */
export async function finishJoin(joining: Joining, options: JoinOptions): Promise<void> {
  const { settings, say, stop } = options;
  const sayOnce = withoutRepeats(say);
  recordProgress(settings.root, joining);
  for (let failures = 0; ;) {
    try {
      await attempt(joining, options);
      await recordOwnHost(settings.root, { hasJoined: true });
      break;
    } catch (err) {
      stop.throwIfAborted();
      if (!isDbError(err) || failures === DEATHS_MAX) throw err;
      const isTurn = IN_THE_WAY.has(err.code);
      sayOnce(isTurn ? `waiting: ${err.message}` : `this host has not joined yet: ${withHint(err)}`);
      await pause(isTurn ? TURN_MS : 1000 * pauseSeconds(++failures), stop);
      stop.throwIfAborted();
    }
  }
  recordProgress(settings.root, { step: 'member' });
  say('this host has joined');
  await awaitThirdCopy(options);
}

/** A cluster of two voters may not outlive the loss of either, so this host invites no clients while a third is coming. */
async function awaitThirdCopy({ settings, peers, say, stop }: JoinOptions): Promise<void> {
  if (!peers || describeHost(settings.root).copies >= SAFE_COPIES) return;
  const sayOnce = withoutRepeats(say);
  do {
    const others = stillJoining(await peers.askAll(stop));
    if (others.length === 0) return;
    sayOnce(`waiting for the third copy: ${others.join(', ')}`);
  } while (await pause(TURN_MS, stop));
}

async function attempt({ parts, name }: Joining, { settings, start, say, stop }: JoinOptions): Promise<void> {
  const { root } = settings;
  await syncBranches(root);
  if (parts.includes('storage')) takeOwnPlace(root, say);
  if (parts.includes('compute')) await addCompute(root, name, settings.port ?? DEFAULT_PORT, ATTEMPT_MS);
  await start();
  if (!parts.includes('storage')) return;
  // That may have learned of a member that a command before the interruption has added.
  const id = describeHost(root).ownMembers[0]?.id ?? 'auto';
  await addMember({ root, id, timeoutMs: ATTEMPT_MS, cancellation: stop, progress: say });
}
