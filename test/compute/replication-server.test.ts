/**
 * The replica's WAL sender, against a walreceiver of our own making: what PostgreSQL's asks is answered as
 * PostgreSQL does, every byte of WAL arrives once and ends within a record only at the end of a WAL page;
 * what no walreceiver would send ends the connection with a code.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import * as fc from 'fast-check';
import { pino } from 'pino';
import { LagMeter } from '../../src/compute/replica/lag-meter.js';
import { ReplicationClient } from '../../src/compute/replication/client.js';
import {
  encodeFeedback,
  FrontendReader,
  parseCommand,
  parseStandbyMessage,
} from '../../src/pgwire/replication.js';
import { ReplicationServer, type CommittedSource } from '../../src/compute/replication/server.js';
import { Timelines } from '../../src/compute/replication/timelines.js';
import { WholeRecords } from '../../src/compute/replication/whole-records.js';
import { lsn, type Lsn } from '../../src/engine/lsn.js';
import { isDbError } from '../../src/base/errors.js';
import type { RecordToWrite } from '../../src/engine/wal/writer.js';
import { arbitraryContent, buildLog, IDENTITY, SEGMENT } from '../engine/wal/log-builder.js';
import { useDirectory } from '../helpers/fixture.js';

const PAGE = 8192;
const BEGIN = lsn(0x1000000);
const SEGMENT_SIZE = 16 * 1024 * 1024;
const LOG = buildLog(
  BEGIN,
  Array.from({ length: 400 }, (_, i) => ({ mainData: Buffer.alloc(i % 7 === 0 ? 11_000 + i : i, i) })),
  { ...IDENTITY, segmentSize: SEGMENT_SIZE },
);
const END = LOG.records.at(-1)!.endLsn;

/** The WAL in pieces that end at any byte, as it comes from nodes that are behind the commit LSN. */
class Source implements CommittedSource {
  readonly commitLsn = END;
  async *read(
    begin: Lsn,
    signal: AbortSignal,
  ): AsyncGenerator<{ begin: Lsn; bytes: Buffer; commitLsn: Lsn }> {
    for (let at: number = begin, n = 0; at < END && !signal.aborted; n++) {
      const end = Math.min(at + (n === 0 ? 300_001 : 1009 * n), END);
      yield { begin: lsn(at), bytes: LOG.bytes.subarray(at - BEGIN, end - BEGIN), commitLsn: END };
      at = end;
    }
    if (!signal.aborted) await once(signal, 'abort');
  }
}

describe('whole records for a standby', () => {
  it('pass as soon as they are complete, and a part of one only up to the end of a page', async () => {
    const start = fc.constantFrom(lsn(5 * PAGE), lsn(SEGMENT), lsn(2 * SEGMENT - PAGE));
    const contents = fc.array(arbitraryContent, { minLength: 1, maxLength: 12 });
    const sizes = fc.array(fc.oneof(fc.integer({ min: 1, max: 50 }), fc.integer({ min: 1, max: 20_000 })), {
      minLength: 1,
    });
    const property = fc.property(start, contents, sizes, (begin, contents, sizes) => {
      const { bytes, records } = buildLog(begin, contents);
      const stream = new WholeRecords(begin, SEGMENT);
      let sent: number = begin;
      for (let end = 0, n = 0; end < bytes.length; n++) {
        const more = bytes.subarray(end, end + sizes[n % sizes.length]!);
        end += more.length;
        const piece = stream.take(more);
        const lastRecord = records.findLast(({ endLsn }) => endLsn <= begin + end)?.endLsn ?? begin;
        const expected = Math.max(lastRecord, begin + end - (end % PAGE));
        assert.equal(piece.begin, sent);
        assert.ok(piece.bytes.equals(bytes.subarray(sent - begin, expected - begin)), `after ${end} bytes`);
        sent = expected;
      }
    });
    await fc.assert(property, { numRuns: 100, seed: 1 });
  });

  it('pass with the zeros of an unused page, and on a page that the stream joins in its middle', () => {
    assert.equal(new WholeRecords(PAGE, SEGMENT).take(Buffer.alloc(PAGE + 100)).bytes.length, PAGE + 100);
    assert.equal(new WholeRecords(PAGE + 100, SEGMENT).take(Buffer.alloc(100, 7)).bytes.length, 100);
  });
});

