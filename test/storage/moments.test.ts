/**
 * Which LSN a moment is, as storage nodes answer it: the same on all of them, with the commits that PostgreSQL's
 * recovery_target_time includes, and held from the answer on.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { endTimeOf } from '../../src/engine/control/xact-record.js';
import { isDbError } from '../../src/base/errors.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import type { Moment } from '../../src/engine/moment.js';
import { otherTimeOf } from '../../src/engine/pages/effects/record-times.js';
import { WalStreamDecoder } from '../../src/engine/wal/stream.js';
import type { WalRecord } from '../../src/engine/wal/types.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { eventually } from '../helpers/cluster.js';
import { retimed } from '../helpers/retimed-log.js';
import { MiniWriter, TestVolume } from './volume.js';

const SEGMENT = 16 * 1024 * 1024;

describe('points in time on storage nodes', function () {
  this.timeout(300_000);
  let volume: TestVolume;
  let writer: MiniWriter;
  let records: WalRecord[];
  const clients: StorageClient[] = [];

  before(async () => {
    volume = await TestVolume.create(
      ['n1', 'n2', 'n3'],
      [
        `CREATE TABLE event (id int PRIMARY KEY, at timestamptz)`,
        ...Array.from({ length: 40 }, (_, i) => `INSERT INTO event VALUES (${i}, now())`),
        `INSERT INTO event SELECT i, now() FROM generate_series(100, 20000) i`,
        `DELETE FROM event WHERE id > 100`,
      ],
    );
    const { importLsn, wal } = volume.recording;
    const transactions = decoded().filter((rec) => endTimeOf(rec) !== null);
    const first = endTimeOf(transactions[0]!)!;
    // The clock is ahead for one of them, and for the next ones that was later.
    for (const [i, rec] of transactions.entries())
      retimed(rec, first + (i === 10 ? 25 : i) * 5000)?.copy(wal, rec.startLsn - importLsn);
    records = decoded();
    for (const { id } of volume.nodes) await volume.start(id);
    writer = new MiniWriter(volume, 1, 'w');
    for (const { id } of volume.nodes) await writer.join(id);
    await writer.lead();
    await writeAndApply(ends()[15]!.rec.endLsn); // the node that is rebuilt gets the pages that its peers have
    await loseLastPages();
    await writeAndApply(volume.recording.end);
    for (const { id } of volume.nodes) clients.push(await volume.client(id));
  });
  after(async () => {
    writer?.close();
    await volume?.destroy();
  });

  function decoded(): WalRecord[] {
    const { importLsn, wal, systemId } = volume.recording;
    const decoder = new WalStreamDecoder({ startLsn: importLsn, segmentSize: SEGMENT, systemId });
    decoder.push(Buffer.from(wal));
    const found: WalRecord[] = [];
    for (let rec = decoder.next(); rec; rec = decoder.next()) found.push(rec);
    return found;
  }

  async function writeAndApply(end: Lsn): Promise<void> {
    writer.write(end);
    await writer.committed(end);
    for (const { id } of volume.nodes)
      await (await volume.client(id)).waitApplied({ lsn: end, timeoutMs: 150_000 });
  }

  /** The last node is rebuilt from the others, as of the newest LSN that there is. */
  async function loseLastPages(): Promise<void> {
    const { id, dir } = volume.nodes.at(-1)!;
    await volume.stop(id);
    await fs.rm(path.join(dir, 'pages'), { recursive: true });
    await volume.start(id);
    const client = await volume.client(id);
    await eventually('it is a voter again', async () => {
      // A node that has begun a new disk generation is asked again, as computes do.
      if (!writer.clients.has(id) || !writer.core.progress(id).started)
        await writer.join(id).catch((err: unknown) => assert.ok(isDbError(err), String(err)));
      writer.heartbeat();
      return (await client.status()).voter;
    });
  }

  const ends = (): { rec: WalRecord; time: number; before: Lsn }[] =>
    records.flatMap((rec, i) => {
      const time = endTimeOf(rec);
      return time === null
        ? []
        : [{ rec, time, before: records[i - 1]?.endLsn ?? volume.recording.importLsn }];
    });
  const timed = (micros: number): Moment => ({ kind: 'time', micros: BigInt(micros) });

  it('are found at the last record with a time before a later end of a transaction, on every node', async () => {
    const all = ends();
    const rebuiltAt = (await clients[2]!.status()).gcLsn;
    assert.ok(rebuiltAt >= all[15]!.rec.endLsn && rebuiltAt < all[20]!.rec.startLsn, `${rebuiltAt}`);
    const tooOld = (err: unknown): boolean => isDbError(err, 'MOMENT_TOO_OLD');
    assert.ok(all.length > 40, `${all.length} transactions`);
    for (const [i, { time }] of all.entries()) {
      if (i % 5 !== 0 && (i < 10 || i > 30) && i < all.length - 2) continue;
      for (const micros of [time - 1, time, time + 1]) {
        const stop = all.find((end) => end.time > micros)?.before ?? volume.recording.end;
        for (const client of clients) {
          // The node that was rebuilt has no history of before.
          if (stop < rebuiltAt && client.nodeId === 'n3') {
            await assert.rejects(client.findMoment({ moment: timed(micros), lease: null }), tooOld);
            continue;
          }
          const found = await client.findMoment({ moment: timed(micros), lease: null });
          const first = client.nodeId === 'n3' ? rebuiltAt : volume.recording.importLsn;
          const isEarlier = (rec: WalRecord): boolean =>
            (endTimeOf(rec) ?? otherTimeOf(rec) ?? Infinity) <= micros;
          const last = Math.max(
            first,
            records.findLast((rec) => rec.endLsn <= stop && isEarlier(rec))?.endLsn ?? 0,
          );
          assert.equal(found.lsn, last, `${micros} at ${client.nodeId}`);
          assert.equal((await client.controlState({ lsn: found.lsn })).lastRecordEnd, last);
        }
      }
    }
  });

  it('are the ends of records when they are positions in the WAL', async () => {
    const [client] = clients;
    for (const rec of [records[10]!, records[records.length >> 1]!, records.at(-1)!])
      for (const at of [rec.endLsn, rec.endLsn - 1]) {
        const before = records[records.indexOf(rec) - 1]!.endLsn;
        const { lsn: found } = await client!.findMoment({
          moment: { kind: 'lsn', lsn: lsn(at) },
          lease: null,
        });
        assert.equal(found, at === rec.endLsn ? at : before);
      }
  });

  it('are refused outside the history, with its bounds', async () => {
    const [client] = clients;
    const refuses = (moment: Moment, code: string, words: RegExp): Promise<void> =>
      assert.rejects(client!.findMoment({ moment, lease: null }), (err) => {
        assert.ok(isDbError(err, code), String(err));
        assert.match(err.message, words);
        return true;
      });
    await refuses(
      timed(0),
      'MOMENT_TOO_OLD',
      /^there is no history of 1970-01-01 .* it begins at 20.*, 0\/\w+$/,
    );
    await refuses(
      timed((Date.now() + 60_000) * 1000),
      'MOMENT_AHEAD',
      /is in the future; the newest commit is of 20/,
    );
    await refuses({ kind: 'lsn', lsn: lsn(volume.recording.end + 9000) }, 'MOMENT_AHEAD', /the WAL ends at/);
    await refuses(
      { kind: 'lsn', lsn: lsn(8) },
      'MOMENT_TOO_OLD',
      /^there is no history of 0\/8: it begins at 20/,
    );
  });

  it('are held from the answer on', async () => {
    const { time } = ends()[30]!;
    const found = await clients[0]!.findMoment({ moment: timed(time - 1), lease: 'reader' });
    assert.equal(found.ttlMs, 60_000);
    const { vacuum } = await clients[0]!.status();
    assert.deepEqual(
      vacuum.leases.map(({ name, lsn: at }) => [name, at]),
      [['reader', ends()[29]!.rec.endLsn]],
    );
  });
});
