/** The forks and SLRU pages that exist according to the rows of a store's state (base.ts). */
import type { Lsn } from '../../lsn.js';
import { decodeRanges, FactClass } from '../rows/facts.js';
import { KeySpace, readInvertedLsn, REL_PREFIX, slruNames } from '../rows/keys.js';
import type { RelationFork } from '../types.js';
import { decodeFork, forkOf } from '../versions/forks.js';
import { FACT_CLASS_AT, type BaseRow } from './base.js';
import type { RebuildStep } from './rebuild.js';

/** A fork that has blocks. */
export interface DatedFork {
  readonly rel: RelationFork;
  /** The LSN at which it was created, imported or copied with its database. */
  readonly since: Lsn;
  /** The LSN at which it got its size. */
  readonly sizedAt: Lsn;
}

export interface BaseContents {
  /** As listPartsInSteps() lists them. */
  readonly parts: readonly RebuildStep[];
  readonly forks: readonly DatedFork[];
}

const ROWS_PER_STEP = 2000;

export function* contentsInSteps(rows: readonly BaseRow[]): Generator<void, BaseContents> {
  const slrus: RebuildStep[] = [];
  const relations: RebuildStep[] = [];
  const forks: DatedFork[] = [];
  for (const [i, { key, value }] of rows.entries()) {
    if ((i + 1) % ROWS_PER_STEP === 0) yield;
    if (value[0] === 0) continue; // dropped
    if (key[0] === KeySpace.fork) {
      const { nblocks, since } = decodeFork(value);
      if (nblocks === 0) continue;
      const rel = forkOf(key, nblocks);
      relations.push({ kind: 'pages', rel, first: 0, count: nblocks });
      forks.push({ rel, since, sizedAt: readInvertedLsn(key, REL_PREFIX) });
    } else if (key[0] === KeySpace.fact && key[FACT_CLASS_AT] === FactClass.slruPages) {
      const slru = slruNames[key.readUInt32BE(FACT_CLASS_AT + 1)]!;
      for (const [first, last] of decodeRanges(value.subarray(1)))
        slrus.push({ kind: 'slru', slru, first, count: last - first + 1 });
    }
  }
  return { parts: [...slrus, ...relations], forks };
}
