import assert from 'node:assert/strict';
import { lsn, type Lsn } from '../../../src/engine/lsn.js';
import { recordsBackwards } from '../../../src/engine/wal/backwards.js';
import { Rmgr } from '../../../src/engine/wal/types.js';
import { buildLog, SEGMENT } from './log-builder.js';

describe('reading the WAL backwards', () => {
  const PAGE = 8192;
  const start = lsn(5 * SEGMENT + 3 * PAGE + 800);
  /** Short ones, some that fill a page to its end, and now and then one that is longer than a piece. */
  const lengths = Array.from({ length: 3000 }, (_, i) => (i % 500 === 499 ? 90_000 : (i * 37) % 900));
  const { bytes, records } = buildLog(
    start,
    lengths.map((length, i) => ({
      mainData: Buffer.alloc(length, 1),
      rmid: i % 7 === 0 ? Rmgr.Heap2 : Rmgr.Heap,
    })),
  );
  const end = records.at(-1)!.endLsn;

  /** Starts of the records, piece by piece. */
  async function read(
    from: Lsn,
    pieceBytes: number,
    wanted?: (rmid: number, info: number) => boolean,
  ): Promise<Lsn[][]> {
    const log = {
      start: from,
      end,
      segmentSize: SEGMENT,
      read: (begin: Lsn, upTo: Lsn) => {
        assert.ok(begin >= from && begin < upTo && upTo <= end);
        return Promise.resolve(bytes.subarray(begin - start, upTo - start));
      },
    };
    const pieces: Lsn[][] = [];
    for await (const records of recordsBackwards(log, wanted, pieceBytes))
      pieces.push(records.map(({ startLsn }) => startLsn));
    return pieces;
  }

  it('returns each record once, the newest piece first, whatever the pieces cut through', async () => {
    const firstPage = Math.ceil(start / PAGE) * PAGE;
    const expected = records.map((rec) => rec.startLsn).filter((at) => at >= firstPage);
    for (const [pieceBytes, count] of [
      [PAGE, 100],
      [60_000, 20],
      [64 * SEGMENT, 1],
    ] as const) {
      const pieces = await read(start, pieceBytes);
      assert.ok(pieces.length >= count);
      assert.deepEqual(pieces.reverse().flat(), expected);
    }
  });

  it('leaves out unwanted records, and no others', async () => {
    const heap2 = new Set(
      records.filter(({ raw }) => raw[17] === Rmgr.Heap2).map(({ startLsn }) => startLsn),
    );
    const expected = (await read(start, 60_000)).reverse().flat();
    const pieces = await read(start, 60_000, (rmid) => rmid === Rmgr.Heap2);
    const got = pieces.reverse().flat();
    assert.deepEqual(
      got.filter((at) => heap2.has(at)),
      expected.filter((at) => heap2.has(at)),
    );
    // Some of the others lie on two pages.
    assert.ok(got.length < 2 * heap2.size, `${got.length} of ${expected.length}`);
  });

  it('reads no WAL before the given start', async () => {
    const from = records[1400]!.startLsn;
    const [first] = (await read(from, 60_000)).at(-1)!;
    assert.ok(first! >= from && first! < from + 2 * PAGE);
  });
});
