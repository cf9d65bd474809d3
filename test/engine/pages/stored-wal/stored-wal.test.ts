/** A page store makes of recorded WAL what PostgreSQL's own recovery has made. No PostgreSQL is needed. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { brotliDecompressSync } from 'node:zlib';
import { pageIdentity, passRecords } from '../../../../src/engine/control/append.js';
import {
  buildControlFile,
  initialControlState,
  parseControlFile,
} from '../../../../src/engine/control/index.js';
import type { SlruName } from '../../../../src/engine/page/slru.js';
import { Ingester } from '../../../../src/engine/pages/ingest.js';
import type { PageStore } from '../../../../src/engine/pages/store.js';
import { formatRecord } from '../../../../src/engine/wal/describe.js';
import { Rmgr, type WalRecord } from '../../../../src/engine/wal/types.js';
import { placeRecord } from '../../../../src/engine/wal/writer.js';
import { lsn } from '../../../../src/engine/lsn.js';
import { StoreDirectory } from '../recorded-log.js';
import { digestOf, recordingFile, type Recording } from './recording.js';

describe('recorded WAL of PostgreSQL 19', function () {
  this.timeout(60_000);
  const recording = JSON.parse(brotliDecompressSync(readFileSync(recordingFile(19))).toString()) as Recording;
  const wal = Buffer.from(recording.wal, 'base64');
  const start = initialControlState(
    parseControlFile(Buffer.from(recording.control, 'base64')),
    recording.begin,
  );
  let records: WalRecord[];
  let directory: StoreDirectory;
  let store: PageStore;

  before(async () => {
    records = passRecords(structuredClone(start), recording.begin, wal);
    directory = await StoreDirectory.create();
    const written = await directory.store('pages');
    written.beginImport(recording.begin).finish(structuredClone(start), start.lastRecordLsn);
    new Ingester(written, { secret: null }).ingestBatch(records);
    // Pages must come from the stored records, and not from memory.
    await directory.close(written);
    store = await directory.store('pages');
  });
  after(() => directory.destroy());

  it('gives the pages of its recovery, with their LSNs, pd_prune_xid and visibility maps', () => {
    assert.ok(recording.forks.length > 10);
    for (const { pages, ...key } of recording.forks) {
      const ours = pages.map((_, blkno) =>
        digestOf(store.getPage({ ...key, blkno }, store.appliedLsn), key.fork),
      );
      assert.deepEqual(ours, pages, `relation ${key.relNumber}, fork ${key.fork}`);
    }
  });

  it('gives its multixacts', () => {
    assert.ok('multixact_offsets 1' in recording.multixacts);
    for (const [name, digest] of Object.entries(recording.multixacts)) {
      const [slru, pageno] = name.split(' ') as [SlruName, string];
      assert.equal(digestOf(store.getSlruPage(slru, Number(pageno), store.appliedLsn)!, null), digest, name);
    }
  });

  it('gives its counters, and the state of logical decoding, to a start without its last checkpoint', () => {
    const state = structuredClone(start);
    passRecords(state, recording.begin, wal.subarray(0, records.at(-2)!.endLsn - recording.begin));
    const file = buildControlFile(state, { checkpointLsn: state.lastRecordEnd, timeSeconds: 1 });
    const { nextMulti, nextMultiOffset, logicalDecoding } = parseControlFile(file).checkpoint;
    assert.deepEqual({ nextMulti, nextMultiOffset, logicalDecoding }, recording.counters);
    assert.equal(logicalDecoding, true);
  });

  it('is what we write for the same records, with the same page headers', () => {
    const ends = [recording.begin, ...records.map(({ endLsn }) => endLsn)];
    const ours = records.map(({ raw }, i) => placeRecord(raw, lsn(ends[i]!), pageIdentity(start)).bytes);
    assert.ok(Buffer.concat(ours).equals(wal));
  });

  it('is described as by its pg_waldump', () => {
    assert.deepEqual(
      records.filter(({ rmid }) => rmid !== Rmgr.Transaction).map(formatRecord),
      recording.lines,
    );
  });
});
