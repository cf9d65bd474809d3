/**
 * The map of the volumes that a storage node has a copy of. A volume is opened when a session or a task needs
 * it, after its parent, and closed when it is idle. Main stays open and has the full budget.
 */
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../../base/errors.js';
import { wrongVolume, type Session } from '../../../net/server.js';
import type { Volume } from '../../volume/volume.js';
import type { KnownCompute } from '../../../engine/computes/types.js';

/** A volume's share of the node's memory and time; see open-branch.ts. */
export type Budget = 'full' | 'small';

/** How to open one volume. */
export interface VolumeSpec {
  readonly volumeId: string;
  readonly parentId: string | null;
  /** Resolves with the started volume. `parent` is null if this node has no copy of it. */
  open(budget: Budget, parent: Volume | null): Promise<Volume>;
  /** Closes what open() has returned. */
  close(volume: Volume): Promise<void>;
}

interface Slot {
  readonly spec: VolumeSpec;
  /** Null while the volume is closed. `parent` is held open for as long as this volume is. */
  open: { readonly volume: Volume; readonly budget: Budget; readonly parent: Slot | null } | null;
  /** The last queued opening or closing: they run one after the other. */
  turn: Promise<unknown>;
  /** The number of open children and running tasks. */
  holds: number;
  /** When the volume was last needed; -Infinity if only visitors have used it since it was closed. */
  neededMs: number;
}

interface Visit {
  readonly slot: Slot;
  untilMs: number;
}

/** How long a volume stays open after a visit, in case the visitor comes back. */
const LINGER_MS = 10_000;

export class Volumes {
  private readonly slots = new Map<string, Slot>();
  /** The last visit of each visitor. */
  private readonly visits = new Map<string, Visit>();
  private stopping = false;

  constructor(
    /** The id of the volume that is main now. */
    private readonly mainId: () => string,
    private readonly logger: Logger,
  ) {}

  /** Adds a closed volume. Does nothing if the map has it. */
  add(spec: VolumeSpec): void {
    if (this.slots.has(spec.volumeId)) return;
    this.slots.set(spec.volumeId, {
      spec,
      open: null,
      turn: Promise.resolve(),
      holds: 0,
      neededMs: -Infinity,
    });
  }

  /** Adds an open volume and holds it permanently. The caller closes it. */
  pin(volume: Volume): void {
    this.add({
      volumeId: volume.id,
      parentId: null,
      open: () => Promise.resolve(volume),
      close: () => volume.close(),
    });
    const slot = this.slots.get(volume.id)!;
    slot.open = { volume, budget: 'full', parent: null };
    slot.holds = Infinity;
  }

  /** Takes a volume out of the map at once, and resolves when it is closed. */
  async remove(volumeId: string): Promise<void> {
    const slot = this.slots.get(volumeId);
    if (!slot) return;
    this.slots.delete(volumeId);
    await this.inTurn(slot, () => this.close(slot));
  }

  has(volumeId: string): boolean {
    return this.slots.has(volumeId);
  }

  /** Whether any volume has a compute or a command connected, or work running. */
  get areUsed(): boolean {
    return this.openSlots.some(({ open }) => open!.volume.isNeeded);
  }

  /** The volume, if it is open. */
  find(volumeId: string): Volume | null {
    return this.slots.get(volumeId)?.open?.volume ?? null;
  }

  /**
   * Opens the volume if it is closed, and keeps it open while `work` runs. Throws NET_WRONG_VOLUME,
   * NODE_STOPPING.
   */
  async with<T>(volumeId: string, work: (volume: Volume) => T | Promise<T>): Promise<T> {
    const slot = this.slots.get(volumeId);
    if (!slot) throw wrongVolume(volumeId);
    slot.holds += 1;
    try {
      return await work(await this.inTurn(slot, () => this.opened(slot)));
    } finally {
      release(slot);
    }
  }

  /**
   * Like with(), for work that goes through many closed branches. A visitor keeps one of them open at most: unless
   * something else needs it, it is closed when the visitor goes to another, or soon after the work.
   */
  async visit<T>(visitor: string, volumeId: string, work: (volume: Volume) => T | Promise<T>): Promise<T> {
    const slot = this.slots.get(volumeId);
    if (!slot) throw wrongVolume(volumeId);
    if (slot.holds === Infinity) return work(slot.open!.volume);
    const left = this.visits.get(visitor)?.slot;
    const visit = { slot, untilMs: Infinity };
    this.visits.set(visitor, visit);
    try {
      if (left?.neededMs === -Infinity) await this.closeUnused(left);
      return await work(await this.inTurn(slot, () => this.opened(slot)));
    } finally {
      visit.untilMs = performance.now() + LINGER_MS;
    }
  }

  /** Opens the volume until it is idle again. Throws the same errors as with(). */
  open(volumeId: string): Promise<void> {
    return this.with(volumeId, () => undefined);
  }

