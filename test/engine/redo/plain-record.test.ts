// Ingest neither decodes nor checks a plain record, so decoding must find nothing in one but its deltas.
import assert from 'node:assert/strict';
import { lsn } from '../../../src/engine/lsn.js';
import { effectsOf } from '../../../src/engine/pages/effects/index.js';
import { assertReplayable, changesBlock } from '../../../src/engine/redo/index.js';
import { PlainRecord } from '../../../src/engine/redo/plain-record.js';
import { recordCrc, recordCrcAt } from '../../../src/engine/wal/crc32c.js';
import { decodeRecord } from '../../../src/engine/wal/decode.js';
import { ForkNumber, Rmgr } from '../../../src/engine/wal/types.js';
import { encodeRecord } from '../../../src/engine/wal/writer.js';
import { controlAt, rel, START } from '../pages/written-log.js';

/** Offset of xl_info. Length, transaction and link before it are the decoder's business. */
const INFO_AT = 16;

function record(rmid: number, info: number, main: number[], dataBytes: number, pages = 1): Buffer {
  const blocks = [
    { ...rel, id: 0, fork: ForkNumber.main, blkno: 7, data: Buffer.alloc(dataBytes, 1) },
    { ...rel, id: 1, fork: ForkNumber.main, blkno: 3 },
  ].slice(0, pages);
  return encodeRecord({ rmid, info, xid: 900, prevLsn: START, mainData: Buffer.from(main), blocks });
}

const zeros = (length: number): number[] => Array<number>(length).fill(0);
const viewOf = (raw: Buffer): DataView => new DataView(raw.buffer, raw.byteOffset, raw.length);

const RECORDS: Record<string, Buffer> = {
  insert: record(Rmgr.Heap, 0x00, zeros(3), 9),
  delete: record(Rmgr.Heap, 0x10, zeros(8), 0),
  lock: record(Rmgr.Heap, 0x60, zeros(8), 0),
  'update on one page': record(Rmgr.Heap, 0x20, zeros(14), 9),
  'update on two pages': record(Rmgr.Heap, 0x20, zeros(14), 9, 2),
  'HOT update': record(Rmgr.Heap, 0x40, zeros(14), 9),
  prune: record(Rmgr.Heap2, 0x10, [0, 0x84], 4),
  'prune with a horizon': record(Rmgr.Heap2, 0x10, [0, 0x8c, ...zeros(4)], 4),
  'insert into a leaf': record(Rmgr.Btree, 0x00, zeros(2), 16),
};

describe('plain records', () => {
  const plain = new PlainRecord();
  const context = { control: controlAt(START), secret: null };

  function assertOnlyDeltas(raw: Buffer): void {
    const rec = decodeRecord(raw, START, lsn(START + 256), { crc: false });
    assertReplayable(rec);
    assert.equal(effectsOf(rec, context).length, 0);
    assert.equal(rec.blocks.length, plain.blockCount);
    assert.equal(new Set(rec.blocks.map(({ blkno }) => blkno)).size, plain.blockCount);
    assert.equal(rec.mainData.length, plain.mainLength);
    rec.blocks.forEach((block, i) => {
      for (const field of ['spcOid', 'dbOid', 'relNumber', 'fork', 'blkno'] as const)
        assert.equal(block[field], plain.blocks[i]![field]);
      assert.ok(i === 0 || block.data.length === 0);
      assert.ok(!block.willInit && !block.hasImage && changesBlock(rec, block));
    });
  }

  for (const [name, original] of Object.entries(RECORDS))
    it(`are deltas and nothing more, whatever byte is changed: ${name}`, () => {
      assert.ok(plain.read(viewOf(original), 0, original.length, {}));
      let refused = 0;
      for (let at = INFO_AT; at < original.length; at++) {
        const raw = Buffer.from(original);
        const view = viewOf(raw);
        for (let value = 0; value < 256; value++) {
          raw[at] = value;
          if (plain.read(view, 0, raw.length, {})) assertOnlyDeltas(raw);
          else refused++;
        }
      }
      assert.ok(refused > 1000, `${refused} refused`);
      for (let length = 0; length < original.length; length++)
        assert.ok(!plain.read(viewOf(original.subarray(0, length)), 0, length, {}), `cut to ${length} bytes`);
    });

  it('have the checksum of any record, at any length and alignment', () => {
    const bytes = Buffer.from(Array.from({ length: 600 }, (_, i) => (i * 167 + (i >> 3)) & 0xff));
    for (let length = 24; length < 590; length++) {
      const at = length % 7;
      assert.equal(recordCrcAt(viewOf(bytes), at, length), recordCrc(bytes.subarray(at, at + length)));
    }
  });
});
