/**
 * What the model tests have in common: volumes with random histories, each with a store that has ingested all of its
 * WAL, defers no copy and forgets nothing, and the choice of seeds and policies.
 */
import type { Lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { DatabaseEntry, PageStoreOptions } from '../../../src/engine/pages/types.js';
import type { WalRecord } from '../../../src/engine/wal/types.js';
import { QUESTIONS, RandomHistory, RELATIONS } from './random-history.js';
import type { Questions } from './volume-state.js';
import { importNothing, rel, WrittenLog } from './written-log.js';

const POLICIES: readonly PageStoreOptions[] = [
  { coalesce: { kind: 'lazy' }, pageCachePages: 0 },
  { coalesce: { kind: 'background', pageDeltas: 5, slruDeltas: 6 }, pageCachePages: 4 },
  { coalesce: { kind: 'demand', pageDeltas: 2, slruDeltas: 6 }, pageCachePages: 1000 },
  { coalesce: { kind: 'eager' }, pageCachePages: 1000 },
  { coalesce: { kind: 'lazy' }, pageCachePages: 1000 },
];
/** The copy of the database moves between two tablespaces. */
const COPIES: readonly DatabaseEntry[] = [rel.spcOid, 1700].map((spcOid) => ({ spcOid, dbOid: 77 }));
export const DATABASES: readonly DatabaseEntry[] = [{ spcOid: rel.spcOid, dbOid: rel.dbOid }, ...COPIES];
export const ASKED: Questions = {
  ...QUESTIONS,
  forks: DATABASES.flatMap((database) => QUESTIONS.forks.map((fork) => ({ ...fork, ...database }))),
};
export const IS_LONG = (process.env['THOROUGH'] ?? process.env['SEED']) !== undefined;

/** Consecutive numbers give different policies. */
export function optionsOf(number: number): PageStoreOptions {
  return { memtableBytes: 4 << 20, ...POLICIES[number % POLICIES.length]! };
}

/** The seeds of a range such as "0-3". SEED=7 or SEED=7-20: these only. */
export function seedsOf(usual: string, thorough: string): number[] {
  const range = process.env['SEED'] ?? (process.env['THOROUGH'] ? thorough : usual);
  const [first, last = first] = range.split('-').map(Number) as [number, number?];
  return Array.from({ length: last - first + 1 }, (_, i) => first + i);
}

interface Copy {
  /** Index into COPIES. */
  readonly place: number;
  readonly history: RandomHistory;
}

/** A position at which a branch can begin: after `records` records of the volume. */
interface Mark {
  readonly records: number;
  readonly history: RandomHistory;
  readonly copy: Copy | null;
}

export class Oracle {
  /** Where the volume began. */
  readonly at: Lsn;
  private readonly log: WrittenLog;
  private readonly history: RandomHistory;
  private copy: Copy | null = null;
  private marks: Mark[] = [];

  private constructor(
    readonly whole: PageStore,
    /** From the beginning of the first volume on. */
    readonly records: WalRecord[],
    private readonly chance: () => number,
    historyOf: (log: WrittenLog) => RandomHistory,
  ) {
    importNothing(whole);
    whole.parts.copies.depthMax = 0;
    const ingester = new Ingester(whole, { secret: null });
    if (records.length > 0) ingester.ingestBatch(records);
    this.at = whole.appliedLsn;
    this.log = new WrittenLog(ingester, records.at(-1));
    this.history = historyOf(this.log);
  }

  /** An empty volume, in the empty store `whole`. `hasGaps`: see RandomHistory. */
  static first(whole: PageStore, chance: () => number, hasGaps = false): Oracle {
    return new Oracle(whole, [], chance, (log) => new RandomHistory(log, chance, RELATIONS, hasGaps));
  }

  /** A branch at a recent position, in the empty store `whole`. */
  branch(whole: PageStore): Oracle {
    const { records, history, copy } = this.marks[this.pick(this.marks.length)] ?? this.mark();
    const branch = new Oracle(whole, this.records.slice(0, records), this.chance, (log) =>
      history.branch(log),
    );
    branch.copy = copy && { ...copy, history: copy.history.branch(branch.log) };
    return branch;
  }

  /** Writes and ingests some more records, and returns them. */
  write(): WalRecord[] {
    const { log, records } = this;
    const before = records.length;
    for (let parts = 1 + this.pick(3); parts > 0; parts--) {
      const written = log.records.length;
      this.history.grow(1 + this.pick(30));
      this.changeCopy();
      this.copy?.history.grow(this.pick(10));
      records.push(...log.records.slice(written));
      this.marks = [...this.marks.slice(-5), this.mark()];
    }
    log.flush();
    return records.slice(before);
  }

  /** Sometimes creates the copy, moves it to the other tablespace, or drops it. */
  private changeCopy(): void {
    const { log, copy } = this;
    const dice = this.pick(100);
    const copied = (from: DatabaseEntry, history: RandomHistory, place: number): Copy => {
      log.copyDatabase(from, COPIES[place]!);
      const relations = RELATIONS.map((relation) => ({ ...relation, ...COPIES[place]! }));
      return { place, history: history.branch(log, relations) };
    };
    if (dice < 15) this.copy = copied(rel, this.history, copy?.place ?? 0);
    else if (copy && dice < 33) {
      this.copy = dice < 25 ? copied(COPIES[copy.place]!, copy.history, 1 - copy.place) : null;
      log.dropDatabase(COPIES[copy.place]!);
    }
  }

  private mark(): Mark {
    const { log, copy } = this;
    return {
      records: this.records.length,
      history: this.history.branch(log),
      copy: copy && { ...copy, history: copy.history.branch(log) },
    };
  }

  private pick(n: number): number {
    return Math.floor(this.chance() * n);
  }
}
