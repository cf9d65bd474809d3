/** The rule for adopting a kept cache, and the search of the WAL for the blocks that it must not supply. */
import assert from 'node:assert/strict';
import { addChangesIn, Changes } from '../../src/compute/warm/changes.js';
import { compareWithVolume, type StartingVolume } from '../../src/compute/warm/kept-cache.js';
import {
  doubtAboutFiles,
  sampleOf,
  SPAN_BYTES_MAX,
  type ColdReason,
  type KeptCache,
} from '../../src/compute/warm/rule.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { RELSEG_SIZE } from '../../src/engine/page/constants.js';
import type { EpochHistory } from '../../src/engine/quorum/types.js';
import { ForkNumber, Rmgr } from '../../src/engine/wal/types.js';
import { encodeRecord, placeRecord, type RecordToWrite } from '../../src/engine/wal/writer.js';

const SEGMENT = 16 * 1024 * 1024;
const FIRST = lsn(SEGMENT);
const HERE = { boot: 'b', mount: 'm', directory: 'd', programs: 'p' };
const VOLUME = { volumeId: 'v', systemId: '7', timeline: 1 };
const EPOCH = { epoch: 3, startLsn: FIRST };
const IMPORT = { epoch: 0, startLsn: lsn(0) };

type NewRecord = Omit<RecordToWrite, 'prevLsn'>;

const plain = (rmid: number, bytes = 8, info = 0): NewRecord => ({
  rmid,
  info,
  xid: 0,
  mainData: Buffer.alloc(bytes),
});
const change = (relNumber: number, blkno: number, fork: number = ForkNumber.main): NewRecord => ({
  ...plain(Rmgr.Heap),
  blocks: [{ id: 0, spcOid: 1663, dbOid: 5, relNumber, fork, blkno }],
});
const storage = (info: number, ...words: number[]): NewRecord => ({
  ...plain(Rmgr.Storage, 0, info),
  mainData: Buffer.from(Uint32Array.from(words).buffer),
});

class Wal {
  end = FIRST;
  history: EpochHistory = [IMPORT, EPOCH];
  private last = lsn(0);
  private readonly parts: Buffer[] = [];

  add(...records: NewRecord[]): Lsn {
    for (const record of records) {
      const identity = { segmentSize: SEGMENT, systemId: 7n, timeline: 1 };
      const placed = placeRecord(encodeRecord({ ...record, prevLsn: this.last }), this.end, identity);
      this.parts.push(placed.bytes);
      [this.last, this.end] = [placed.startLsn, placed.endLsn];
    }
    return this.end;
  }

  /** What a run keeps that has seen all of this WAL. */
  kept(completeLsn = this.end): KeptCache {
    const begin = lsn(this.end - 24);
    const sample = sampleOf(begin, this.slice(begin, this.end));
    const run = { surroundings: HERE, volume: VOLUME, isPrimary: true };
    return { ...run, completeLsn, endLsn: this.end, epoch: EPOCH, sample };
  }

  compare(kept: KeptCache, start: Partial<StartingVolume> = {}): Promise<Changes | ColdReason> {
    return compareWithVolume(kept, {
      volume: VOLUME,
      lsn: this.end,
      isPrimary: true,
      segmentSize: SEGMENT,
      read: (begin, end) => Promise.resolve(this.slice(begin, end)),
      history: () => Promise.resolve(this.history),
      ...start,
    });
  }

  slice(begin: Lsn, end: Lsn): Buffer {
    return Buffer.concat(this.parts).subarray(begin - FIRST, end - FIRST);
  }
}

function blocksOf(outcome: Changes | ColdReason, file: string): number[] | null {
  if (typeof outcome === 'string') assert.fail(`cold: ${outcome}`);
  const blocks = outcome.of(`base/5/${file}`);
  return blocks && [...blocks];
}

