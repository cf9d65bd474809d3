// The copy that cuts a long chain of copies is one record and as many pages as the source has: nodes acknowledge
// WAL while they copy them, garbage collection finds nothing to remove, and a node that is killed in the
// middle ends with the same pages.
import assert from 'node:assert/strict';
import type { Lsn } from '../../src/engine/lsn.js';
import { copiesDatabase } from '../../src/engine/pages/effects/clusterwide.js';
import { WalStreamDecoder } from '../../src/engine/wal/stream.js';
import type { StorageConfigInput } from '../../src/storage/config.js';
import { compareWithFiles } from '../engine/redo/support/files.js';
import { MiniWriter, TestVolume } from './volume.js';
import { THOROUGH } from '../helpers/thorough.js';

const WORKLOAD = [
  'CREATE TABLE t (id int, t text)',
  "INSERT INTO t SELECT g, repeat('text ' || g, 200) FROM generate_series(1, 20000) g",
  ...['postgres', 'c1', 'c2', 'c3'].map(
    (source, i) => `CREATE DATABASE c${i + 1} TEMPLATE ${source} STRATEGY file_copy`,
  ),
  // The copy comes to where a database has been: its files have the same names.
  'CREATE DATABASE twin OID 50000 TEMPLATE postgres STRATEGY file_copy',
  'DROP DATABASE twin',
  'CREATE DATABASE twin OID 50000 TEMPLATE c4 STRATEGY file_copy',
  'CREATE TABLE later AS SELECT g FROM generate_series(1, 3000) g',
];
/** Garbage collection that restarts as soon as it has ended. The history stays, or it would cut the chain first. */
const EAGER: Partial<StorageConfigInput> = {
  vacuum: { intervalMs: 5, passBytes: 1, passMs: 1, dutyPercent: 100 },
};

describe('storage: the copy of a database', function () {
  this.timeout(240_000);
  let volume: TestVolume;
  let writer: MiniWriter;

  before(async () => {
    volume = await TestVolume.create(['n1', 'n2', 'n3'], WORKLOAD, ['twin']);
    await Promise.all([volume.start('n1', EAGER), volume.start('n2', EAGER), volume.spawn('n3', EAGER)]);
    writer = new MiniWriter(volume, 1, 'w');
    for (const { id } of volume.nodes) await writer.join(id);
    await writer.lead();
  });
  after(async () => {
    writer?.close();
    await volume?.destroy();
  });

  /** Where the records that copy databases end. */
  function copies(): Lsn[] {
    const { importLsn, wal, systemId } = volume.recording;
    const decoder = new WalStreamDecoder({ startLsn: importLsn, segmentSize: 16 << 20, systemId });
    decoder.push(wal);
    const ends: Lsn[] = [];
    for (let rec = decoder.next(); rec; rec = decoder.next()) if (copiesDatabase(rec)) ends.push(rec.endLsn);
    return ends;
  }

  it('lets commits through, and survives the death of a node', async () => {
    const { recordEnds, end, files, relations } = volume.recording;
    const [first, second] = copies().slice(-2) as [Lsn, Lsn];
    const copying = [await volume.client('n1'), await volume.client('n2')];
    writer.write(first);
    await writer.committed(first);
    for (const node of copying) await node.waitApplied({ lsn: first, timeoutMs: 150_000 });
    let during = 0;
    for (const at of recordEnds.filter((each) => each >= second)) {
      writer.write(at);
      await writer.committed(at);
      const statuses = await Promise.all(copying.map((node) => node.status()));
      if (statuses.some(({ appliedLsn }) => appliedLsn >= second)) break;
      if (++during === 10) await volume.kill('n3', 'SIGKILL');
    }
    assert.ok(during > 10, `${during} commits while both nodes copied`);
    await volume.spawn('n3', EAGER);
    writer.write(end);
    await writer.committed(end);
    for (const id of THOROUGH ? ['n1', 'n3'] : ['n3']) {
      const client = await volume.client(id);
      await volume.until(client, `${id} at the end`, ({ appliedLsn }) => appliedLsn === end);
      const ours = await volume.pagesOf(client, end);
      const { pages, differences } = compareWithFiles(ours, files, relations, new Map(), []);
      assert.deepEqual(differences, []);
      assert.ok(pages > 2000, `${pages} pages compared`);
    }
  });
});
