/** Visibility-map arithmetic at its edges, and which heap records clear which bits of which block. */
import assert from 'node:assert/strict';
import { lsn, readPageLsn, writePageLsn } from '../../../src/engine/lsn.js';
import { pageInit } from '../../../src/engine/page/header.js';
import { vmBitsOf, vmBlockOf, vmByteOf, vmClearFrom, vmShiftOf } from '../../../src/engine/page/vm.js';
import {
  applyRecord,
  applyVmClear,
  assertReplayable,
  implicitVmClears,
} from '../../../src/engine/redo/index.js';
import { ForkNumber, Rmgr } from '../../../src/engine/wal/types.js';
import { CTX, record, REL, u16s, u32s, type RecordSpec } from './support/records.js';

function fullMap(): Buffer {
  const map = Buffer.alloc(8192);
  pageInit(map, 0);
  writePageLsn(map, lsn(0x1234));
  return map.fill(0xff, 24);
}

describe('visibility map', () => {
  it('locates blocks as PostgreSQL does', () => {
    // 8168 bytes of map, four blocks a byte: 32672 blocks a page.
    const places = [0, 3, 4, 32671, 32672, 32673, 0xfffffffe].map((b) => [
      vmBlockOf(b),
      vmByteOf(b),
      vmShiftOf(b),
    ]);
    assert.deepEqual(places, [
      [0, 24, 0],
      [0, 24, 6],
      [0, 25, 0],
      [0, 8191, 6],
      [1, 24, 0],
      [1, 24, 2],
      [131457, 24 + Math.floor((0xfffffffe % 32672) / 4), 4],
    ]);
  });

  it('clears the asked bits of one block and keeps the LSN', () => {
    const map = fullMap();
    applyVmClear(map, 32672 + 5, 2);
    assert.deepEqual(
      [4, 5, 6].map((b) => vmBitsOf(map, 32672 + b)),
      [3, 1, 3],
    );
    applyVmClear(map, 32672 + 5, 3);
    assert.equal(vmBitsOf(map, 5), 0);
    assert.equal(map.subarray(24).filter((byte) => byte !== 0xff).length, 1);
    assert.equal(readPageLsn(map), 0x1234);
    const zeros = Buffer.alloc(8192);
    applyVmClear(zeros, 77, 3);
    assert.ok(zeros.equals(Buffer.alloc(8192)));
  });

  it('clears everything from a block on', () => {
    for (const first of [0, 1, 4, 7, 32671]) {
      const map = fullMap();
      vmClearFrom(map, first);
      for (const b of [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 32668, 32670, 32671])
        assert.equal(vmBitsOf(map, b), b < first ? 3 : 0, `block ${b} of ${first}`);
      assert.equal(readPageLsn(map), 0x1234);
    }
  });
});

describe('redo: implicit clearing of visibility bits', () => {
  const data = Buffer.from([...u16s(1, 0x0800), 24, 0]);
  const update = (flags: number, blocks: RecordSpec['blocks']): RecordSpec => ({
    rmid: Rmgr.Heap,
    info: 0x20,
    main: [...u32s(7), ...u16s(1), 0, flags, ...u32s(0), ...u16s(2)],
    blocks,
  });
  const cases: [string, RecordSpec, [number, number][]][] = [
    ['INSERT', { rmid: Rmgr.Heap, info: 0, main: [...u16s(1), 1], blocks: [{ blkno: 40, data }] }, [[40, 3]]],
    [
      'INSERT without the flag',
      { rmid: Rmgr.Heap, info: 0, main: [...u16s(1), 8], blocks: [{ blkno: 40, data }] },
      [],
    ],
    [
      'INSERT+INIT',
      { rmid: Rmgr.Heap, info: 0x80, main: [...u16s(1), 1], blocks: [{ blkno: 40, data, willInit: true }] },
      [[40, 3]],
    ],
    [
      'DELETE',
      { rmid: Rmgr.Heap, info: 0x10, main: [...u32s(7), ...u16s(1), 0, 1], blocks: [{ blkno: 41 }] },
      [[41, 3]],
    ],
    ['UPDATE of an old page', update(1, [{ blkno: 50, data }, { blkno: 51 }]), [[51, 3]]],
    ['UPDATE of a new page', update(2, [{ blkno: 50, data }, { blkno: 51 }]), [[50, 3]]],
    [
      'UPDATE of both',
      update(3, [{ blkno: 50, data }, { blkno: 51 }]),
      [
        [51, 3],
        [50, 3],
      ],
    ],
    ['UPDATE within a page', update(1, [{ blkno: 50, data }]), [[50, 3]]],
    ['HOT_UPDATE', { ...update(1, [{ blkno: 50, data }]), info: 0x40 }, [[50, 3]]],
    [
      'LOCK',
      { rmid: Rmgr.Heap, info: 0x60, main: [...u32s(7), ...u16s(1), 0, 1], blocks: [{ blkno: 42 }] },
      [[42, 2]],
    ],
    [
      'LOCK_UPDATED',
      { rmid: Rmgr.Heap2, info: 0x60, main: [...u32s(7), ...u16s(1), 0, 1], blocks: [{ blkno: 43 }] },
      [[43, 2]],
    ],
    [
      'MULTI_INSERT',
      { rmid: Rmgr.Heap2, info: 0x50, main: [1, 0, ...u16s(0)], blocks: [{ blkno: 44, data }] },
      [[44, 3]],
    ],
    ['HEAP_CONFIRM', { rmid: Rmgr.Heap, info: 0x50, main: u16s(1), blocks: [{ blkno: 45 }] }, []],
    ['PRUNE_ON_ACCESS', { rmid: Rmgr.Heap2, info: 0x10, main: [1, 0x04], blocks: [{ blkno: 45 }] }, []],
    ['a btree insert', { rmid: Rmgr.Btree, info: 0, main: u16s(1), blocks: [{ blkno: 45, data }] }, []],
  ];
  for (const [what, spec, expected] of cases) {
    it(what, () => {
      const rec = record(spec);
      assertReplayable(rec);
      const clears = implicitVmClears(rec);
      assert.deepEqual(
        clears.map((c) => [c.heapBlk, c.bits]),
        expected,
      );
      for (const clear of clears) assert.deepEqual(clear.rel, REL);
    });
  }
});

