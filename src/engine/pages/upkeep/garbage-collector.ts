/**
 * Garbage collection, which README.md in the parent directory introduces. It removes everything that no read
 * at or after a horizon H can see. A page keeps its newest base version at or before H and all newer
 * versions; a fork or a fact keeps its newest version at or before H and all newer ones. Removed are:
 *   - versions older than that base version,
 *   - versions that a drop, a new incarnation or a floor has hidden at H, and therefore permanently, since
 *     these only ever hide more,
 *   - objects that had ceased to exist by H.
 * Versions that a read as of a point before H sees (points.ts) stay, too, and those that a deferred copy of a
 * database reads (copy-sweep.ts). A listed page with a long or
 * large chain gets an image first, and the chain is removed.
 *
 * A pass visits the objects that ingest has listed as changed, in slices; ingest, reads or a crash may come
 * in between. Reads return the same results at every such moment, because a drop marker is removed after all
 * that it hides. The next pass finds the rest.
 */
import type { Lsn } from '../../lsn.js';
import { FactClass } from '../rows/facts.js';
import { spaceKey, KeySpace, prefixEnd } from '../rows/keys.js';
import type { PageStore } from '../store.js';
import { CopySweeps } from './copy-sweep.js';
import { HeldSweep, ListedSweep, RowSweep, WholeSweep } from './sweeps.js';
import { GcCounters, type KeyRange, type Pass, type Sweep } from './pass.js';

/** Keys per step, which take a few milliseconds. */
export const STEP_KEYS = 64;

export class GarbageCollector {
  readonly counters = new GcCounters();
  private sweeps: Sweep[] = [];
  /** PageStore.replacements when the pass began. */
  private replacements = 0;
  /** The removals of points and copies when the pass began. */
  private removals = 0;
  private copies: CopySweeps | null = null;
  /** The free space of the store's disk. */
  freeBytes: () => number = () => Infinity;

  constructor(
    private readonly store: PageStore,
    /** May change between two slices. */
    public stepKeys = STEP_KEYS,
  ) {}

  /** A pass is in progress. */
  get running(): boolean {
    return this.sweeps.length > 0;
  }

  /**
   * There is work even if the horizon has not moved: a point or a copy was released, a copy lacks images, or the
   * store was reopened, which ends a pass.
   */
  get isDue(): boolean {
    const { store, removals, replacements, copies } = this;
    return removals !== removalsIn(store) || replacements !== store.replacements || !!copies?.isUnfinished;
  }

  /**
   * Raises the horizon and begins a pass, replacing any that is in progress. Throws RangeError beyond the
   * applied LSN.
   */
  begin(horizon: Lsn): void {
    this.store.raiseHorizon(horizon);
    const { parts, unlistedLsn } = this.store;
    this.replacements = this.store.replacements;
    this.removals = removalsIn(this.store);
    const pass: Pass = {
      parts,
      horizon: this.store.horizon,
      points: parts.points.before(this.store.horizon),
      pointsBySource: new Map(),
      batch: parts.db.batch(),
      counters: this.counters,
      stepKeys: () => this.stepKeys,
    };
    const copies = (this.copies = new CopySweeps(pass, this.freeBytes));
    this.sweeps = [
      copies.first,
      new RowSweep(pass, controlStates()),
      new ListedSweep(pass),
      new HeldSweep(pass),
    ];
    if (unlistedLsn > 0 && unlistedLsn <= pass.horizon) this.sweeps.push(new WholeSweep(this.store, pass));
    this.sweeps.push(copies.last);
  }

  /**
   * Takes at least one step, and continues until `over` returns true. Returns true when the pass is complete.
   * Never call it in the middle of an ingest batch. An error ends the pass; the next one does the rest.
   */
  slice(over: () => boolean): boolean {
    // The store's content was replaced since the pass began.
    if (this.replacements !== this.store.replacements) this.sweeps = [];
    try {
      while (this.sweeps.length > 0) {
        this.step();
        if (over()) break;
      }
    } catch (err) {
      // A resumed sweep would visit keys a second time, and mistake them for older versions.
      this.sweeps = [];
      throw err;
    }
    return !this.running;
  }

  private step(): void {
    if (this.sweeps[0]!.step()) return;
    this.sweeps.shift();
    if (this.sweeps.length === 0) this.counters.passes++;
  }
}

function removalsIn({ parts }: PageStore): number {
  return parts.points.removals + parts.copies.removals;
}

/** The key range of the control states. Each batch adds one, and they are not in the change list. */
function* controlStates(): Generator<KeyRange, void> {
  const from = Buffer.concat([spaceKey(KeySpace.fact), Buffer.from([FactClass.control])]);
  yield { from, end: prefixEnd(from) };
}