describe('the timelines of a standby', () => {
  const switchTo = (timeline: number, info: number): Partial<RecordToWrite> => {
    const mainData = Buffer.alloc(24);
    mainData.writeUInt32LE(timeline, 8);
    return { rmid: 0, info, mainData };
  };
  const first = { id: 1, ancestors: [] };

  it('end where a record begins another, however the WAL is cut, and also if it is sent twice', () => {
    for (let back = 8; back <= 120; back += 8) {
      const begin = lsn(5 * PAGE - back);
      const { bytes, records } = buildLog(begin, [{}, switchTo(2, 0x90), switchTo(2, 0), switchTo(5, 0)]);
      for (let cut = 0; cut < bytes.length; cut++) {
        const timelines = new Timelines({ timeline: first, lsn: begin, minRecoveryPoint: begin }, SEGMENT);
        timelines.scan(begin, bytes.subarray(0, cut));
        timelines.scan(begin, bytes);
        assert.deepEqual(
          [1, 2, 3, 5].map((timeline) => timelines.endOf(timeline)),
          [{ end: records[0]!.endLsn, next: 2 }, { end: records[2]!.endLsn, next: 5 }, null, null],
        );
      }
    }
  });

  it('refuse a switch that the control file should have known', () => {
    const { bytes, records } = buildLog(BEGIN, [{}, switchTo(2, 0x90)]);
    const start = { timeline: first, lsn: BEGIN, minRecoveryPoint: records[1]!.endLsn };
    assert.throws(() => new Timelines(start, SEGMENT).scan(BEGIN, bytes), { code: 'REPLICA_NO_CHECKPOINT' });
  });
});

