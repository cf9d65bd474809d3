/**
 * Brings a storage node's holdings, in all of its volumes, in line with the newest placement that it knows. The rules
 * (engine/placement/moves.ts) list the possible moves, and the mover makes the first that can be made, again and
 * again. Only the deletion of dropped pages runs beside the others, because it is slow on purpose.
 *
 * All of its state is in the page stores, so after a crash it simply continues. It has no timer: it looks for work
 * when the placement changes and after each round of gossip, which also tells it what the other nodes hold.
 */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import { backoffMs } from '../../../base/backoff.js';
import { errorMessage, isDbError } from '../../../base/errors.js';
import { groupsIn, type GroupMask } from '../../../engine/placement/group-mask.js';
import { both, either, without } from '../../../engine/placement/mask-algebra.js';
import { isInLine, lackingGroups, movesOf, namedMask, type Move } from '../../../engine/placement/moves.js';
import type { Placement } from '../../../engine/placement/placement.js';
import type { MoveStatus } from '../../../net/node-status.js';
import type { Volume } from '../../volume/volume.js';
import { Dropper } from './dropper.js';
import { Filler } from './filler.js';
import type { Survey } from './inventory.js';
import { assertOpen, livePeers, type MoveParts, type Waiting } from './move-parts.js';

/** A move that has failed or has had to wait. */
interface Backoff {
  readonly attempts: number;
  readonly notBeforeMs: number;
  readonly waitingFor: Waiting;
  readonly error: string | null;
}

const BACKOFF_MS_MIN = 200;
/** Shorter than a lease, so that the sources of a fill keep its history between the attempts. */
const BACKOFF_MS_MAX = 30_000;
/** The deletion in a branch is awaited for this long: most take less, and the branch need not be opened again. */
const DELETION_MS = 1000;
const SLICE_MS = 4;

export class Mover {
  private readonly filler: Filler;
  private readonly dropper: Dropper;
  private running: Promise<void> | null = null;
  private isDue = false;
  private deletion: { readonly volumeId: string; readonly done: Promise<void> } | null = null;
  private readonly backoffs = new Map<string, Backoff>();
  private waitingFor: Waiting = null;
  /** The placement under which its only work was to keep groups for their history. */
  private keepingUnder: Placement | null = null;
  /** An error outside any move. */
  private error: string | null = null;
  /** What the node knew of the placement and of its peers when it last looked for work. */
  private outlook = '';
  /** Groups that it takes over later, from a dead node, do not count: all other nodes may be doing so at once. */
  private isRefilling = true;

  constructor(private readonly parts: MoveParts) {
    this.filler = new Filler(parts);
    this.dropper = new Dropper(parts);
  }

  /** Looks for work. Does nothing without a placement. */
  wake(): void {
    if (!this.parts.placement.current || this.parts.stop.aborted) return;
    this.isDue = true;
    this.running ??= this.run().finally(() => {
      this.running = null;
      if (this.isDue) this.wake();
    });
  }

  /** Resolves when all work has ended, once the node's stop signal has fired. */
  async stopped(): Promise<void> {
    await this.running;
    await this.deletion?.done;
  }

  /** Undefined without a placement. */
  get status(): MoveStatus | undefined {
    const { nodeId, inventory } = this.parts;
    const placement = this.parts.placement.current;
    if (!placement) return undefined;
    const survey = inventory.survey(placement);
    const { filler } = this;
    const state = this.stateOf(placement, survey);
    const errors = [this.error, ...[...this.backoffs.values()].map(({ error }) => error), filler.lastError];
    this.isRefilling &&= this.owesCopies(placement, survey);
    return {
      state,
      ...(this.isRefilling && { isRefilling: true }),
      heldInAll: survey.heldInAll,
      heldInAny: survey.heldInAny,
      volumeId: filler.volumeId ?? this.deletion?.volumeId ?? '',
      bytesLeft: filler.bytesLeft(survey.volumes[0]!, namedMask(placement, nodeId)),
      bytesPerSecond: filler.bytesPerSecond,
      copiedBytes: filler.copiedBytes,
      waitingFor:
        state === 'waiting' || state === 'keeping' ? (this.waitingFor ?? volumeAwaited(survey)) : null,
      lastError: state === 'idle' ? null : (errors.find((error) => error !== null) ?? null),
    };
  }

