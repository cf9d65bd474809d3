/**
 * The permit of a WAL's end: the owner has all that the appender may acknowledge, whenever it recalls the permit.
 */
import assert from 'node:assert/strict';
import { closeSync, openSync, writevSync } from 'node:fs';
import * as fc from 'fast-check';
import { PermittedEnd, Permit, newRing, type PermitDisk } from '../../../src/engine/log/permit.js';
import type { LogStore } from '../../../src/engine/log/store.js';
import { lsn } from '../../../src/engine/lsn.js';
import { create, IMPORT, logFiles, open, pattern, put, START, unsyncedFs } from './helpers.js';
import { withDir } from '../../helpers/fixture.js';

const MIB = 1024 * 1024;
const ring = newRing();

/** A permit with both sides in this thread. `during` runs in the middle of the appender's calls to the disk. */
class Granted implements PermitDisk {
  during: Partial<Record<keyof PermitDisk, () => void>> = {};
  readonly permit: Permit;
  readonly end: PermittedEnd;

  constructor(private readonly store: LogStore) {
    this.permit = new Permit(store.grant()!, ring);
    this.end = new PermittedEnd(this.permit.terms, this);
  }

  writev(buffers: Buffer[], position: number): number {
    this.during.writev?.();
    const fd = openSync(this.permit.terms.file, 'r+');
    try {
      return writevSync(fd, buffers, position);
    } finally {
      closeSync(fd);
    }
  }

  datasync(): void {
    this.during.datasync?.();
  }

  append(bytes: Buffer): boolean {
    return this.end.append(this.end.end, bytes, this.end.end);
  }

  collect(): void {
    const written = this.permit.take();
    if (written) this.store.adopt(written);
  }

  recall(): void {
    const isClean = this.permit.recall();
    this.collect();
    this.store.returned(isClean);
  }
}

describe('the permit of a WAL’s end', () => {
  const withLog = (
    body: (store: LogStore, dir: string) => Promise<void>,
    fileBytes = 64 * MIB,
  ): Promise<void> =>
    withDir(async (dir) => body(await create(dir, { fs: unsyncedFs, fileBytes, cacheBytes: MIB }), dir));

  async function assertHolds(store: LogStore, dir: string, expected: Buffer): Promise<void> {
    const end = lsn(START + expected.length);
    assert.equal(store.durableEnd, end);
    assert.ok(store.read(START, end).equals(expected), 'as the owner has it');
    await store.close();
    const again = await open(dir, { fs: unsyncedFs });
    assert.deepEqual([again.durableEnd, again.damages], [end, []]);
    assert.ok(again.read(START, end).equals(expected), 'as a restart finds it');
    await again.close();
  }

  it('produces the WAL that the owner would have written, over laps of the ring and new files', async () => {
    const source = pattern(0, MIB + 4096);
    const size = fc.oneof(fc.integer({ min: 1, max: 2000 }), fc.integer({ min: 200_000, max: MIB }));
    const steps = fc.array(fc.record({ size, collects: fc.boolean() }), { minLength: 40, maxLength: 60 });
    let appended = 0;
    const property = fc.asyncProperty(steps, (appends) =>
      withLog(async (store, dir) => {
        const all: Buffer[] = [];
        let granted: Granted | null = new Granted(store);
        for (const [i, { size, collects }] of appends.entries()) {
          const bytes = source.subarray(i, i + size);
          all.push(bytes);
          if (granted?.append(bytes)) {
            appended += size;
            if (collects) granted.collect();
            continue;
          }
          granted?.recall();
          store.append(store.endLsn, bytes);
          await store.sync();
          const mayGrant = store.grant() !== null;
          store.returned(true);
          granted = mayGrant ? new Granted(store) : null;
        }
        granted?.recall();
        await assertHolds(store, dir, Buffer.concat(all));
      }, 9 * MIB),
    );
    await fc.assert(property, { seed: 1, numRuns: 4 });
    assert.ok(appended > 30 * MIB, `the appender wrote ${appended} bytes`);
  });

  it('is refused while anything is not durable, and keeps the owner from changing the WAL', () =>
    withLog(async (store) => {
      store.append(START, pattern(START, 10));
      assert.equal(store.grant(), null);
      await store.sync();
      const granted = new Granted(store);
      assert.throws(() => store.append(store.endLsn, Buffer.of(1)), { code: 'BUG_LOG_LENT' });
      assert.throws(() => store.setHistory(START, IMPORT), { code: 'BUG_LOG_LENT' });
      granted.recall();
      await store.close();
    }));

  it('accepts no append after a recall, and the owner continues in the same file', () =>
    withLog(async (store, dir) => {
      const granted = new Granted(store);
      assert.ok(granted.append(pattern(START, 100)));
      granted.recall();
      assert.equal(granted.append(pattern(0, 500, 1)), false);
      await put(store, 50);
      assert.equal(logFiles(dir).length, 1);
      await assertHolds(store, dir, pattern(START, 150));
    }));

  for (const call of ['writev', 'datasync'] as const) {
    it(`allows no acknowledgement when it is recalled during ${call}, and those bytes are cut off`, () =>
      withLog(async (store, dir) => {
        const granted = new Granted(store);
        assert.ok(granted.append(pattern(START, 100)));
        granted.during[call] = () => granted.recall();
        assert.equal(granted.append(pattern(0, 500, 1)), false);
        assert.equal(store.durableEnd, START + 100);
        await put(store, 50);
        await assertHolds(store, dir, pattern(START, 150));
      }));

    it(`has the owner begin a new file after a failure of ${call}`, () =>
      withLog(async (store, dir) => {
        const granted = new Granted(store);
        granted.during[call] = () => assert.fail('EIO');
        assert.throws(() => granted.append(pattern(START, 500)), /EIO/);
        granted.during = {};
        assert.equal(granted.append(pattern(START, 500)), false, 'a second sync of that file proves nothing');
        granted.recall();
        await put(store, 500);
        assert.equal(logFiles(dir).length, 2);
        await assertHolds(store, dir, pattern(START, 500));
      }));
  }
});
