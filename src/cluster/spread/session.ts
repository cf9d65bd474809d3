/**
 * One command that changes the members of a spread cluster. Such a command may take hours, and a storage node may have
 * started it. So it holds the lock of changes only in short turns, between which other commands can run. All work of a
 * turn can be repeated, and begins by reading the present state.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError, isDbError } from '../../base/errors.js';
import type { Placement } from '../../engine/placement/placement.js';
import { quorumOf, type Member } from '../../engine/quorum/index.js';
import {
  newestPlacement,
  stillPassing,
  type MembersDocument,
  type PassingVote,
} from '../../engine/register/index.js';
import { homeOf } from '../branches/registry/branch-directory.js';
import { Cluster } from '../records/cluster.js';
import { branchDirectory, clusterLayout } from '../directory/layout.js';
import { whileChanging } from '../directory/lock.js';
import { readDocument } from '../connections/document.js';
import type { ChangeOptions } from '../members/change.js';
import { statusesOf, Steps, type Statuses, type StepWaiter } from '../members/steps.js';
import { Waiter } from '../members/waiter.js';
import { announce, announcedPlacement } from '../placement/change-placement.js';
import { AnyWriter } from './any-writer.js';

const TURN_MS = 20_000;
const LOCK_WAIT_MS = 1000;
/** Errors that a moment's stall can cause. They end the command only after several turns in a row. */
const PASSING_ERRORS = ['DOCUMENT_TOO_FEW', 'DOCUMENT_BUSY'];
const FAILED_TURNS_MAX = 3;
/** Long enough for a command that polls the lock to get it. */
const BETWEEN_TURNS_MS = 60;

/** The members and the placement, as the first volume's nodes have them. */
export interface SpreadState {
  readonly members: readonly Member[];
  readonly statuses: Statuses;
  readonly placement: Placement;
  /** False if too few voters are left for the document, which only a forced command accepts. */
  readonly isOnNodes: boolean;
  /** The member that is being added, if any. */
  readonly adding: readonly string[];
  readonly passing: PassingVote | null;
  readonly replacing: MembersDocument['replacing'];
}

/** A volume, and the directory whose computes serve it. */
export interface VolumeAt {
  readonly root: string;
  readonly servedIn: string;
  /** Names a branch in progress lines. Its single steps are not reported. */
  readonly label?: string;
}

class TurnOver extends Error {}

export class Session {
  private turnEndMs = Infinity;
  private lastTurnMs = -Infinity;
  private failedTurns = 0;

  private constructor(
    /** The cluster's directory. */
    readonly home: string,
    readonly waiter: Waiter,
    readonly isForced: boolean,
  ) {}

  static use<T>(options: ChangeOptions, work: (session: Session) => Promise<T>): Promise<T> {
    return Waiter.use(options, (waiter) =>
      work(new Session(homeOf(options.root), waiter, options.force ?? false)),
    );
  }

  /** Runs `work` on the first volume, in as many turns as it needs. */
  async withHome<T>(work: (steps: Steps, state: SpreadState) => Promise<T>): Promise<T> {
    for (;;) {
      const done = await this.turn(() => this.readHome(work));
      if (done) return done.value;
    }
  }

  /** As withHome(), within a turn. */
  readHome<T>(work: (steps: Steps, state: SpreadState) => Promise<T>): Promise<T> {
    const { home } = this;
    // After a restore in place, the first volume has a directory of its own.
    const servedIn = Cluster.use(home, ({ layout, manifest: { stored, served } }) =>
      served.volumeId === stored.volumeId ? home : branchDirectory(layout, stored.volumeId),
    );
    return this.withSteps({ root: home, servedIn }, async (steps) => work(steps, await stateOf(steps)));
  }

  /** Runs `work` with the lock of changes. Returns null if it is to be repeated in a later turn. */
  async turn<T>(work: () => Promise<T>): Promise<{ value: T } | null> {
    await sleep(Math.max(0, this.lastTurnMs + BETWEEN_TURNS_MS - performance.now()));
    this.waiter.check();
    const timed = async (): Promise<{ value: T }> => {
      this.turnEndMs = performance.now() + TURN_MS;
      const value = await work();
      this.failedTurns = 0;
      return { value };
    };
    try {
      return await whileChanging(clusterLayout(this.home), timed, LOCK_WAIT_MS);
    } catch (err) {
      if (isDbError(err, 'CLUSTER_BUSY'))
        await this.waiter.wait('waiting for another command that changes storage nodes or branches');
      else if (err instanceof TurnOver) this.failedTurns = 0;
      else if (isDbError(err) && PASSING_ERRORS.includes(err.code) && ++this.failedTurns < FAILED_TURNS_MAX)
        await this.waiter.wait(err.message);
      else throw err;
      return null;
    } finally {
      this.lastTurnMs = performance.now();
    }
  }

  /** Within a turn. The volume gets a writer only if a step has to wait. */
  withSteps<T>({ root, servedIn, label }: VolumeAt, work: (steps: Steps) => Promise<T>): Promise<T> {
    const { waiter } = this;
    const writer = new AnyWriter(servedIn);
    const inVolume: StepWaiter = {
      remainingMs: waiter.remainingMs,
      check: () => waiter.check(),
      say: (line) => (label === undefined ? waiter.say(line) : undefined),
      wait: async (what) => {
        await writer.ensure();
        await waiter.wait(label === undefined ? what : `${label}: ${what}`);
        if (performance.now() > this.turnEndMs) throw new TurnOver();
      },
    };
    return Cluster.use(root, async (cluster) => {
      const steps = new Steps(cluster, inVolume, this.isForced);
      try {
        return await work(steps);
      } finally {
        steps.close();
        await writer.close();
      }
    });
  }
}

/** Throws CLUSTER_NOT_RUNNING, USAGE_NOT_SPREAD, DOCUMENT_*. */
async function stateOf(steps: Steps): Promise<SpreadState> {
  const first = await steps.catchUp();
  const statuses = await statusesOf(steps.nodes);
  const { voters, electQuorum } = quorumOf(steps.record.configuration);
  const isHalfLost = voters.filter((id) => statuses.has(id)).length < electQuorum;
  // Without the document the command would overlook a vote that is being passed, or a replacement.
  const { isOnNodes, document } =
    first.isOnNodes || (steps.isForced && isHalfLost) ? first : await readDocument(steps);
  const known = await announcedPlacement(steps.nodes);
  const placement = newestPlacement(document, known);
  if (!placement) throw notSpread();
  if (placement.version !== known?.version) await announce(steps.nodes, placement);
  const { members } = steps;
  const adding = members.filter(({ id }) => id === placement.adding).map(({ id }) => id);
  const passing = stillPassing(document, steps.record.configuration) ?? null;
  const replacing = document?.replacing ?? {};
  return { members, statuses, placement, isOnNodes, adding, passing, replacing };
}

export function notSpread(): DbError {
  return new DbError(
    'USAGE_NOT_SPREAD',
    'every storage node of this cluster holds all pages and has a vote',
    {
      hint: 'Spread the pages first, with: aurora storage configure --copies 3',
    },
  );
}
