/** FrameReader passes on each message or other WebSocket frame in one buffer, in order, however reads are cut. */
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import * as fc from 'fast-check';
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

/** `frame`: bytes for ws. `message`: a payload that bypassed it. */
type Passed = { readonly frame: Buffer } | { readonly message: Buffer };

const messageOf = (length: number, fill: number): Passed => ({
  message: Buffer.alloc(length, Buffer.of(fill, 126, 127)),
});
const bytesForWs = (passed: readonly Passed[]): Buffer =>
  Buffer.concat(passed.flatMap((one) => ('frame' in one ? [one.frame] : [])));

/** Gives the reader `bytes` as a socket would, in reads of these sizes in turn. Returns what it passes on. */
function passedOn(bytes: Buffer, sizes: readonly number[], readableLength = 0): Passed[] {
  const passed: Passed[] = [];
  const reader = new FrameReader(LIMIT);
  const push = (chunk: Buffer): number => passed.push({ frame: chunk });
  reader.attach({
    readableLength,
    push,
    emit: (_: string, chunk: Buffer) => push(chunk),
  } as unknown as Socket);
  reader.begin((message) => passed.push({ message }));
  for (let at = 0, i = 0; at < bytes.length; i++) {
    const into = (reader.onread.buffer as () => Buffer)();
    const length = bytes.copy(into, 0, at, Math.min(bytes.length, at + sizes[i % sizes.length]!));
    at += length;
    reader.onread.callback(length, into);
  }
  return passed;
}

describe('FrameReader', () => {
  it('passes on whole messages', async () => {
    const length = fc.constantFrom(0, 1, 125, 126, 8204, 65_535, 65_536, LIMIT);
    const sizes = fc.array(fc.oneof(fc.integer({ min: 1, max: 12 }), fc.integer({ min: 1, max: 100_000 })));
    await fc.assert(
      fc.property(fc.array(length, { maxLength: 6 }), sizes, (lengths, cuts) => {
        const frames = lengths.map((bytes, i) => frameOf(bytes, i));
        assert.deepEqual(passedOn(Buffer.concat(frames), [...cuts, 4000]), lengths.map(messageOf));
      }),
      { seed: 1, numRuns: 100 },
    );
    const lengths = [65_536, 300, 0];
    assert.deepEqual(passedOn(Buffer.concat(lengths.map(frameOf)), [1]), lengths.map(messageOf));
  });

  it('leaves all other frames to ws, in their order', () => {
    const others = {
      ping: Buffer.of(0x89, 0),
      text: Buffer.of(0x81, 1, 65),
      fragment: Buffer.of(0x02, 1, 7),
      compressed: Buffer.of(0xc2, 1, 7),
      masked: Buffer.of(0x82, 0x81, 1, 2, 3, 4, 7),
      'one byte too long': frameOf(LIMIT + 1, 1),
    };
    for (const [name, frame] of Object.entries(others))
      assert.deepEqual(
        passedOn(Buffer.concat([frameOf(3, 1), frame, frameOf(300, 2)]), [5, 4000]),
        [messageOf(3, 1), { frame }, messageOf(300, 2)],
        name,
      );
  });

  it('does not wait for a frame that is too long', () => {
    const bytes = frameOf(2 * LIMIT, 2).subarray(0, 100);
    assert.deepEqual(bytesForWs(passedOn(Buffer.concat([frameOf(3, 1), bytes]), [7])), bytes);
  });

  it('holds nothing back if the upgrade came with the beginning of a frame', () => {
    const bytes = frameOf(300, 127).subarray(6);
    assert.deepEqual(bytesForWs(passedOn(bytes, [50], 6)), bytes);
  });
});
