/** The parts that a copy of a page store consists of. */
import type { Lsn } from '../../src/engine/lsn.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { listPartsInSteps, type RebuildStep } from '../../src/engine/pages/upkeep/rebuild.js';

/** Throws like PageStore.readInSteps(). */
export function partsInSteps(store: PageStore, at: Lsn): Generator<void, RebuildStep[]> {
  return store.readInSteps(at, 'the list of relations', (parts) => listPartsInSteps(parts, at));
}