  private stateOf(placement: Placement, { volumes, missing }: Survey): MoveStatus['state'] {
    const { nodeId } = this.parts;
    const named = namedMask(placement, nodeId);
    if (isInLine({ nodeId, placement, volumes }) && (missing === null || named === '')) return 'idle';
    if (this.filler.volumeId !== null) return 'copying';
    if (this.deletion) return 'deleting';
    const isReady = volumes.every(({ state }) => state === 'ready');
    const hasNamed = isReady && missing === null && volumes.every(({ held }) => without(named, held) === '');
    if (this.keepingUnder === placement && hasNamed && !placement.draining.includes(nodeId)) return 'keeping';
    return placement.isPaused && isReady ? 'paused' : 'waiting';
  }

  private async run(): Promise<void> {
    const { stop, logger } = this.parts;
    while (this.isDue && !stop.aborted) {
      await turn();
      this.isDue = false;
      try {
        if (!stop.aborted && (await this.moveOnce())) this.isDue = true;
        this.error = null;
      } catch (err) {
        const message = errorMessage(err);
        if (!stop.aborted && this.error !== message) logger.error({ err }, `moving pages: ${message}`);
        this.error = message;
      }
    }
  }

  /** Makes the first move that can be made. Returns whether there was one. */
  private async moveOnce(): Promise<boolean> {
    const { nodeId, inventory, pace, stop } = this.parts;
    inventory.recordAll();
    const placement = this.parts.placement.current!;
    const survey = inventory.survey(placement);
    const moves = this.movesIn(placement, survey);
    this.updateBackoffs(placement, moves);
    if (survey.volumes.every(({ held }) => without(held, namedMask(placement, nodeId)) === ''))
      this.dropper.forget();
    const home = survey.volumes[0]!;
    if (home.state === 'ready' && without(namedMask(placement, nodeId), home.held) !== '')
      await this.filler.estimate();
    let waitingFor: Waiting = null;
    let sliceBegun = performance.now();
    for (const move of moves) {
      if (performance.now() - sliceBegun > SLICE_MS) sliceBegun = await turn().then(() => performance.now());
      if (stop.aborted) return false;
      if (move.kind === 'delete' && this.deletion) continue;
      const backoff = this.backoffs.get(keyOf(move));
      const obstacle = this.obstacleOf(move);
      if (
        obstacle === null &&
        performance.now() >= (backoff?.notBeforeMs ?? 0) &&
        (await this.attempt(move))
      ) {
        this.waitingFor = null;
        this.keepingUnder = null;
        pace.markActive(); // so that gossip spreads the new holdings at once
        return true;
      }
      waitingFor ??= this.inVolume(move, obstacle ?? this.backoffs.get(keyOf(move))?.waitingFor ?? null);
    }
    this.waitingFor = waitingFor;
    const isNeededForHistory = ({ kind, volumeId, groups }: Move): boolean =>
      kind === 'drop' && this.dropper.keepsForHistory(volumeId, groups);
    this.keepingUnder = moves.length > 0 && moves.every(isNeededForHistory) ? placement : null;
    return false;
  }

  private movesIn(placement: Placement, { volumes, heldInAll }: Survey): Move[] {
    const view = { nodeId: this.parts.nodeId, placement, volumes };
    if (isInLine(view)) return [];
    return movesOf({ ...view, lacking: this.lacking(placement, heldInAll) });
  }

  private owesCopies(placement: Placement, { heldInAll }: Survey): boolean {
    const absent = without(namedMask(placement, this.parts.nodeId), heldInAll);
    return both(absent, this.lacking(placement, heldInAll)) !== '';
  }

  private lacking(placement: Placement, heldInAll: GroupMask): GroupMask {
    const holders = livePeers(this.parts).map(({ status }) => status.moves!.heldInAll);
    return lackingGroups(placement, [heldInAll, ...holders]);
  }

  /** The groups of a move that the rules still allow now. */
  private allowed({ kind, volumeId, groups }: Move): GroupMask {
    const placement = this.parts.placement.current!;
    const survey = this.parts.inventory.survey(placement);
    // A volume's moves depend on its parent and its children only, and there may be many others.
    const parentId = survey.volumes.find((one) => one.volumeId === volumeId)?.parentId;
    const volumes = survey.volumes.filter(
      (one) => one.volumeId === volumeId || one.volumeId === parentId || one.parentId === volumeId,
    );
    const same = this.movesIn(placement, { ...survey, volumes }).filter(
      (move) => move.kind === kind && move.volumeId === volumeId,
    );
    return both(groups, same.map((move) => move.groups).reduce(either, ''));
  }