describe('redo: visibility bits of map pages that the record references (PostgreSQL 18.7)', () => {
  const data = Buffer.from([...u16s(1, 0x0800), 24, 0]);
  const map = (id: number, blkno = 0): { id: number; blkno: number; fork: number } => ({
    id,
    blkno,
    fork: ForkNumber.vm,
  });
  const updated = (
    info: number,
    flags: number,
    ...blocks: NonNullable<RecordSpec['blocks']>
  ): RecordSpec => ({
    rmid: Rmgr.Heap,
    info,
    main: [...u32s(7), ...u16s(1), 0, flags, ...u32s(0), ...u16s(2)],
    blocks,
  });
  const heap = (op: number, main: number[], blkno: number): RecordSpec => ({
    rmid: Rmgr.Heap,
    info: op,
    main,
    blocks: [{ blkno, data }, map(1)],
  });
  // The remaining bits of each heap block, 3 before, as [map page, block, bits].
  const cases: [string, RecordSpec, [number, number, number][]][] = [
    ['INSERT', heap(0, [...u16s(1), 1], 40), [[0, 40, 0]]],
    ['DELETE', heap(0x10, [...u32s(7), ...u16s(1), 0, 1], 41), [[0, 41, 0]]],
    ['LOCK clears all-frozen only', heap(0x60, [...u32s(7), ...u16s(1), 0, 1], 42), [[0, 42, 1]]],
    ['HOT_UPDATE, whose map page has number 3', updated(0x40, 1, { blkno: 50, data }, map(3)), [[0, 50, 0]]],
    [
      'UPDATE of two pages with one map page',
      updated(0x20, 3, { blkno: 50, data }, { blkno: 51 }, map(2)),
      [
        [0, 50, 0],
        [0, 51, 0],
      ],
    ],
    [
      'UPDATE of two pages with a map page each',
      updated(0x20, 3, { blkno: 32672, data }, { blkno: 32671 }, map(2, 1), map(3, 0)),
      [
        [1, 32672, 0],
        [0, 32671, 0],
      ],
    ],
    [
      'MULTI_INSERT',
      { rmid: Rmgr.Heap2, info: 0x50, main: [1, 0, ...u16s(0)], blocks: [{ blkno: 44, data }, map(1)] },
      [[0, 44, 0]],
    ],
  ];
  for (const [what, spec, expected] of cases) {
    it(what, () => {
      const rec = record(spec);
      assertReplayable(rec);
      assert.deepEqual(implicitVmClears(rec), [], 'nothing is left to clear beside the record');
      const left = expected.map(([mapBlk, heapBlk]) => {
        const page = fullMap();
        const block = rec.blocks.find((b) => b.fork === ForkNumber.vm && b.blkno === mapBlk)!;
        applyRecord(page, rec, block, CTX);
        assert.equal(readPageLsn(page), rec.endLsn);
        assert.equal(vmBitsOf(page, 100), 3, 'the bits of other blocks stay');
        return [mapBlk, heapBlk, vmBitsOf(page, heapBlk)];
      });
      assert.deepEqual(left, expected);
    });
  }

  it('refuses a map page of other blocks, and other forks', () => {
    for (const extra of [map(1, 7), { id: 1, blkno: 0, fork: ForkNumber.fsm }, { ...map(1), relNumber: 1 }])
      assert.throws(
        () =>
          assertReplayable(
            record({ rmid: Rmgr.Heap, info: 0, main: [...u16s(1), 1], blocks: [{ blkno: 40, data }, extra] }),
          ),
        { code: 'REDO_BAD_RECORD' },
      );
  });
});