describe('the replication server', () => {
  const temp = useDirectory('for each test');
  let server: ReplicationServer;

  beforeEach(async () => {
    server = new ReplicationServer(new Source(), {
      socketPath: temp.path('relay', '.s.PGSQL.5000'),
      owner: null,
      systemId: '7000000000000000001',
      timelines: new Timelines(
        { timeline: { id: 1, ancestors: [] }, lsn: BEGIN, minRecoveryPoint: BEGIN },
        SEGMENT_SIZE,
      ),
      serverVersion: '18.4',
      segmentSize: SEGMENT_SIZE,
      log: pino({ level: 'silent' }),
    });
    await server.start();
  });

  afterEach(() => server.close());

  const connect = (): Promise<ReplicationClient> =>
    ReplicationClient.connect({
      socketDir: temp.path('relay'),
      port: 5000,
      user: 'aurora',
      applicationName: 'r',
    });

  it('answers what a walreceiver asks', async () => {
    const client = await connect();
    assert.deepEqual(await client.identifySystem(), {
      systemId: 7000000000000000001n,
      timeline: 1,
      flushLsn: END,
    });
    assert.deepEqual(await client.query('SHOW wal_segment_size'), [['16MB']]);
    await assert.rejects(client.query('TIMELINE_HISTORY 2'), { code: 'NET_PG_REFUSED' });
    await assert.rejects(client.query('START_REPLICATION 0/1000000 TIMELINE 2'), { code: 'NET_PG_REFUSED' });
    client.destroy();
  });

  it('streams every byte once, and receives positions and feedback', async () => {
    const socket = net.connect(temp.path('relay', '.s.PGSQL.5000'));
    socket.on('error', () => undefined); // closed by the server when it is closed
    socket.write(startup());
    socket.write(query('START_REPLICATION 0/1000000 TIMELINE 1'));
    const parts: Buffer[] = [];
    let at: number = BEGIN;
    for await (const body of copyData(socket)) {
      if (body[0] !== 0x77) continue;
      assert.equal(Number(body.readBigUInt64BE(1)), at, 'the pieces follow each other');
      const wal = Buffer.from(body.subarray(25));
      assert.ok(wal.length <= 128 * 1024);
      parts.push(wal);
      at += wal.length;
      if (at === END) break;
      const isRecordEnd = LOG.records.some(({ endLsn }) => endLsn === at);
      assert.ok(isRecordEnd || at % PAGE === 0, 'only at the end of a page may a piece end within a record');
    }
    assert.ok(Buffer.concat(parts).equals(LOG.bytes));
    const heard = Promise.all([once(server, 'status'), once(server, 'feedback')]);
    const again = net.connect(temp.path('relay', '.s.PGSQL.5000'));
    again.on('error', () => undefined);
    again.write(startup());
    again.write(query('START_REPLICATION 0/1000000 TIMELINE 1'));
    await once(again, 'data');
    const status = Buffer.alloc(5 + 34);
    status.write('d', 0);
    status.writeInt32BE(4 + 34, 1);
    status.write('r', 5);
    status.writeBigUInt64BE(3n, 6);
    status.writeBigUInt64BE(2n, 14);
    status.writeBigUInt64BE(1n, 22);
    again.write(Buffer.concat([status, encodeFeedback({ xmin: 2 ** 32 + 7, catalogXmin: 0 })]));
    const [[position], [feedback]] = (await heard) as [[unknown], [unknown]];
    assert.deepEqual(position, { written: 3, flushed: 2, applied: 1, replyRequested: false });
    assert.deepEqual(feedback, { xmin: 2 ** 32 + 7, catalogXmin: 0 });
    again.destroy();
  });

  it('ends a connection that is not a walreceiver’s', async () => {
    for (const bytes of [
      Buffer.from('GET / HTTP/1.1\r\n\r\n'),
      Buffer.from([0, 0, 0, 9, 0, 3, 0, 0, 1]),
      Buffer.concat([startup('database')]),
      Buffer.concat([startup(), query('BASE_BACKUP')]),
      Buffer.concat([startup(), Buffer.from('Q\x7f\xff\xff\xff', 'latin1')]),
      Buffer.concat([startup(), query('START_REPLICATION 0/1000000 TIMELINE 1'), Buffer.from('Qd')]),
    ]) {
      const socket = net.connect(temp.path('relay', '.s.PGSQL.5000'));
      socket.on('error', () => undefined); // cut off is as good as closed
      socket.resume();
      socket.end(bytes);
      await once(socket, 'close');
    }
    const client = await connect();
    assert.equal((await client.identifySystem()).timeline, 1, 'and keeps serving');
    client.destroy();
  });

  it('answers any bytes with a message or a coded error', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), fc.integer({ min: 1, max: 7 }), (bytes, step) => {
        const reader = new FrontendReader();
        try {
          for (let i = 0; i < bytes.length; i += step) {
            reader.push(Buffer.from(bytes.subarray(i, i + step)));
            reader.message();
          }
          parseStandbyMessage(Buffer.from(bytes));
          parseCommand(Buffer.from(bytes));
        } catch (err) {
          assert.ok(isDbError(err), String(err));
        }
      }),
      { seed: 18, numRuns: 500 },
    );
  });
});

describe('the lag meter', () => {
  it('measures how long the oldest WAL that is not replayed has waited', () => {
    const lag = new LagMeter();
    assert.equal(lag.ms(0), 0);
    lag.committed(lsn(10), 100);
    lag.committed(lsn(20), 200);
    lag.committed(lsn(15), 300);
    assert.equal(lag.ms(1000), 900);
    lag.replayed(lsn(10));
    assert.equal(lag.ms(1000), 800);
    lag.replayed(lsn(20));
    assert.equal(lag.ms(1000), 0);
  });
});

function startup(replication = 'true'): Buffer {
  const body = Buffer.from(`user\0aurora\0replication\0${replication}\0\0`);
  const head = Buffer.alloc(8);
  head.writeInt32BE(8 + body.length, 0);
  head.writeInt32BE(196608, 4);
  return Buffer.concat([head, body]);
}

function query(text: string): Buffer {
  const body = Buffer.from(`${text}\0`);
  const head = Buffer.alloc(5);
  head.write('Q', 0);
  head.writeInt32BE(4 + body.length, 1);
  return Buffer.concat([head, body]);
}

/** Bodies of the CopyData messages of a connection. */
async function* copyData(socket: net.Socket): AsyncGenerator<Buffer> {
  let pending = Buffer.alloc(0);
  for await (const chunk of socket) {
    pending = Buffer.concat([pending, chunk as Buffer]);
    while (pending.length >= 5 && pending.length > pending.readInt32BE(1)) {
      const end = 1 + pending.readInt32BE(1);
      if (pending[0] === 0x64) yield pending.subarray(5, end);
      pending = pending.subarray(end);
    }
  }
}
