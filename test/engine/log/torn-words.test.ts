/**
 * Power failures on persistent memory, where only eight bytes are written atomically. Everything else in a WAL
 * directory is replaced by a rename, so the WAL files are all that can be torn.
 */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { FRAME_HEADER, FRAME_TRAILER, WORD } from '../../../src/engine/log/format.js';
import { nodeFs, type LogFs } from '../../../src/engine/log/fs.js';
import type { LogOptions, LogStore } from '../../../src/engine/log/store.js';
import { random } from '../../chaos/random.js';
import { create, flipBit, logFiles, open, pattern, put, START, unsyncedFs } from './helpers.js';
import { withDir } from '../../helpers/fixture.js';

const SEEDS = process.env['THOROUGH'] ? 1000 : 25;
const FAILURES_PER_SEED = 8;
const onPersistentMemory: LogFs = { ...unsyncedFs, isPersistentMemory: () => Promise.resolve(true) };

/** A device whose power fails at a chosen sync. */
class TearingDevice {
  /** The number of syncs that still succeed. */
  syncsLeft = Infinity;
  private readonly paths = new Map<number, string>();
  /** Each file as of its last sync. */
  private readonly synced = new Map<string, Buffer>();

  readonly fs: LogFs = {
    ...onPersistentMemory,
    open: async (file, flags) => {
      if (flags !== 'r') this.assertPower();
      const fd = await nodeFs.open(file, flags);
      this.paths.set(fd, file);
      if (flags === 'wx+') this.synced.set(file, Buffer.alloc(0));
      return fd;
    },
    writev: (fd, buffers, position) => {
      this.assertPower();
      return nodeFs.writev(fd, buffers, position);
    },
    datasync: async (fd) => {
      this.syncsLeft--;
      this.assertPower();
      this.synced.set(this.paths.get(fd)!, fs.readFileSync(this.paths.get(fd)!));
    },
  };

  constructor(private readonly next: () => number) {}

  /** Each word that was not synced is either new or old, and a file may have its new length without its new words. */
  restart(): void {
    const { next } = this;
    for (const [file, old] of this.synced) {
      if (!fs.existsSync(file)) continue;
      const written = fs.readFileSync(file);
      const added = written.length - old.length;
      const torn = Buffer.alloc(old.length + (next() < 0.8 ? added : Math.floor(next() * added)));
      old.copy(torn);
      const lostShare = [0, 0.002, 0.02, 0.5, 0.98][Math.floor(next() * 5)]!;
      const until = next() < 0.7 ? torn.length : old.length + next() * added;
      for (let at = 0; at < until; at += WORD) if (next() >= lostShare) written.copy(torn, at, at, at + WORD);
      fs.writeFileSync(file, torn);
      this.synced.set(file, torn);
    }
    this.syncsLeft = Infinity;
  }

  private assertPower(): void {
    if (this.syncsLeft < 0) throw Object.assign(new Error('the power has failed'), { code: 'EIO' });
  }
}

/** Appends, begins epochs and removes old files until a write fails. Returns what had been acknowledged. */
async function work(store: LogStore, next: () => number): Promise<{ end: number; epochs: number }> {
  const below = (limit: number): number => Math.floor(next() * limit);
  for (;;) {
    const acknowledged = { end: store.durableEnd, epochs: store.durableHistory.length };
    if (next() < 0.3) await store.dropBefore(store.durableEnd);
    for (let frames = 1 + below(3); frames > 0; frames--) {
      const { endLsn, history } = store;
      if (next() < 0.3) store.setHistory(endLsn, [...history, { epoch: history.length, startLsn: endLsn }]);
      store.append(endLsn, pattern(endLsn, 1 + below(next() < 0.5 ? 40 : 1500)));
    }
    try {
      await store.sync();
    } catch (err) {
      assert.equal((err as { code?: string }).code, 'LOG_WRITE_FAILED');
      await assert.rejects(store.close());
      return acknowledged;
    }
  }
}

describe('a WAL whose writes are torn within a sector', () => {
  it('loses nothing that was acknowledged, and reports no damage', async () => {
    let tornTails = 0;
    for (let seed = 1; seed <= SEEDS; seed++)
      await withDir(async (dir) => {
        const next = random(seed);
        const device = new TearingDevice(next);
        const options: Partial<LogOptions> = { fs: device.fs, fileBytes: 5000, cacheBytes: 0 };
        let store = await create(dir, options);
        for (let failure = 0; failure < FAILURES_PER_SEED; failure++) {
          const where = `seed ${seed}, failure ${failure}`;
          device.syncsLeft = Math.floor(next() * 6);
          const acknowledged = await work(store, next);
          const { history } = store;
          if (next() < 0.3) {
            // Only the process died. The power fails while the next one writes the tail again in place.
            device.syncsLeft = 0;
            await assert.rejects(open(dir, options), { code: 'LOG_WRITE_FAILED' });
          }
          device.restart();
          store = await open(dir, options);
          const { startLsn, endLsn } = store;
          assert.deepEqual(store.damages, [], where);
          assert.ok(endLsn >= acknowledged.end && store.history.length >= acknowledged.epochs, where);
          assert.deepEqual(store.history, history.slice(0, store.history.length), where);
          assert.ok(store.read(startLsn, endLsn).equals(pattern(startLsn, endLsn - startLsn)), where);
          await store.scrub();
          assert.deepEqual(store.damages, [], where);
          if (store.report.tornTail) tornTails++;
        }
        await store.close();
      });
    assert.ok(tornTails > SEEDS, `only ${tornTails} writes were torn`);
  }).timeout(SEEDS * 1000);

  /** Spoils a file with two writes of 800 bytes, given the offsets of their payloads, and opens it. */
  async function spoiled(
    device: LogFs,
    spoil: (file: string, first: number, last: number) => void,
  ): Promise<{ end: number; damaged: number[] }> {
    let found = { end: 0, damaged: [0] };
    await withDir(async (dir) => {
      const store = await create(dir, { fs: device });
      const file = logFiles(dir)[0]!;
      const first = fs.statSync(file).size + FRAME_HEADER;
      await put(store, 800);
      await put(store, 800);
      await store.close();
      spoil(file, first, first + 800 + FRAME_TRAILER + FRAME_HEADER);
      const opened = await open(dir, { fs: device });
      found = { end: opened.endLsn - START, damaged: opened.damages.map(({ begin }) => begin - START) };
      await opened.close();
    });
    return found;
  }

  function zero(file: string, near: number, bytes: number): void {
    const content = fs.readFileSync(file);
    const from = Math.ceil(near / WORD) * WORD;
    fs.writeFileSync(file, content.fill(0, from, Math.min(content.length, from + bytes)));
  }

  it('still reports damage in a write that was followed by another, and a changed bit in the last', async () => {
    const early = await spoiled(onPersistentMemory, (file, first) => zero(file, first + 100, WORD));
    assert.deepEqual(early, { end: 1600, damaged: [0] });
    const changed = await spoiled(onPersistentMemory, (file, _, last) => flipBit(file, last + 100));
    assert.deepEqual(changed, { end: 1600, damaged: [800] });
  });

  it('on a disk, accepts zeros from any word to the end, but not within the last write', async () => {
    const disk = { ...unsyncedFs, isPersistentMemory: () => Promise.resolve(false) };
    const tail = await spoiled(disk, (file, _, last) => zero(file, last + 780, Infinity));
    assert.deepEqual(tail, { end: 800, damaged: [] });
    const hole = await spoiled(disk, (file, _, last) => zero(file, last + 100, WORD));
    assert.deepEqual(hole, { end: 1600, damaged: [800] });
  });
});
