/** The WAL that a start reads before it needs it: the same bytes, each asked for once. */
import assert from 'node:assert/strict';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { EarlyLog } from '../../src/compute/primary/start-point.js';

const MIB = 1024 * 1024;
const SEGMENT = 4 * MIB;

describe('WAL that is read early', () => {
  /** Each MiB has bytes of its own, and so has what is at the border of two. */
  const log = Buffer.alloc(3 * SEGMENT);
  for (let at = 0; at < log.length; at += 4) log.writeUInt32LE(at, at);
  let asked: [Lsn, Lsn][];
  const read = (begin: Lsn, end: Lsn): Promise<Buffer> => {
    asked.push([begin, end]);
    return Promise.resolve(log.subarray(begin, end));
  };
  const isLog = (found: Buffer, begin: number, end: number): void =>
    assert.ok(found.equals(log.subarray(begin, end)), `${begin}..${end}`);

  beforeEach(() => (asked = []));

  it('returns any range, and requests only what it does not have', async () => {
    const X = SEGMENT + 2 * MIB + 100;
    const early = new EarlyLog(read, lsn(X), SEGMENT);
    for (const [begin, end] of [
      [SEGMENT, X],
      [X - 50, X],
      [X - 200, X - 100],
      [SEGMENT + MIB - 4, SEGMENT + MIB + 4],
    ] as const)
      isLog(await early.read(lsn(begin), lsn(end)), begin, end);
    assert.deepEqual(asked, [
      [SEGMENT, SEGMENT + MIB],
      [SEGMENT + MIB, SEGMENT + 2 * MIB],
      [SEGMENT + 2 * MIB, X],
    ]);
    isLog(await early.read(lsn(SEGMENT - 8), lsn(X)), SEGMENT - 8, X);
    assert.deepEqual(asked.at(-1), [SEGMENT - 8, X]);
  });

  it('returns the current segment, even if WAL was added since', async () => {
    const X = 2 * SEGMENT - 100;
    const early = new EarlyLog(read, lsn(X), SEGMENT);
    for (const end of [X, X + 60, 2 * SEGMENT, 2 * SEGMENT + 60]) {
      const { begin, pieces } = await early.segmentUpTo(lsn(end));
      assert.equal(begin, end < 2 * SEGMENT ? SEGMENT : 2 * SEGMENT);
      isLog(Buffer.concat(pieces), begin, end);
    }
  });

  it('fails its readers only, without an unhandled rejection', async () => {
    const broken = (begin: Lsn, end: Lsn): Promise<Buffer> =>
      begin < SEGMENT ? read(begin, end) : Promise.reject(new Error('no node'));
    const early = new EarlyLog(broken, lsn(SEGMENT + 100), SEGMENT);
    isLog(await early.read(lsn(0), lsn(10)), 0, 10);
    await assert.rejects(early.read(lsn(SEGMENT), lsn(SEGMENT + 10)), /no node/);
    await assert.rejects(early.segmentUpTo(lsn(SEGMENT + 100)), /no node/);
  });
});
