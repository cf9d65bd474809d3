// A stored record that is read in place is the record that decodeRecord() makes of the same bytes.
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { lsn } from '../../../src/engine/lsn.js';
import { RecordInPlace } from '../../../src/engine/pages/versions/record-in-place.js';
import { decodeRecord } from '../../../src/engine/wal/decode.js';
import type { WalRecord } from '../../../src/engine/wal/types.js';
import { encodeRecord } from '../../../src/engine/wal/writer.js';
import { arbitraryContent } from '../wal/log-builder.js';

const AT = lsn(0x1_0200_0100);
const RUNS = { seed: 42, numRuns: 500 };
/** Other deltas of its row. */
const AROUND = Buffer.alloc(3, 0xff);

const usualRecord = fc.tuple(arbitraryContent, fc.nat(200)).map(([content, dataMax]) =>
  encodeRecord({
    ...content,
    prevLsn: lsn(7),
    origin: 0,
    toplevelXid: 0,
    mainData: content.mainData.subarray(0, 255),
    blocks: (content.blocks ?? [])
      .slice(0, 5)
      .map(({ id, spcOid, dbOid, relNumber, fork, blkno, ...rest }) => ({
        ...{ id, spcOid, dbOid, relNumber, fork, blkno },
        willInit: rest.willInit ?? false,
        data: rest.data?.subarray(0, dataMax) ?? Buffer.alloc(0),
      })),
  }),
);

function fieldsOf(rec: WalRecord): unknown[] {
  const blocks = rec.blocks.map((b) => [
    [b.id, b.spcOid, b.dbOid, b.relNumber, b.fork, b.blkno, b.willInit, b.data],
    [b.hasImage, b.applyImage, b.imageInfo, b.holeOffset, b.holeLength, b.image],
  ]);
  const { startLsn, endLsn, prevLsn, xid, info, rmid, origin, toplevelXid, mainData, raw } = rec;
  return [startLsn, endLsn, prevLsn, xid, info, rmid, origin, toplevelXid, mainData, raw, blocks];
}

describe('a stored record, read in place', () => {
  const inPlace = new RecordInPlace();

  /** Returns whether it could be read in place. */
  function compare(raw: Buffer): boolean {
    const row = Buffer.concat([AROUND, raw, AROUND]);
    if (!inPlace.read(row, AROUND.length, AROUND.length + raw.length, AT)) return false;
    assert.deepEqual(fieldsOf(inPlace), fieldsOf(decodeRecord(raw, AT, AT, { crc: false })));
    return true;
  }

  it('is the decoded record, for every record of the usual form', async () => {
    await fc.assert(fc.property(usualRecord, compare), RUNS);
  });

  it('is the decoded record or is refused, for any other', async () => {
    const any = arbitraryContent.map((content) => encodeRecord({ ...content, prevLsn: lsn(7) }));
    await fc.assert(
      fc.property(any, (raw) => void compare(raw)),
      RUNS,
    );
  });

  it('is refused if its headers are damaged so that it cannot be decoded', async () => {
    await fc.assert(
      fc.property(usualRecord, fc.nat(50), fc.nat(255), (raw, at, byte) => {
        const damaged = Buffer.from(raw);
        damaged[24 + at] = byte;
        compare(damaged);
        assert.equal(compare(raw.subarray(0, -1)), false);
      }),
      RUNS,
    );
  });
});