  /** Forgets the backoffs of moves that are over, and ends all backoff when there is news. */
  private updateBackoffs({ version }: Placement, moves: readonly Move[]): void {
    const peers = livePeers(this.parts).map(({ id, status }) => [
      id,
      status.placementVersion,
      status.moves!.heldInAll,
    ]);
    const outlook = JSON.stringify([version, peers]);
    const keys = new Set(moves.map(keyOf));
    for (const [key, backoff] of this.backoffs)
      if (!keys.has(key)) this.backoffs.delete(key);
      else if (outlook !== this.outlook) this.backoffs.set(key, { ...backoff, attempts: 0, notBeforeMs: 0 });
    this.outlook = outlook;
  }

  private obstacleOf({ kind, volumeId, groups }: Move): Waiting {
    if (kind === 'fill') return this.filler.obstacle(volumeId, groups);
    return kind === 'drop' ? this.dropper.obstacle(volumeId, groups) : null;
  }

  /** Returns whether the move made progress. */
  private async attempt(move: Move): Promise<boolean> {
    const { volumes, inventory, home } = this.parts;
    const inVolume = (visitor: string): Promise<boolean> =>
      this.watched(move, () =>
        volumes.visit(visitor, move.volumeId, (volume) => {
          assertOpen(this.parts, volume);
          inventory.record(volume);
          return this.make(move, volume);
        }),
      );
    if (move.kind !== 'delete') return inVolume('mover');
    const done = inVolume('deletion').then(() => {
      this.deletion = null;
      this.parts.pace.markActive();
      this.wake();
    });
    this.deletion = { volumeId: move.volumeId, done };
    if (move.volumeId !== home.id) await Promise.race([done, sleep(DELETION_MS, undefined, { ref: false })]);
    return true;
  }

  private async make(move: Move, volume: Volume): Promise<Waiting> {
    const allowed = (): GroupMask => this.allowed(move);
    if (move.kind === 'open')
      return this.parts.branches.find(volume.id)?.row.holdings === null ? 'its pages to be rebuilt' : null;
    // The row of a closed branch may have been out of date.
    if (allowed() === '') return null;
    switch (move.kind) {
      case 'fill':
        return this.filler.begin(volume, allowed);
      case 'continue':
        return this.filler.resume(volume);
      case 'drop':
        return this.dropper.drop(volume, allowed);
      case 'abandon':
        this.filler.abandon(volume, groupsIn(allowed()), 'the placement no longer names this node');
        return null;
      case 'delete':
        await this.dropper.delete(volume);
        return null;
    }
  }

  /** Runs a move. If it waits or fails it is put off; a failure is logged unless it is the same as the last. */
  private async watched(move: Move, work: () => Promise<Waiting>): Promise<boolean> {
    const { stop, logger } = this.parts;
    const key = keyOf(move);
    const last = this.backoffs.get(key);
    let waitingFor: Waiting = null;
    let error: string | null = null;
    try {
      waitingFor = await work();
    } catch (err) {
      error = errorMessage(err);
      const { kind, volumeId } = move;
      if (!stop.aborted && error !== last?.error)
        logger[isDbError(err) ? 'warn' : 'error']({ err, move: kind, volumeId }, `moving pages: ${error}`);
    }
    if (waitingFor === null && error === null) {
      this.backoffs.delete(key);
      return true;
    }
    const attempts = (last?.attempts ?? 0) + 1;
    const pauseMs = backoffMs(attempts - 1, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
    this.backoffs.set(key, { attempts, notBeforeMs: performance.now() + pauseMs, waitingFor, error });
    return false;
  }

  private inVolume({ volumeId }: Move, waitingFor: Waiting): Waiting {
    return waitingFor === null || volumeId === this.parts.home.id
      ? waitingFor
      : `${waitingFor}, in volume ${volumeId}`;
  }
}

/** Groups that lack copies and the others are filled by separate moves, which must not hold up each other. */
function keyOf({ kind, volumeId, groups }: Move): string {
  return `${kind} ${volumeId} ${kind === 'fill' ? groups : ''}`;
}

function volumeAwaited({ volumes, missing }: Survey): Waiting {
  const unready = volumes.find(({ state }) => state !== 'ready');
  if (unready) return `the pages of volume ${unready.volumeId} to be ready`;
  return missing === null ? null : `this node to become a member of volume ${missing}`;
}
