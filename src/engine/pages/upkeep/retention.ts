/**
 * The inputs of retention: the node's running time at each LSN, the index of commit times, and the versions
 * of the volume's files.
 */
import { MAPPINGS_FILE, SLOTS_FILE } from '../../control/slots.js';
import { INVALID_LSN, lsn, type Lsn } from '../../lsn.js';
import { EMPTY_ID, FactClass, nameOfId } from '../rows/facts.js';
import { spaceKey, KeySpace } from '../rows/keys.js';
import { SAMPLE_BYTES, type CommitTimes, type RecordEnd, type TransactionEnds } from '../rows/times.js';
import { finish } from '../rows/scan.js';
import type { PageStore } from '../store.js';
import type { RocksBatch } from '../rows/rocks.js';

interface Sample {
  readonly runMs: number;
  readonly lsn: Lsn;
}

/** Samples per retention period. The horizon is never off by more than one sampling interval. */
const SAMPLES = 60;

/**
 * A coarse map from the node's running time to the applied LSN, so that history can be kept for a time and
 * not only for a number of bytes. Running time is counted by a monotonic clock while the node runs, and added
 * up across restarts: setting the system clock has no effect, and downtime does not age the history. Stored
 * as JSON.
 */
export class RunningTime {
  private readonly begunAt: number;
  /** Oldest first. At most one lies before the time that history is kept for. */
  private samples: Sample[];

  /** `nowMs`: a reading of any monotonic clock. */
  constructor(
    private readonly store: PageStore,
    /** The retention time, which may change. */
    private readonly keeps: { readonly timeMs: number },
    nowMs: number,
  ) {
    const saved = store.parts.db.get(spaceKey(KeySpace.clock));
    this.samples = saved ? (JSON.parse(saved.toString()) as Sample[]) : [];
    this.begunAt = nowMs - (this.samples.at(-1)?.runMs ?? 0);
  }

  private get keepMs(): number {
    return this.keeps.timeMs;
  }

  /** Records the applied LSN, if a sample is due. */
  observe(nowMs: number): void {
    const runMs = nowMs - this.begunAt;
    const last = this.samples.at(-1);
    const lsn = this.store.appliedLsn;
    if (last && (last.lsn === lsn || runMs - last.runMs < this.keepMs / SAMPLES)) return;
    this.samples.push({ runMs, lsn });
    const first = this.samples.findLastIndex((sample) => sample.runMs <= runMs - this.keepMs);
    this.samples = this.samples.slice(Math.max(0, first)).slice(-4 * SAMPLES);
    const batch = this.store.parts.db.batch();
    batch.put(spaceKey(KeySpace.clock), Buffer.from(JSON.stringify(this.samples)));
    batch.write(false);
  }

  /** An LSN that was already applied `keepMs` ago; 0 if none is known. */
  keptFrom(nowMs: number): Lsn {
    const runMs = nowMs - this.begunAt;
    return this.samples.findLast((sample) => sample.runMs <= runMs - this.keepMs)?.lsn ?? INVALID_LSN;
  }
}

/** Samples removed at a time. */
const TRIM_MAX = 1000;

/**
 * Searches and upkeep of the index of commit times (rows/times.ts): WAL that came without samples is indexed,
 * and samples are removed with their history.
 */
export class LsnSamples {
  readonly samples: Pick<CommitTimes, 'around' | 'upTo' | 'head'>;
  private readonly times: CommitTimes;

  constructor(private readonly store: PageStore) {
    this.samples = this.times = store.parts.times;
  }

  /** Whether all applied WAL is indexed. */
  get isWhole(): boolean {
    return this.times.head?.lsn === this.store.appliedLsn;
  }

  /** Removes some rows of the index. False if it was empty. */
  clear(): boolean {
    return this.times.clear(TRIM_MAX);
  }

  /** Begins at the end of a record, as CommitTimes.begin(). */
  begin(time: number, at: RecordEnd): void {
    const batch = this.store.parts.db.batch();
    this.times.begin(batch, time, at);
    this.write(batch);
  }

  /** Indexes a stretch of WAL, unless the store's content was replaced meanwhile. */
  takeUp(from: Lsn, to: RecordEnd, ends: TransactionEnds): void {
    const batch = this.store.parts.db.batch();
    this.times.put(batch, from, to, ends);
    this.write(batch);
  }

  /** Removes samples from before the horizon. */
  trim(horizon: Lsn): void {
    this.times.trim(horizon, TRIM_MAX);
  }

  /** The LSN from which the WAL is needed to find every time of the history from `horizon` on. */
  neededFrom(horizon: Lsn): Lsn {
    const sample = this.times.upTo(horizon);
    return sample && sample.lsn + SAMPLE_BYTES > horizon ? sample.lsn : horizon;
  }

  /** The LSN of the oldest control state that is kept; 0 in an empty store. */
  oldestControlLsn(): Lsn {
    const { parts, appliedLsn } = this.store;
    const sinceAt = (at: number): Lsn | undefined =>
      parts.facts.get(FactClass.control, EMPTY_ID, lsn(at))?.since;
    let found = sinceAt(appliedLsn) ?? lsn(0);
    // Keys are ordered from newer to older states, and there may be many: so this is a binary search.
    for (let below = 0; found - below > 1;) {
      const middle = below + Math.floor((found - below) / 2);
      const since = sinceAt(middle);
      if (since === undefined) below = middle;
      else found = since;
    }
    return found;
  }

  private write(batch: RocksBatch): void {
    try {
      batch.write(false);
      this.times.written();
    } catch (err) {
      this.times.forget();
      throw err;
    }
  }
}

/** The LSNs after `after` at which the volume's files changed, as far as those versions are kept. */
export function fileVersions({ parts: { facts }, appliedLsn }: PageStore, after: Lsn): Lsn[] {
  const found: Lsn[] = [];
  // A restore never includes slots, and these files change every few seconds.
  const files = finish(facts.listInSteps(FactClass.file, appliedLsn)).filter(
    ({ id }) => ![SLOTS_FILE, MAPPINGS_FILE].includes(nameOfId(id)),
  );
  for (const { id } of files)
    for (let at = appliedLsn; ;) {
      const version = facts.get(FactClass.file, id, at);
      if (!version || version.since <= after) break;
      found.push(version.since);
      at = lsn(version.since - 1);
    }
  return found;
}
