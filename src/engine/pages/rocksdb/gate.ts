/**
 * Lets other threads of the process use a store for only as long as it is open. The add-on shares one RocksDB among all
 * handles with the same path. So another thread's handle would keep a closed store open, and one that is made after
 * the close would open the store again, or create it.
 *
 * A gate is one word of shared memory: a bit for each thread that is inside, and one that says that it is closed.
 */
import { setTimeout as sleep } from 'node:timers/promises';

export type Gate = Int32Array;

/** What another thread needs to read an open store. */
export interface SharedStore {
  /** The path as the add-on knows it. */
  readonly dir: string;
  /** Differs for each opening in this process. */
  readonly opening: number;
  readonly gate: Gate;
}

const CLOSED = 1 << 30;
const CHECK_MS = 2;

export const isClosed = (gate: Gate): boolean => (Atomics.load(gate, 0) & CLOSED) !== 0;

/** `thread` is a number below 30. Returns false if the gate is closed. */
export function enter(gate: Gate, thread: number): boolean {
  if ((Atomics.or(gate, 0, 1 << thread) & CLOSED) === 0) return true;
  leave(gate, thread);
  return false;
}

export function leave(gate: Gate, thread: number): void {
  Atomics.and(gate, 0, ~(1 << thread));
  Atomics.notify(gate, 0);
}

/** The gates that are open, or that a thread may still be inside. On the main thread only. */
const gates = new Set<Gate>();

export function openGate(): Gate {
  const gate = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  gates.add(gate);
  return gate;
}

/** Resolves when all threads have left. Like a read on this thread, it takes as long as the disk does. */
export async function closeGate(gate: Gate): Promise<void> {
  while (!closeGateNow(gate, 0)) await sleep(CHECK_MS);
}

/** Blocks until all threads have left. Returns false if one is still inside after `timeoutMs`. */
export function closeGateNow(gate: Gate, timeoutMs: number): boolean {
  Atomics.or(gate, 0, CLOSED);
  const endMs = performance.now() + timeoutMs;
  for (let word; (word = Atomics.load(gate, 0)) !== CLOSED;) {
    if (performance.now() >= endMs) return false;
    Atomics.wait(gate, 0, word, endMs - performance.now());
  }
  gates.delete(gate);
  return true;
}

export function closeAllGatesNow(timeoutMs: number): void {
  for (const gate of gates) closeGateNow(gate, 0);
  const endMs = performance.now() + timeoutMs;
  for (const gate of gates) closeGateNow(gate, endMs - performance.now());
}

/** For a thread that has ended, perhaps without leaving. Its handles were closed with it. */
export function leaveAllGates(thread: number): void {
  for (const gate of gates) leave(gate, thread);
}
