/**
 * Gives a host that has its cluster's directory a compute and a storage node. Each step first looks at what there is,
 * so the whole can be repeated after an interruption. A host that has lost its disk finds a member at its own address,
 * and takes that place: an empty node does not vote until it is rebuilt (engine/quorum/disk-generations.ts).
 */
import { mkdirSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { syncBranches } from '../../cluster/branches/registry/hosts.js';
import { addMember } from '../../cluster/change-members.js';
import { addReplica } from '../../cluster/computes/computes.js';
import { Cluster } from '../../cluster/records/cluster.js';
import { computesDirectory } from '../../cluster/files/compute-directories.js';
import { IN_THE_WAY } from '../../cluster/hosts/join/join.js';
import { HOST_PARTS } from '../../cluster/hosts/join/token.js';
import { recordOwnHost } from '../../cluster/hosts/record/host-list.js';
import { withComputes } from '../../cluster/status/all-computes.js';
import { DbError, isDbError, withHint } from '../../base/errors.js';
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
  return Cluster.use(settings.root, ({ manifest }) => {
    const { network } = manifest.volume;
    const own = ownMember({ manifest });
    if (!network || (own && (own.voter || manifest.cluster.isSpread))) return null;
    return { step: 'joining', parts: HOST_PARTS, name: computeName(settings, network) };
  });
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
  if (!peers || Cluster.use(settings.root, ({ manifest }) => manifest.volume.copies) >= SAFE_COPIES) return;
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
  if (parts.includes('compute')) await addCompute(root, name, settings.port ?? DEFAULT_PORT);
  await start();
  if (!parts.includes('storage')) return;
  // That may have learned of a member that a command before the interruption has added.
  const id = Cluster.use(root, ownMember)?.id ?? 'auto';
  await addMember({ root, id, timeoutMs: ATTEMPT_MS, cancellation: stop, progress: say });
}

function ownMember({
  manifest: { stored },
}: Pick<Cluster, 'manifest'>): { id: string; voter: boolean } | undefined {
  const own = stored.storageNodes.filter(({ dir }) => dir !== '');
  return stored.membership.members.find(({ id }) => own.some((node) => node.id === id));
}

function takeOwnPlace(root: string, say: Say): void {
  Cluster.use(root, ({ manifest }) => {
    const { advertise, storagePort } = manifest.volume.network!;
    const { stored } = manifest;
    for (const { id, host, port, dir } of stored.storageNodes) {
      if (dir !== '' || host !== advertise || port !== (storagePort ?? port)) continue;
      say(`storage node ${id} was at this address: it is rebuilt here`);
      mkdirSync(stored.nodeDir(id), { recursive: true, mode: 0o700 });
      manifest.setNodeHere(id);
    }
  });
}

/** Throws CLUSTER_COMPUTE_EXISTS, CLUSTER_PORT_IN_USE. */
function addCompute(root: string, name: string, port: number): Promise<void> {
  return Cluster.use(root, async (cluster) => {
    const { volume, computes } = cluster.manifest;
    if (computes.length > 0) return;
    const known = await withComputes(cluster, async (_, all) => all.find((one) => one.name === name));
    if (known?.isRunning && known.host !== volume.network!.advertise)
      throw new DbError('CLUSTER_COMPUTE_EXISTS', `compute "${name}" already exists, on ${known.host}`, {
        hint: 'Empty the directory, and give this host another --name.',
      });
    // An interruption may have left it, and a cache may have outlived the directory.
    await fs.rm(path.join(computesDirectory(volume, computes), name), { recursive: true, force: true });
    await addReplica({ root, name, port, start: false, timeoutMs: ATTEMPT_MS });
    // Nobody takes over from a primary that was stopped. Like any primary that starts, this one yields to a successor.
    if (known?.role === 'primary') cluster.manifest.setPrimary(name);
  });
}