  /**
   * Hands a session to its volume. Throws NODE_BRANCH_CLOSED, and the errors of with() and Sessions.admit().
   */
  async admit(session: Session): Promise<void> {
    const { volumeId, role } = session;
    if (role !== 'peer') return this.with(volumeId, (volume) => volume.sessions.admit(session));
    // Peers do not open a volume: the nodes would keep it open for each other forever. An unknown volume may
    // still be announced.
    const volume = this.find(volumeId);
    if (!volume) throw new DbError('NODE_BRANCH_CLOSED', `branch ${volumeId} is not open on this node`);
    volume.sessions.admit(session);
  }

  /** Keeps main open with the full budget. A main with the small one is reopened once nothing holds it. */
  async openMain(): Promise<void> {
    const slot = this.slots.get(this.mainId());
    if (!slot || slot.open?.budget === 'full') return;
    await this.inTurn(slot, async () => {
      if (slot.open?.budget === 'small' && slot.holds === 0) await this.close(slot);
      await this.opened(slot);
    });
  }

  /** Closes the volumes that have not been needed for `idleMs`. */
  async closeIdle(idleMs: number): Promise<void> {
    const now = performance.now();
    const closing: Promise<void>[] = [];
    for (const slot of this.openSlots)
      if (this.isNeeded(slot)) slot.neededMs = now;
      else if (now - slot.neededMs >= idleMs) closing.push(this.closeUnused(slot));
    await Promise.all(closing);
  }

  /** Refuses further openings, and resolves when those in progress have ended. */
  async stopOpening(): Promise<void> {
    this.stopping = true;
    await Promise.all([...this.slots.values()].map(({ turn }) => turn));
  }

  /** Closes all volumes that are not pinned, children before their parents. Call stopOpening() first. */
  async closeAll(): Promise<void> {
    for (;;) {
      const open = this.openSlots.filter(({ holds }) => holds !== Infinity);
      if (open.length === 0) return;
      const leaves = open.filter((slot) => !open.some((other) => other.open?.parent === slot));
      await Promise.all(leaves.map((slot) => this.inTurn(slot, () => this.close(slot))));
    }
  }

  /** The computes of all open volumes. */
  get computes(): KnownCompute[] {
    return this.openSlots.flatMap(({ open }) => open!.volume.computes.list(performance.now()));
  }

  private get openSlots(): Slot[] {
    return [...this.slots.values()].filter(({ open }) => open !== null);
  }

  private isNeeded({ spec, open, holds }: Slot): boolean {
    return holds > 0 || spec.volumeId === this.mainId() || open?.volume.isNeeded === true;
  }

  private closeUnused(slot: Slot): Promise<void> {
    const isVisited = (): boolean =>
      [...this.visits.values()].some((visit) => visit.slot === slot && visit.untilMs > performance.now());
    return this.inTurn(slot, async () => (this.isNeeded(slot) || isVisited() ? undefined : this.close(slot)));
  }

  private async opened(slot: Slot): Promise<Volume> {
    if (slot.open) return slot.open.volume;
    const { volumeId, parentId } = slot.spec;
    if (this.stopping) throw new DbError('NODE_STOPPING', 'this node is stopping');
    if (!this.slots.has(volumeId)) throw wrongVolume(volumeId); // removed while this opening was queued
    const begun = performance.now();
    const budget = volumeId === this.mainId() ? 'full' : 'small';
    const parent = parentId === null ? null : (this.slots.get(parentId) ?? null);
    if (parent) parent.holds += 1; // until close()
    let volume: Volume;
    try {
      volume = await slot.spec.open(budget, parent && (await this.inTurn(parent, () => this.opened(parent))));
    } catch (err) {
      if (parent) release(parent);
      throw err;
    }
    slot.open = { volume, budget, parent };
    volume.failure.catch((err: unknown) => this.failed(slot, volume, err));
    this.logger.info({ branch: volumeId, tookMs: Math.round(performance.now() - begun) }, 'branch opened');
    return volume;
  }

  private async close(slot: Slot): Promise<void> {
    if (!slot.open) return;
    const { volume, parent } = slot.open;
    try {
      await slot.spec.close(volume);
    } finally {
      slot.open = null;
      slot.neededMs = -Infinity;
      if (parent) release(parent);
    }
    this.logger.info({ branch: volume.id }, 'branch closed');
  }

  /**
   * Closes a volume that broke an invariant. The next opening starts from the disk, as a new process would.
   */
  private failed(slot: Slot, volume: Volume, err: unknown): void {
    const branch = volume.id;
    this.logger.error({ err, branch }, `branch ${branch} failed, and is closed: ${errorMessage(err)}`);
    this.inTurn(slot, async () => {
      if (slot.open?.volume === volume) await this.close(slot);
    }).catch((again: unknown) =>
      this.logger.error({ err: again, branch }, `closing it: ${errorMessage(again)}`),
    );
  }

  private inTurn<T>(slot: Slot, work: () => Promise<T>): Promise<T> {
    const done = slot.turn.then(work);
    slot.turn = done.catch(() => undefined); // the caller gets the error
    return done;
  }
}

function release(slot: Slot): void {
  slot.holds -= 1;
  slot.neededMs = performance.now();
}