describe('the rule for adopting a cache', () => {
  let wal: Wal;
  beforeEach(() => {
    wal = new Wal();
    wal.add(change(100, 1));
  });

  it('trusts files only in the same boot, mount, directory and programs, and only if those are known', () => {
    assert.equal(doubtAboutFiles(HERE, HERE), null);
    const reasons = { boot: 'reboot', mount: 'remount', directory: 'moved', programs: 'upgrade' };
    for (const [name, reason] of Object.entries(reasons)) {
      assert.equal(doubtAboutFiles(HERE, { ...HERE, [name]: 'other' }), reason);
      assert.equal(doubtAboutFiles({ ...HERE, [name]: null }, { ...HERE, [name]: null }), reason);
    }
  });

  it('refuses another volume, system or timeline at the same LSN', async () => {
    assert.deepEqual(blocksOf(await wal.compare(wal.kept()), '100'), []);
    for (const other of [{ volumeId: 'w' }, { systemId: '8' }, { timeline: 2 }])
      assert.equal(await wal.compare(wal.kept(), { volume: { ...VOLUME, ...other } }), 'other-volume');
  });

  it('refuses the same LSN in another epoch, and accepts later epochs that begin there', async () => {
    const kept = wal.kept();
    for (const history of [
      [IMPORT],
      [IMPORT, { ...EPOCH, epoch: 4 }],
      [IMPORT, { ...EPOCH, startLsn: lsn(FIRST + 8) }],
      [IMPORT, EPOCH, { epoch: 4, startLsn: lsn(kept.endLsn - 8) }],
      [],
    ]) {
      wal.history = history;
      assert.equal(await wal.compare(kept), 'other-history', JSON.stringify(history));
    }
    wal.history = [IMPORT, EPOCH, ...[4, 5].map((epoch) => ({ epoch, startLsn: kept.endLsn }))];
    assert.deepEqual(blocksOf(await wal.compare(kept), '100'), []);
  });

  it('refuses storage that was put back, even if it has reached the same epoch and LSN again', async () => {
    const other = new Wal();
    assert.equal(other.add(change(100, 2)), wal.end);
    assert.equal(await other.compare(wal.kept()), 'other-history');
    const before = wal.end;
    wal.add(change(100, 3));
    assert.equal(await wal.compare(wal.kept(), { lsn: before }), 'other-history');
  });

  it('lists what another primary, or the start itself, has changed since', async () => {
    const kept = wal.kept();
    wal.add(change(100, 7), change(100, RELSEG_SIZE + 2), change(100, 0, ForkNumber.vm), change(101, 9));
    wal.add(storage(0x10, 1663, 5, 102, 0), storage(0x20, 4, 1663, 5, 103, 7));
    const changes = await wal.compare(kept);
    const files = ['100', '100.1', '101', '102', '103', '103.1', '104'];
    assert.deepEqual(
      files.map((file) => blocksOf(changes, file)),
      [[7], [2], [9], null, null, null, []],
    );
  });

  it("lists all since a replica's restartpoint, whether or not it was replayed", async () => {
    const restartpoint = wal.end;
    const startLsn = wal.add(change(100, 2));
    wal.add(change(100, 3));
    const kept = wal.kept(restartpoint);
    wal.add(change(100, 4));
    assert.deepEqual(blocksOf(await wal.compare(kept), '100'), [2, 3, 4]);
    // A replica that starts earlier must not see pages of its future.
    const asReplica = { lsn: startLsn, isPrimary: false };
    assert.deepEqual(blocksOf(await wal.compare(kept, asReplica), '100'), [2, 3]);
    assert.deepEqual(blocksOf(await wal.compare(wal.kept(), asReplica), '100'), [3, 4]);
  });

  it('refuses only the files of a database that is created, moved or dropped', async () => {
    for (const info of [0x00, 0x10, 0x20]) {
      const kept = wal.kept();
      wal.add({ ...storage(info, 16400, 1663, 5, 1663), rmid: Rmgr.Database });
      const changes = (await wal.compare(kept)) as Changes;
      const files = ['base/16400/100', 'pg_tblspc/9/PG_18_1/16400/100.1', 'base/5/16400', 'global/1262'];
      assert.deepEqual(
        files.map((file) => changes.of(file)),
        [null, null, [], []],
      );
    }
  });

  it('lists all blocks of a busy span', async () => {
    const kept = wal.kept();
    const blocks = Array.from({ length: 800 }, (_, blkno) => blkno);
    wal.add(...blocks.map((blkno) => ({ ...change(100, blkno), mainData: Buffer.alloc(4096) })));
    assert.deepEqual(blocksOf(await wal.compare(kept), '100'), blocks);
  });

  it('gives up if DROP DATABASE may have discarded buffers, and its WAL may be lost', async () => {
    const begin = wal.end;
    const blocks = [{ id: 0, spcOid: 1664, dbOid: 0, relNumber: 1262, fork: 0, blkno: 0 }];
    const end = wal.add({ ...plain(Rmgr.Heap, 8, 0x70), blocks });
    for (const mayBeLost of [false, true]) {
      const read = (from: Lsn, to: Lsn): Promise<Buffer> => Promise.resolve(wal.slice(from, to));
      const isListed = await addChangesIn(
        new Changes(),
        { begin, end, mayBeLost },
        { segmentSize: SEGMENT },
        read,
      );
      assert.equal(isListed, !mayBeLost);
    }
  });

  it('gives up at changes that it cannot list, and at too much WAL, but not at large messages', async () => {
    for (const record of [plain(Rmgr.Tablespace), plain(Rmgr.Storage, 16, 0x30)]) {
      const kept = wal.kept();
      wal.add(record);
      assert.equal(await wal.compare(kept), 'changed');
    }
    const kept = wal.kept();
    wal.add(plain(Rmgr.LogicalMessage, 3 * 1024 * 1024));
    assert.deepEqual(blocksOf(await wal.compare(kept), '100'), []);
    assert.equal(await wal.compare(kept, { lsn: lsn(kept.endLsn + SPAN_BYTES_MAX + 8) }), 'changed');
  });
});
