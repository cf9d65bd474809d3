/** A node decodes its WAL in the format of the volume's version, also before it has come to a page header. */
import assert from 'node:assert/strict';
import path from 'node:path';
import { appendRecord } from '../../src/engine/control/append.js';
import { LogStore } from '../../src/engine/log/index.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { MAJORS } from '../../src/engine/majors.js';
import { Rmgr } from '../../src/engine/wal/types.js';
import { CommittedLogReader } from '../../src/storage/volume/log/log-reader.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { controlAt, START } from '../engine/pages/written-log.js';
import type { PageStore } from '../../src/engine/pages/store.js';

const COMMIT_WITH_INFO = 0x80;
const HAS_DROPPED_STATISTICS = 1 << 8;

describe("the control state from a node's WAL", () => {
  let directory: StoreDirectory;
  before(async () => (directory = await StoreDirectory.create()));
  after(() => directory.destroy());

  for (const { postgresMajor, droppedStatisticsBytes } of MAJORS)
    it(`passes the commit of a DROP in PostgreSQL ${postgresMajor}`, async () => {
      const at = lsn(START + 256);
      const control = { ...controlAt(at), postgresMajor };
      const pages = await directory.store(`pages${postgresMajor}`);
      pages.beginImport(at).finish(control, control.lastRecordLsn);
      // The time, xinfo, and one item after its count.
      const mainData = Buffer.alloc(16 + droppedStatisticsBytes);
      mainData.writeUInt32LE(HAS_DROPPED_STATISTICS, 8);
      mainData.writeUInt32LE(1, 12);
      const commit = { rmid: Rmgr.Transaction, info: COMMIT_WITH_INFO, xid: 2000, mainData };
      const { bytes, endLsn } = appendRecord(structuredClone(control), at, commit);
      const dir = path.join(directory.root, `log${postgresMajor}`);
      await using log = await LogStore.create(dir, { volumeId: 'v', nodeId: 'n' }, at, [
        { epoch: 0, startLsn: at },
      ]);
      log.append(at, bytes);
      await log.sync();
      const state = await new CommittedLogReader(log, pages).controlState(endLsn);
      assert.equal(state.checkpoint.nextXid, 2001);
    });

  it('is read in the earlier version before an upgrade', async () => {
    const at = lsn(START + 256);
    const state = { ...controlAt(at), postgresMajor: 17 };
    const noop = { rmid: Rmgr.XLOG, info: 0x20, xid: 0, mainData: Buffer.alloc(10_000) };
    const { bytes, endLsn } = appendRecord(structuredClone(state), at, noop);
    const upgraded = { lsn: lsn(START + state.segmentSize + 400), state: { ...state, postgresMajor: 18 } };
    const pages = {
      horizon: at,
      appliedLsn: upgraded.lsn,
      controlSnapshot: (asOf: Lsn) => (asOf < upgraded.lsn ? { lsn: at, state } : upgraded),
    } as PageStore;
    const dir = path.join(directory.root, 'upgraded');
    await using log = await LogStore.create(dir, { volumeId: 'v', nodeId: 'n' }, at, [
      { epoch: 0, startLsn: at },
    ]);
    log.append(at, bytes);
    await log.sync();
    assert.equal((await new CommittedLogReader(log, pages).controlState(endLsn)).lastRecordEnd, endLsn);
  });

  it('is refused by a node whose pages are set aside, so that the reader asks another', async () => {
    const at = lsn(START + 256);
    const pages = await directory.store('empty');
    await using log = await LogStore.create(
      path.join(directory.root, 'log'),
      { volumeId: 'v', nodeId: 'n' },
      at,
      [{ epoch: 0, startLsn: at }],
    );
    const state = new CommittedLogReader(log, pages).controlState(at);
    await assert.rejects(state, { code: 'NODE_NO_PAGES', reaction: 'retry' });
  });
});
