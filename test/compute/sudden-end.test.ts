/** The cache of a run that has ended suddenly is refused if the evidence about it is in doubt. */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { SPAN_BYTES_MAX, type BegunRun } from '../../src/compute/warm/rule.js';
import { bufferListOf, readSuddenEnd } from '../../src/compute/warm/sudden-end.js';
import { DbState } from '../../src/engine/control/index.js';
import { walFileName } from '../../src/engine/control/names.js';
import { lsn } from '../../src/engine/lsn.js';
import { majorOf } from '../../src/engine/majors.js';
import { watchGuards } from '../helpers/guards.js';
import { useDirectory } from '../helpers/fixture.js';

const SEGMENT = 16 * 1024 * 1024;
const END = lsn(SEGMENT + 4096);
const RUN: BegunRun = {
  surroundings: { boot: 'b', mount: 'm', directory: 'd', programs: 'p' },
  volume: { volumeId: 'v', systemId: '1', timeline: 1 },
  isPrimary: true,
  postgresMajor: 18,
  segmentSize: SEGMENT,
  walFrom: lsn(SEGMENT),
  history: [{ epoch: 1, startLsn: lsn(SEGMENT) }],
  followsFault: false,
  isReleased: true,
};

/** A list with one buffer, as src/compute/pagein/PROTOCOL.md describes it. */
function listOf({ hasFault = false, lostBytes = 0 } = {}): Buffer {
  const list = Buffer.alloc(60);
  list.write('OAPB');
  list.writeUInt32LE(Number(hasFault), 4);
  [END, END, END + lostBytes].forEach((at, i) => list.writeBigUInt64LE(BigInt(at), 8 + 8 * i));
  [1, 1663, 5, 16384, 0, 7].forEach((word, i) => list.writeUInt32LE(word, 36 + 4 * i));
  return list;
}

describe('the cache of a run that has ended suddenly', () => {
  const assertReached = watchGuards();
  const temp = useDirectory();
  let data: string;

  function write(file: string, content: Buffer): void {
    fs.mkdirSync(path.dirname(file), { recursive: true });
    fs.writeFileSync(file, content);
  }

  function setState(dbState: number): void {
    const {
      controlVersion,
      control: { crcAt },
    } = majorOf(RUN);
    const control = Buffer.alloc(8192);
    control.writeUInt32LE(controlVersion, 8);
    control.writeUInt32LE(dbState, 16);
    control.writeUInt32LE(crc32c(control.subarray(0, crcAt)), crcAt);
    write(path.join(data, 'global/pg_control'), control);
  }

  /** The reason for a cold start, or else the blocks that are left out. */
  async function verdict(list: Buffer, run: Partial<BegunRun> = {}): Promise<string | number[]> {
    write(bufferListOf(data), list);
    const end = await readSuddenEnd(data, { ...RUN, ...run });
    return typeof end === 'string' ? end : [...end.changes.of('base/5/16384', 10)!];
  }

  before(() => {
    data = temp.path('data');
    write(path.join(data, 'pg_wal', walFileName(1, END, SEGMENT)), Buffer.alloc(8192));
  });

  it('is kept without the blocks that were in buffers', async () => {
    assert.deepEqual(await verdict(listOf()), [7]);
  });

  it('is refused if the list of buffers has no header', async () => {
    for (const list of [Buffer.alloc(0), listOf().fill(0, 0, 4)])
      assert.equal(await verdict(list), 'unreadable');
    assertReached('buffer list without a header');
  });

  it('is refused if that list lacks a buffer', async () => {
    assert.equal(await verdict(listOf().subarray(0, 40)), 'unreadable');
    assertReached('buffer list of the wrong length');
  });

  it('is kept after one fault, but not after the second in a row', async () => {
    assert.deepEqual(await verdict(listOf({ hasFault: true })), [7]);
    assert.equal(await verdict(listOf({ hasFault: true }), { followsFault: true }), 'unclean-stop');
    assertReached('second fault in a row');
  });

  it('is refused if a standby was promoted from outside', async () => {
    setState(DbState.inArchiveRecovery);
    assert.deepEqual(await verdict(listOf(), { isPrimary: false }), [7]);
    setState(DbState.inProduction);
    assert.equal(await verdict(listOf(), { isPrimary: false }), 'unclean-stop');
    assertReached('standby promoted from outside');
  });

  it('is refused if too much WAL may be lost to search it', async () => {
    assert.equal(await verdict(listOf({ lostBytes: SPAN_BYTES_MAX + 8 })), 'changed');
    assertReached('too much lost WAL');
  });
});
