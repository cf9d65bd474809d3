/**
 * A read thread. It reads the rows of the pages that the main thread is about to build, and discards them. They are
 * then in the kernel's cache, so the main thread does not wait for the disk. No page depends on what is read here.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { errorMessage } from '../../../../base/errors.js';
import { UNLIMITED } from '../../../../engine/pages/rocksdb/binding.js';
import {
  enter,
  isClosed,
  leave,
  type Gate,
  type SharedStore,
} from '../../../../engine/pages/rocksdb/gate.js';
import { joinAddon } from '../../../../engine/pages/rocksdb/addon.js';
import { Family } from '../../../../engine/pages/rocksdb/family.js';
import { RowMemory } from '../../../../engine/pages/rocksdb/row-memory.js';
import { OLDEST, PageVersionKey } from '../../../../engine/pages/rows/keys.js';
import { ChainReader, endsInBase, type RowSource } from '../../../../engine/pages/versions/chain-reader.js';
import { threadTimes, waitedSince } from './disk-wait.js';
import type { Job, Order, Report, ThreadData } from './job.js';

/** A handle costs half as much as reading a page, so it is kept for this long after a job. */
const HANDLE_MS = 1000;
/** A store that is being closed waits for this check. */
const CHECK_MS = 50;
/** Measuring a wait costs a third as much as reading a page. The other jobs report the same wait for each page. */
const MEASURED_EVERY = 4;

interface Handle extends RowSource {
  readonly family: Family;
  readonly gate: Gate;
}

const { thread, addonFile } = workerData as ThreadData;
const port = parentPort!;
const addon = joinAddon(addonFile);
const key = new PageVersionKey();
const endKey = new PageVersionKey();
/** By the store's opening. */
const handles = new Map<number, Handle>();
/** One for each store that a job reads. */
const memories: RowMemory[] = [];
let timer: NodeJS.Timeout | undefined;
let usedMs = 0;
let jobs = 0;
let pageWaitMs = 0;

/** Null if the store is being closed. */
function handleOf({ dir, opening, gate }: SharedStore): Handle | null {
  const known = handles.get(opening);
  if (known) return isClosed(gate) ? null : known;
  if (!enter(gate, thread)) return null;
  try {
    const family = new Family(addon, dir, { name: 'default', mode: 'optimistic', disableWAL: true });
    const rangePart: RowSource['rangePart'] = (gte, lt, bytes, fillsCache, memory, isLast) =>
      family.read(gte, lt, UNLIMITED, bytes, fillsCache ? 'rows' : 'check', memory, isLast);
    const handle = { family, gate, rangePart };
    handles.set(opening, handle);
    timer ??= setInterval(checkHandles, CHECK_MS);
    return handle;
  } catch (err) {
    leave(gate, thread);
    throw err;
  }
}

function checkHandles(): void {
  const isUnused = performance.now() - usedMs >= HANDLE_MS;
  if (isUnused || [...handles.values()].some(({ gate }) => isClosed(gate))) closeHandles();
}

function closeHandles(): void {
  clearInterval(timer);
  timer = undefined;
  for (const { family, gate } of handles.values()) {
    family.db.close();
    leave(gate, thread);
  }
  handles.clear();
}

/** Makes the same range reads as PageStore.readPages(), in each store down to the one with a page's base version. */
function read(job: Job): void {
  const { first, count, oldest, stores } = job;
  const end = endKey.setPage(job, job.fork, first + count - 1).endOf(count === 1 ? oldest : OLDEST);
  key.setPage(job, job.fork, first);
  const readers: ChainReader[] = [];
  for (let blkno = first; blkno < first + count; blkno++) {
    for (let depth = 0; depth < stores.length; depth++) {
      const store = stores[depth]!;
      const handle = handleOf(store);
      if (handle === null) return closeHandles();
      const reader = (readers[depth] ??= new ChainReader(
        handle,
        (memories[depth] ??= new RowMemory()),
        end,
        count,
      ));
      if (endsInBase(reader.take(key.setBlock(blkno), store.at, oldest))) break;
    }
  }
}

function reportOf(job: Job): Report {
  const before = jobs++ % MEASURED_EVERY === 0 ? threadTimes() : null;
  usedMs = performance.now();
  try {
    read(job);
    if (before) pageWaitMs = waitedSince(before) / job.count;
    return pageWaitMs * job.count;
  } catch (err) {
    return errorMessage(err);
  }
}

port.on('message', (order: Order) => {
  if (order !== null) return port.postMessage(reportOf(order));
  closeHandles();
  port.close();
});
port.postMessage(null satisfies Report);
