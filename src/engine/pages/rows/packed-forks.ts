/**
 * Relation forks back to back, as they are sent and stored: there may be 100,000s of them. Each is
 * tablespace, database and relation number (u32, little-endian), fork (u8) and blocks (u32), in the order of
 * their keys.
 */
import type { RelFileLocator } from '../../wal/types.js';
import type { RelationFork } from '../types.js';

export const PACKED_FORK = 17;
/** About a millisecond. */
const FORKS_PER_STEP = 4096;

/** A fork as it is now; `nblocks` null: it does not exist. */
export interface ForkNow extends RelFileLocator {
  readonly fork: number;
  readonly nblocks: number | null;
}

/**
 * A cursor over packed forks that itself acts as the current fork. An object for each of 100,000 forks would
 * take ten times as long, especially in a process that has just started, and leave garbage to collect.
 */
export class ForkCursor implements RelationFork {
  private readonly view: DataView;
  private at = -PACKED_FORK;

  constructor(private readonly packed: Buffer) {
    this.view = new DataView(packed.buffer, packed.byteOffset, packed.length);
  }

  /** Moves to the next fork; the first call moves to the first. False at the end. */
  next(): boolean {
    this.at += PACKED_FORK;
    return this.at < this.packed.length;
  }

  get spcOid(): number {
    return this.view.getUint32(this.at, true);
  }
  get dbOid(): number {
    return this.view.getUint32(this.at + 4, true);
  }
  get relNumber(): number {
    return this.view.getUint32(this.at + 8, true);
  }
  get fork(): number {
    return this.view.getUint8(this.at + 12);
  }
  get nblocks(): number {
    return this.view.getUint32(this.at + 13, true);
  }

  /** Offset of the current fork in the packed bytes. */
  get offset(): number {
    return this.at;
  }

  /** Returns a copy of the current fork that the caller may keep. */
  copy(): RelationFork {
    const { spcOid, dbOid, relNumber, fork, nblocks } = this;
    return { spcOid, dbOid, relNumber, fork, nblocks };
  }
}

export function packForks(forks: readonly RelationFork[]): Buffer {
  const out = Buffer.allocUnsafe(forks.length * PACKED_FORK);
  let at = 0;
  for (const fork of forks) at = putFork(out, at, fork, fork.nblocks);
  return out;
}

export function* packForksInSteps(forks: readonly RelationFork[]): Generator<void, Buffer> {
  const out = Buffer.allocUnsafe(forks.length * PACKED_FORK);
  for (let from = 0; from < forks.length; from += FORKS_PER_STEP) {
    packForks(forks.slice(from, from + FORKS_PER_STEP)).copy(out, from * PACKED_FORK);
    yield;
  }
  return out;
}

export function* unpackForksInSteps(packed: Buffer): Generator<void, RelationFork[]> {
  const forks: RelationFork[] = [];
  for (const fork = new ForkCursor(packed); fork.next();)
    if (forks.push(fork.copy()) % FORKS_PER_STEP === 0) yield;
  return forks;
}

/** `packed` must hold whole forks. */
export function unpackForks(packed: Buffer): RelationFork[] {
  return Array.from({ length: packed.length / PACKED_FORK }, (_, i) => {
    const at = i * PACKED_FORK;
    return {
      spcOid: packed.readUInt32LE(at),
      dbOid: packed.readUInt32LE(at + 4),
      relNumber: packed.readUInt32LE(at + 8),
      fork: packed[at + 12]!,
      nblocks: packed.readUInt32LE(at + 13),
    };
  });
}

/** Returns `packed` with the forks of `now` updated. All must be of one database and tablespace. */
export function mergeForks(packed: Buffer, now: readonly ForkNow[]): Buffer {
  const changed = [...now]
    .sort((a, b) => a.relNumber - b.relNumber || a.fork - b.fork)
    .filter((a, i, { [i - 1]: b }) => a.relNumber !== b?.relNumber || a.fork !== b.fork);
  const out = Buffer.allocUnsafe(packed.length + changed.length * PACKED_FORK);
  let end = 0;
  let from = 0;
  for (const fork of changed) {
    let to = from;
    while (to < packed.length && order(packed, to, fork) < 0) to += PACKED_FORK;
    end += packed.copy(out, end, from, to);
    from = to < packed.length && order(packed, to, fork) === 0 ? to + PACKED_FORK : to;
    if (fork.nblocks !== null) end = putFork(out, end, fork, fork.nblocks);
  }
  end += packed.copy(out, end, from);
  return out.subarray(0, end);
}

/** Like mergeForks(); `now` must be in the order of the keys. */
export function* mergeForksInSteps(packed: Buffer, now: readonly ForkNow[]): Generator<void, Buffer> {
  const parts: Buffer[] = [];
  let [from, next] = [0, 0];
  while (next < now.length) {
    let [to, end] = [from, next];
    for (let taken = 0; taken < FORKS_PER_STEP && end < now.length; taken++) {
      const side = to < packed.length ? order(packed, to, now[end]!) : 1;
      if (side <= 0) to += PACKED_FORK;
      if (side >= 0) end++;
    }
    parts.push(mergeForks(packed.subarray(from, to), now.slice(next, end)));
    [from, next] = [to, end];
    yield;
  }
  return Buffer.concat([...parts, packed.subarray(from)]);
}

function putFork(out: Buffer, at: number, fork: RelFileLocator & { fork: number }, nblocks: number): number {
  out.writeUInt32LE(fork.spcOid, at);
  out.writeUInt32LE(fork.dbOid, at + 4);
  out.writeUInt32LE(fork.relNumber, at + 8);
  out[at + 12] = fork.fork;
  return out.writeUInt32LE(nblocks, at + 13);
}

function order(packed: Buffer, at: number, { relNumber, fork }: ForkNow): number {
  return packed.readUInt32LE(at + 8) - relNumber || packed[at + 12]! - fork;
}
