/**
 * Small volumes and branches of theirs, and the content of their stores: for tests of stores that share
 * pages.
 */
import type { Lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { PageStoreOptions } from '../../../src/engine/pages/types.js';
import { basePages, baseSlruPages, type BaseImage } from '../../../src/engine/pages/upkeep/base.js';
import type { RebuildStep } from '../../../src/engine/pages/upkeep/rebuild.js';
import { retainPoint, shareFrom } from '../../../src/engine/pages/upkeep/share.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import type { StoreDirectory } from './recorded-log.js';
import { importNothing, WrittenLog } from './written-log.js';

/** The parent's point. */
export const NAME = 'a branch';

export interface Volume {
  readonly store: PageStore;
  readonly log: WrittenLog;
}

export async function emptyVolume(
  directory: StoreDirectory,
  name: string,
  options: PageStoreOptions = {},
): Promise<Volume> {
  const store = await directory.store(name, options);
  importNothing(store);
  return { store, log: new WrittenLog(new Ingester(store, { secret: null })) };
}

export function retain(store: PageStore, name = NAME): Lsn {
  const at = store.appliedLsn;
  retainPoint(store, name, at, store.controlSnapshot(at)!.state);
  return at;
}

/** A branch as of now. */
export async function branchOf(
  { store: parent }: Volume,
  directory: StoreDirectory,
  name: string,
  options: PageStoreOptions = {},
): Promise<Volume> {
  const at = retain(parent);
  const store = await directory.store(name, options);
  finish(shareFrom(store, parent, NAME, at));
  return { store, log: logOn(store) };
}

/** A WAL that continues from a store's content. */
export function logOn(store: PageStore): WrittenLog {
  const { lastRecordLsn, appliedLsn } = store;
  const ingester = new Ingester(store, { secret: null });
  return new WrittenLog(ingester, { startLsn: lastRecordLsn, endLsn: appliedLsn });
}

export function vacuumed(store: PageStore, horizon: Lsn = store.appliedLsn): GarbageCollector['counters'] {
  const vacuum = new GarbageCollector(store);
  vacuum.begin(horizon);
  while (!vacuum.slice(() => true));
  return vacuum.counters;
}

export function keysIn(store: PageStore, space: number): number {
  return store.parts.db.keys(Buffer.from([space]), Buffer.from([space + 1]), 1e9).length;
}

/** Another node's images for a step of a rebuild. */
export function imagesFor(
  step: RebuildStep,
  from: PageStore,
  at: Lsn,
  known: readonly Lsn[] = [],
): BaseImage[] {
  const { first, count } = step;
  return step.kind === 'slru'
    ? baseSlruPages(from, step.slru, first, count, at, known)
    : basePages(from, step.rel, step.rel.fork, first, count, at, known);
}
