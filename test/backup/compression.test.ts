/** Objects are gzip files, whichever way of compressing their sample has chosen. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { gunzipSync, gzipSync } from 'node:zlib';
import { compress, unpack } from '../../src/archive/format/compression.js';

const BYTES = 1024 * 1024;

describe('the compression of objects', () => {
  const kinds = {
    nothing: Buffer.alloc(0),
    'random bytes': randomBytes(BYTES),
    'hashes as text': Buffer.from(randomBytes(BYTES / 2).toString('hex')),
    'repeated rows': Buffer.alloc(BYTES, randomBytes(200)),
    'random bytes before repeated rows': Buffer.concat([
      randomBytes(BYTES / 2),
      Buffer.alloc(BYTES, randomBytes(200)),
    ]),
  };
  for (const [kind, bytes] of Object.entries(kinds))
    it(`of ${kind} is read by any gunzip, and is at most a seventh larger than the usual`, async () => {
      const packed = await compress(bytes);
      assert.ok(gunzipSync(packed).equals(bytes) && (await unpack(packed)).equals(bytes));
      assert.ok(packed.length <= (gzipSync(bytes, { level: 1 }).length * 8) / 7);
    });

  it('does not code bytes of which that would save a twentieth', async () => {
    const bytes = randomBytes(BYTES);
    for (let at = 0; at < BYTES; at += 1024) bytes.fill(0, at, at + 51);
    assert.ok((await compress(bytes)).length > BYTES);
  });
});
