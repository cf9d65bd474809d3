/** Which WAL a follower accepts and where it stops, on WAL that is built by hand. */
import assert from 'node:assert/strict';
import { RecordCheck } from '../../src/compute/follow/record-check.js';
import { findMinimalWal } from '../../src/compute/follow/stored-wal.js';
import type { StorageLinks } from '../../src/compute/nodes/links.js';
import type { EmptyEpoch } from '../../src/compute/primary/epoch.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { effectsOf, type EffectContext } from '../../src/engine/pages/effects/index.js';
import { Continuation } from '../../src/engine/wal/continuation.js';
import { writePageHeader } from '../../src/engine/wal/page-header.js';
import { encodeLogicalMessage, type RecordToWrite } from '../../src/engine/wal/writer.js';
import { checkWalPages } from '../../src/storage/volume/log/log-reader.js';
import { buildLog, decoderAt, drain, IDENTITY, SEGMENT } from '../engine/wal/log-builder.js';

type Content = Partial<RecordToWrite>;
type Log = ReturnType<typeof buildLog>;

const PAGE = 8192;
const START = lsn(4 * SEGMENT);

const noop = (bytes = 10): Content => ({ rmid: 0, info: 0x20, mainData: Buffer.alloc(bytes, 1) });
const message: Content = {
  mainData: encodeLogicalMessage({ prefix: 'p', content: Buffer.from('x') }),
};
const SWITCH: Content = { rmid: 0, info: 0x40 };

function withWords(info: number, length: number, at: number, ...words: number[]): Content {
  const mainData = Buffer.alloc(length);
  words.forEach((word, i) => mainData.writeUInt32LE(word, at + 4 * i));
  return { rmid: 0, info, mainData };
}
const walLevel = (level: number): Content => withWords(0x60, 28, 20, level);
const promotion = (next: number, previous: number): Content => withWords(0x90, 24, 8, next, previous);

/** Follows the log after its first record, in pieces of this size. */
function follow({ bytes, records: [first] }: Log, piece: number): { end: number; code: string | undefined } {
  const from = { lastRecord: first!.startLsn, end: first!.endLsn, segmentSize: SEGMENT, postgresMajor: 18 };
  const records = new RecordCheck(1, 18);
  const own = bytes.subarray(from.lastRecord - START, from.end - START);
  const wal = new Continuation(from, own, (record) => records.check(record));
  const released: Buffer[] = [];
  for (let at = from.lastRecord - START; at < bytes.length; at += piece)
    released.push(...wal.push(lsn(START + at), bytes.subarray(at, at + piece)));
  const all = Buffer.concat(released);
  assert.ok(all.equals(bytes.subarray(from.end - START, from.end - START + all.length)));
  return { end: from.end + all.length, code: wal.refusal?.code };
}

/** A log with a switch, after which the file still has what it held two segments earlier. */
function withStaleTail(after: readonly Content[]): Log {
  const head = buildLog(START, [message, SWITCH]);
  const [first, ...rest] = after;
  const next = buildLog(lsn(START + SEGMENT), [{ ...first, prevLsn: head.records[1]!.startLsn }, ...rest]);
  const log = {
    bytes: Buffer.concat([head.bytes, Buffer.alloc(SEGMENT - head.bytes.length, 0x0f), next.bytes]),
    records: [...head.records, ...next.records],
  };
  for (let page = PAGE; page < SEGMENT; page += PAGE) {
    writePageHeader(log.bytes, page, lsn(START - 2 * SEGMENT + page), 0, IDENTITY);
    log.bytes[page + 2] = 0x08; // the flag of a page that overwrites a record
  }
  return log;
}

describe("a follower's check of the WAL", () => {
  const STOPS: [string, Content, string][] = [
    ['wal_level = minimal', walLevel(0), 'WAL_LEVEL_MINIMAL'],
    ['a custom resource manager', { rmid: 128 }, 'REDO_CUSTOM_RMGR'],
    ['an invalid resource manager', { rmid: 60 }, 'WAL_BAD_RMID'],
    ['an unknown type of record', { rmid: 0, info: 0xf0 }, 'REDO_UNKNOWN_RECORD'],
    ['a timeline that begins on another', promotion(4, 2), 'REDO_BAD_RECORD'],
    ['an earlier timeline', promotion(2, 3), 'REDO_BAD_RECORD'],
    ['an online checkpoint of another timeline', withWords(0x10, 88, 8, 4, 3), 'REDO_BAD_RECORD'],
  ];
  for (const [what, content, code] of STOPS)
    it(`releases all before ${what}, and nothing after`, () => {
      const accepted = [message, noop(20_000), walLevel(2), promotion(3, 1), message, message];
      const log = buildLog(START, [...accepted, content, message]);
      for (const piece of [7, PAGE, SEGMENT])
        assert.deepEqual(follow(log, piece), { end: log.records[accepted.length - 1]!.endLsn, code });
    });

  it('tells a damaged record from another history', () => {
    for (const damaged of [1, 2]) {
      const log = buildLog(START, [message, message, message, message]);
      log.bytes[log.records[damaged]!.startLsn - START + 30]! ^= 1;
      assert.deepEqual(follow(log, PAGE), { end: log.records[damaged - 1]!.endLsn, code: 'WAL_BAD_CRC' });
    }
    const other = buildLog(START, [message, { ...message, prevLsn: lsn(80) }]);
    assert.equal(follow(other, PAGE).code, 'FOLLOW_DIVERGED');
  });

  it('accepts old bytes after a segment switch, as do the readers of stored WAL', () => {
    const log = withStaleTail([message]);
    for (const piece of [1001, PAGE, SEGMENT])
      assert.deepEqual(follow(log, piece), { end: log.records[2]!.endLsn, code: undefined });
    checkWalPages(log.bytes, START, SEGMENT);
    assert.throws(() => checkWalPages(log.bytes, lsn(START + SEGMENT), SEGMENT), { code: 'WAL_BAD_PAGE' });
  });
});

describe('WAL of wal_level = minimal that is stored already', () => {
  function search({ bytes, records }: Log): Promise<Lsn | null> {
    const end = records.at(-1)!.endLsn;
    const node = { nodeId: '1', status: () => Promise.resolve({ logStart: START, scl: end }) };
    const epoch = {
      core: { history: [{ startLsn: records[0]!.endLsn, begins: 'following' }] },
      writer: { readLog: (from: Lsn, to: Lsn) => Promise.resolve(bytes.subarray(from - START, to - START)) },
      recoveryLsn: end,
      state: { segmentSize: SEGMENT },
    };
    const links = { connected: () => [node] } as unknown as StorageLinks;
    return findMinimalWal(links, epoch as unknown as EmptyEpoch, new AbortController().signal);
  }

  it('is found where it first begins', async () => {
    const later = [walLevel(1), noop(3 * SEGMENT), walLevel(0), walLevel(1)];
    const log = withStaleTail([walLevel(0), ...later]);
    assert.equal(await search(log), START + SEGMENT);
    const short = buildLog(START, [message, walLevel(0), walLevel(1)]);
    assert.equal(await search(short), short.records[0]!.endLsn);
    assert.equal(await search(withStaleTail([walLevel(2), noop(20_000)])), null);
  });

  it('stops ingest, and with it the restore of a backup', () => {
    const decoder = decoderAt(START);
    decoder.push(buildLog(START, [walLevel(0)]).bytes);
    assert.throws(() => effectsOf(drain(decoder)[0]!, {} as EffectContext), { code: 'WAL_LEVEL_MINIMAL' });
  });
});
