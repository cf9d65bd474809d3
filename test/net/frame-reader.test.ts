/** FrameReader passes on every byte, in order, and each WebSocket frame in one buffer, however reads are cut. */
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import fc from 'fast-check';
import { FrameReader } from '../../src/net/frame-reader.js';

const LIMIT = 200_000;

function frameOf(length: number, fill: number): Buffer {
  const header = Buffer.alloc(length < 126 ? 2 : length < 65_536 ? 4 : 10);
  header[0] = 0x82;
  header[1] = length < 126 ? length : length < 65_536 ? 126 : 127;
  if (header.length === 4) header.writeUInt16BE(length, 2);
  if (header.length === 10) header.writeUInt32BE(length, 6);
  return Buffer.concat([header, Buffer.alloc(length, Buffer.of(fill, 126, 127))]);
}

/** Gives the reader `bytes` as a socket would, in reads of these sizes in turn. Returns what it passes on. */
function passedOn(bytes: Buffer, sizes: readonly number[], readableLength = 0): Buffer[] {
  const passed: Buffer[] = [];
  const reader = new FrameReader(LIMIT);
  const push = (chunk: Buffer): number => passed.push(chunk);
  reader.attach({
    readableLength,
    push,
    emit: (_: string, chunk: Buffer) => push(chunk),
  } as unknown as Socket);
  reader.begin();
  for (let at = 0, i = 0; at < bytes.length; i++) {
    const into = (reader.onread.buffer as () => Buffer)();
    const length = bytes.copy(into, 0, at, Math.min(bytes.length, at + sizes[i % sizes.length]!));
    at += length;
    reader.onread.callback(length, into);
  }
  return passed;
}

describe('FrameReader', () => {
  it('passes on whole frames', () => {
    const length = fc.constantFrom(0, 1, 125, 126, 8204, 65_535, 65_536, LIMIT);
    const sizes = fc.array(fc.oneof(fc.integer({ min: 1, max: 12 }), fc.integer({ min: 1, max: 100_000 })));
    fc.assert(
      fc.property(fc.array(length, { maxLength: 6 }), sizes, (lengths, cuts) => {
        const frames = lengths.map((bytes, i) => frameOf(bytes, i));
        assert.deepEqual(passedOn(Buffer.concat(frames), [...cuts, 4000]), frames);
      }),
      { seed: 1, numRuns: 100 },
    );
    const frames = [frameOf(65_536, 1), frameOf(300, 2), frameOf(0, 3)];
    assert.deepEqual(passedOn(Buffer.concat(frames), [1]), frames);
  });

  it('does not wait for a frame that is too long', () => {
    const bytes = Buffer.concat([frameOf(3, 1), frameOf(2 * LIMIT, 2).subarray(0, 100)]);
    assert.deepEqual(Buffer.concat(passedOn(bytes, [7])), bytes);
  });

  it('holds nothing back if the upgrade came with the beginning of a frame', () => {
    const bytes = frameOf(300, 127).subarray(6);
    assert.deepEqual(Buffer.concat(passedOn(bytes, [50], 6)), bytes);
  });
});
