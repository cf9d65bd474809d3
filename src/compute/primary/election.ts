/** The election of a volume's writer: storage nodes promise it a new epoch, and report where it begins. */
import { randomUUID } from 'node:crypto';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import type { QuorumConfig } from '../../engine/quorum/config.js';
import type { ControlState } from '../../engine/control/index.js';
import { quorumOf } from '../../engine/quorum/membership.js';
import { assertAdmits, modeOf, newestMode } from '../../engine/quorum/mode.js';
import type { WriterKind } from '../../engine/quorum/types.js';
import { WriterCore } from '../../engine/quorum/writer.js';
import { writerIdOf } from '../../engine/computes/types.js';
import { majorOf } from '../../engine/majors.js';
import type { NodeStatus } from '../../net/node-status.js';
import type { StorageClient } from '../../net/storage-client.js';
import { enoughAnswers, untilTrue } from '../../base/time/waiting.js';
import type { StorageLinks } from '../nodes/links.js';

export interface Election {
  core: WriterCore;
  /** X: the end of the last complete record in the donor's WAL, and the first LSN of the new epoch. */
  recoveryLsn: Lsn;
  /** The running checkpoint at X, from the donor's WAL. Another node's may come from a writer that lost. */
  state: ControlState;
}

const ATTEMPT_MS = 3000;
/** The number of elections lost to newer epochs before giving up: another writer evidently keeps trying. */
const CONTENDED_MAX = 10;
const PAUSE_MS_MAX = 200;
const GRACE_MS = 200;

/**
 * Claims a new epoch and finds where it starts. After it, no older writer can commit anything. `initial` is the
 * configuration that the compute knows; a newer one that a node reports is adopted. Throws QUORUM_LOST when
 * not enough nodes answer in time, EPOCH_CONTENDED when other writers keep taking newer epochs,
 * VOLUME_OTHER_POSTGRES, and VOLUME_FOLLOWING or VOLUME_NOT_FOLLOWING when the volume's mode does not admit this
 * kind of writer. A promotion or demotion takes effect only when a VolumeWriter begins the epoch.
 */
export async function elect(
  links: StorageLinks,
  initial: QuorumConfig,
  log: Logger,
  timeoutMs: number,
  /** The compute's name, which the nodes store with the promise. */
  name = '',
  kind: WriterKind = 'primary',
): Promise<Election> {
  const deadline = performance.now() + timeoutMs;
  const writerId = writerIdOf(name, randomUUID());
  let highestEpoch = 0;
  let config = initial;
  for (let contended = 0; contended < CONTENDED_MAX;) {
    await enoughNodes(links, config, deadline);
    if (isOutdated(config, links)) {
      config = quorumOf(links.configuration!);
      continue;
    }
    const seen = links.connected().map(async (client) => {
      const status = await client.status(ATTEMPT_MS);
      highestEpoch = Math.max(highestEpoch, status.promisedEpoch);
      return status;
    });
    // The other members are not waited for. One that knows a higher epoch also says so when it is asked to promise.
    void Promise.allSettled(seen);
    const ofVoters = links.connected().flatMap(({ nodeId }, i) => (config.isVoter(nodeId) ? [seen[i]!] : []));
    // Checked before asking for a promise, which would fence the volume's own primary.
    const statuses = await enoughAnswers(ofVoters, config.electQuorum, GRACE_MS);
    for (const status of statuses) majorOf(status, 'the volume');
    // Too few voters, or those of an outdated configuration, may have missed a change of the mode.
    const isCurrent = ({ membership }: NodeStatus): boolean =>
      (membership.configuration?.generation ?? 0) <= config.generation;
    const reliable = statuses.filter(({ voter }) => voter);
    if (reliable.length >= config.electQuorum && reliable.every(isCurrent))
      assertAdmits(newestMode(reliable), kind);
    const core = new WriterCore({ config, writerId, epoch: highestEpoch + 1, kind });
    await gatherPromises(core, links, log);
    const unread: string[] = [];
    const election = await leadFromDonor(core, links, log, { deadline, timeoutMs }, unread);
    if (election) {
      assertAdmits(modeOf(core.history), kind);
      return election;
    }
    highestEpoch = Math.max(highestEpoch, core.highestEpochSeen);
    if (core.newer) {
      log.info({ generation: core.newer.generation }, 'a node knows a newer configuration of the volume');
      links.connectTo(core.newer);
      config = quorumOf(core.newer);
      continue;
    }
    if (core.phase === 'fenced') contended++;
    else if (performance.now() > deadline) {
      if (unread.length > 0) throw unreadableWal(unread);
      const learners = core.allProgress().filter((node) => node.learner !== null);
      throw quorumLost(links, config, learners.length);
    }
    // Without a random pause, two writers could overtake each other in lockstep forever. It also gives time
    // to nodes that are not ready.
    await new Promise((resolve) => setTimeout(resolve, Math.random() * PAUSE_MS_MAX));
  }
  throw new DbError(
    'EPOCH_CONTENDED',
    `other writers took a newer epoch ${CONTENDED_MAX} times in a row (the last one is ${highestEpoch})`,
    {
      hint: 'Another compute of this volume is starting or running; stop it first.',
    },
  );
}

