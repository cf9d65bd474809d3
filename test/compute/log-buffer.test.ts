/**
 * The WAL buffer against one plain Buffer: the same bytes for any pushes, trims and reads; what was trimmed
 * is refused, never wrong.
 */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { encodeAppend } from '../../src/net/storage-client.js';
import { LogBuffer } from '../../src/compute/shipping/log-source.js';
import { isDbError } from '../../src/base/errors.js';
import { lsn } from '../../src/engine/lsn.js';
import { countCollected } from '../helpers/collected.js';

type Step = { kind: 'push'; size: number } | { kind: 'trim' | 'slice'; from: number; to: number };

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 3, arbitrary: fc.nat(40).map((size) => ({ kind: 'push' as const, size })) },
  fc
    .record({
      kind: fc.constantFrom('trim' as const, 'slice' as const),
      from: fc.nat(1000),
      to: fc.nat(1000),
    })
    .map((s) => s as Step),
);

describe('LogBuffer', () => {
  it('holds what a plain buffer holds', async () => {
    await fc.assert(
      fc.property(fc.nat(100_000), fc.array(step, { maxLength: 120 }), (start, steps) => {
        const buffer = new LogBuffer(lsn(start));
        let model = Buffer.alloc(0); // everything ever pushed, from `start` on
        let trimmed = start; // no read at or above this may fail
        for (const s of steps) {
          const size = model.length + 1;
          if (s.kind === 'push') {
            const bytes = Buffer.from(Array.from({ length: s.size }, (_, i) => (model.length + i) & 0xff));
            buffer.push(bytes);
            model = Buffer.concat([model, bytes]);
          } else if (s.kind === 'trim') {
            const at = start + (s.from % size);
            buffer.trim(lsn(at));
            trimmed = Math.max(trimmed, at);
          } else {
            const [from, to] = [s.from % size, s.to % size].sort((a, b) => a - b) as [number, number];
            if (start + from >= buffer.begin) {
              assert.ok(buffer.slice(lsn(start + from), lsn(start + to)).equals(model.subarray(from, to)));
            } else {
              assert.throws(
                () => buffer.slice(lsn(start + from), lsn(start + to)),
                (err) => isDbError(err, 'BUG_LOG_BUFFER'),
              );
            }
          }
          assert.equal(buffer.end, start + model.length);
          assert.ok(buffer.begin <= trimmed, 'more was trimmed than was asked for');
          assert.equal(buffer.bytes, buffer.end - buffer.begin);
        }
      }),
      { numRuns: 500 },
    );
  });

  it('refuses what lies beyond its end', () => {
    const buffer = new LogBuffer(lsn(100));
    buffer.push(Buffer.from('abc'));
    assert.throws(
      () => buffer.slice(lsn(101), lsn(104)),
      (err) => isDbError(err, 'BUG_LOG_BUFFER'),
    );
    assert.equal(buffer.slice(lsn(101), lsn(103)).toString(), 'bc');
  });

  it('returns a range within one chunk without copying it', () => {
    const buffer = new LogBuffer(lsn(0));
    const bytes = Buffer.from('abcdef');
    buffer.push(bytes);
    assert.equal(buffer.slice(lsn(1), lsn(3)).buffer, bytes.buffer);
  });

  it('releases trimmed bytes at once', async () => {
    const buffer = new LogBuffer(lsn(0));
    const size = 1024;
    const pushed = Array.from({ length: 200 }, () => {
      const bytes = Buffer.from(new ArrayBuffer(size));
      buffer.push(bytes);
      return new WeakRef(bytes);
    });
    buffer.trim(lsn(100 * size));
    assert.equal(await countCollected(pushed), 100);
    assert.equal(buffer.slice(lsn(100 * size), lsn(200 * size)).length, 100 * size);
  });

  it('is sent in pieces as it would be in one', () => {
    const buffer = new LogBuffer(lsn(100));
    for (const part of ['ab', 'cde', 'f']) buffer.push(Buffer.from(part));
    const head = { epoch: 3, begin: lsn(101), commitLsn: lsn(100) };
    for (const end of [102, 104, 106]) {
      const inOne = encodeAppend(head, [buffer.slice(lsn(101), lsn(end))]);
      assert.deepEqual(encodeAppend(head, buffer.pieces(lsn(101), lsn(end))), inOne);
      assert.equal(inOne.subarray(101 - end).toString(), 'bcdef'.slice(0, end - 101));
    }
  });
});