/**
 * Reads the end of the donor's WAL and begins the epoch there. The donor may have a large backlog to apply
 * first, so it gets the whole timeout. Returns null when no donor is left, or another writer has overtaken
 * us. The reason of each donor that fails is added to `unread`.
 */
async function leadFromDonor(
  core: WriterCore,
  links: StorageLinks,
  log: Logger,
  { deadline, timeoutMs }: { deadline: number; timeoutMs: number },
  unread: string[],
): Promise<Election | null> {
  while (core.phase === 'elected' && !core.newer) {
    const donor = core.donor!;
    const client = links.client(donor.nodeId);
    const leftMs = Math.max(deadline - performance.now(), ATTEMPT_MS);
    try {
      if (!client) throw new DbError('NET_CLOSED', 'its connection was lost');
      const { recordEnd } = await client.logTail(leftMs, core.epoch);
      const state = await client.controlState({ lsn: recordEnd }, timeoutMs);
      const now = core.donor;
      // A promise that arrived meanwhile may have made another node the donor. X must then be read from that
      // one.
      if (now?.nodeId !== donor.nodeId || now.scl !== donor.scl) continue;
      core.lead(recordEnd);
      log.info({ epoch: core.epoch, donor: donor.nodeId, lsn: formatLsn(recordEnd) }, 'elected');
      return { core, recoveryLsn: recordEnd, state };
    } catch (err) {
      log.warn({ node: donor.nodeId, err: errorMessage(err) }, 'donor cannot be read');
      unread.push(`storage node ${donor.nodeId}: ${errorMessage(err)}`);
      core.dropGrant(donor.nodeId);
    }
  }
  return null;
}

/**
 * Asks every connected node. Returns once all voters have answered, or some time after enough have: more
 * grants may name a better donor (less to copy), but a node that hangs must not hold up the election.
 */
async function gatherPromises(core: WriterCore, links: StorageLinks, log: Logger): Promise<void> {
  const ask = async (client: StorageClient): Promise<void> => {
    try {
      core.onPromiseAnswer(client.nodeId, await client.promise(core.promiseRequest()));
    } catch (err) {
      log.warn({ node: client.nodeId, err: errorMessage(err) }, 'storage node did not answer the election');
    }
    if (core.phase === 'elected') grace ??= setTimeout(proceed, GRACE_MS);
  };
  let grace: NodeJS.Timeout | undefined;
  const { promise: limit, resolve: proceed } = Promise.withResolvers<void>();
  const late = setTimeout(proceed, ATTEMPT_MS);
  const asked = links.connected().filter(({ nodeId }) => core.isMember(nodeId));
  const ofVoters = asked.map(ask).filter((_, i) => core.quorum.isVoter(asked[i]!.nodeId));
  await Promise.race([limit, Promise.all(ofVoters)]);
  clearTimeout(late);
  clearTimeout(grace);
}

function isOutdated(config: QuorumConfig, links: StorageLinks): boolean {
  return (links.configuration?.generation ?? 0) > config.generation;
}

/** Waits until enough nodes for an election are connected, or the volume's membership has changed. */
async function enoughNodes(links: StorageLinks, config: QuorumConfig, deadline: number): Promise<void> {
  let refusal: DbError | undefined;
  const isDecided = (): boolean => {
    if (isOutdated(config, links) || connectedVoters(links, config) >= config.electQuorum) return true;
    // One node that refuses us is no reason to give up as long as the others can elect us.
    const refused = [...links.unusable].filter(([nodeId]) => config.isVoter(nodeId));
    if (config.voters.length - refused.length < config.electQuorum) refusal = refused.at(-1)![1];
    return refusal !== undefined;
  };
  if (!(await untilTrue(isDecided, links, ['up', 'configuration', 'unusable'], deadline - performance.now())))
    throw quorumLost(links, config, 0);
  if (refusal) throw refusal;
}

function connectedVoters(links: StorageLinks, config: QuorumConfig): number {
  return links.connected().filter(({ nodeId }) => config.isVoter(nodeId)).length;
}

function quorumLost(links: StorageLinks, config: QuorumConfig, learners: number): DbError {
  const rebuilt =
    learners > 0 ? ` (${learners} of them cannot vote: their WAL is damaged or being rebuilt)` : '';
  return new DbError(
    'QUORUM_LOST',
    `not enough storage nodes answer: ${connectedVoters(links, config)} of ${config.voters.length} are connected${rebuilt}, ${config.electQuorum} are needed`,
    { hint: 'Start the missing storage nodes; check them with: aurora status' },
  );
}

function unreadableWal(reasons: readonly string[]): DbError {
  return new DbError('QUORUM_LOST', `the end of the newest WAL cannot be read (${reasons.join('; ')})`, {
    hint: 'Start any storage node that is down. If all run, their logs have the cause; check them with: aurora status',
  });
}
