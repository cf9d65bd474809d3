/**
 * Point-in-time leases: pages stay readable as of their LSN after that time's WAL is removed, and across a
 * restart of the node. When its disk fills up, leases end with a clear refusal and never with a wrong page.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { isDbError } from '../../src/base/errors.js';
import type { Lsn } from '../../src/engine/lsn.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import type { StorageConfigInput } from '../../src/storage/config.js';
import { MiniWriter, TestVolume } from './volume.js';
import { THOROUGH } from '../helpers/thorough.js';

const SEGMENT = 16 * 1024 * 1024;
/** No history is kept beyond the leases. */
const EAGER: Partial<StorageConfigInput> = {
  retention: { timeMs: 200, leaseMs: 3000, peerMs: 600_000 },
  vacuum: { enabled: true, intervalMs: 50, dutyPercent: 100, passBytes: 1024, passMs: 100 },
  logFileBytes: (THOROUGH ? 256 : 1024) * 1024,
};

describe('a point-in-time lease', function () {
  this.timeout(300_000);
  let volume: TestVolume;
  let writer: MiniWriter;
  let client: StorageClient;
  let held: Lsn;
  let then: Buffer;
  let renewing: NodeJS.Timeout | undefined;

  before(async () => {
    volume = await TestVolume.create(
      ['n1', 'n2'],
      [
        `CREATE TABLE account (id int PRIMARY KEY, filler text);
         INSERT INTO account SELECT i, repeat('x', 200) FROM generate_series(1, ${THOROUGH ? 30000 : 8000}) i`,
        ...Array.from({ length: 4 }, () => [
          `UPDATE account SET filler = filler`,
          `VACUUM account`,
          // WAL that changes no pages takes the place of the rows that are left out.
          `SELECT pg_logical_emit_message(false, 'filler', repeat('x', 400000)) FROM generate_series(1, ${THOROUGH ? 0 : 20})`,
        ]).flat(),
      ],
    );
    assert.ok(volume.recording.wal.length > 2 * SEGMENT, `only ${volume.recording.wal.length} bytes of log`);
    await volume.start('n2', EAGER);
    await begin(EAGER);
    writer = new MiniWriter(volume, 1, 'w');
    for (const { id } of volume.nodes) await writer.join(id);
    await writer.lead();
  });
  after(async () => {
    clearInterval(renewing);
    writer?.close();
    await volume?.destroy();
  });

  async function begin(settings: Partial<StorageConfigInput>): Promise<void> {
    await volume.start('n1', settings);
    client = await volume.client('n1');
  }

  const lease = () => ({ name: 'yesterday', lsn: held, purpose: 'compute start --as-of', leftMs: 60_000 });
  const renew = (): void => {
    clearInterval(renewing);
    renewing = setInterval(() => void client.holdPointInTime(lease()).catch(() => undefined), 200);
  };
  /** The table that changes most. */
  const read = (): Promise<Buffer> => {
    const { spcOid, dbOid, relNumber } = volume.recording.relations.find(({ name }) => name === 'account')!;
    return client.getPages({ spcOid, dbOid, relNumber, fork: 0, blkno: 0, count: 200, lsn: held });
  };

  async function write(fraction: number): Promise<Lsn> {
    const { recordEnds, importLsn, wal } = volume.recording;
    const end = recordEnds.findLast((at) => at <= importLsn + wal.length * fraction)!;
    writer.write(end);
    await writer.committed(end);
    await client.waitApplied({ lsn: end, timeoutMs: 150_000 });
    return end;
  }
  const startThere = () => client.findMoment({ moment: { kind: 'lsn', lsn: held }, lease: null });
  const refused = (code: string) => (err: unknown) => isDbError(err, code);

  it('keeps pages and no WAL', async () => {
    held = await write(0.4);
    const found = await client.findMoment({ moment: { kind: 'lsn', lsn: held }, lease: 'yesterday' });
    assert.equal(found.lsn, held);
    await client.holdPointInTime(lease());
    renew();
    then = await read();
    await write(1);
    await volume.until(client, 'the log to go', ({ logStart }) => logStart > held);
    const { gcLsn, vacuum } = await client.status();
    assert.ok(gcLsn > 0 && gcLsn <= held, `the horizon is ${gcLsn}`);
    assert.equal(vacuum.leases[0]!.past!.purpose, 'compute start --as-of');
    assert.ok(then.equals(await read()));
    await assert.rejects(startThere(), refused('MOMENT_TOO_OLD'));
  });

  it('continues after a restart of the node', async () => {
    clearInterval(renewing);
    await volume.stop('n1');
    await begin(EAGER);
    renew();
    assert.ok(then.equals(await read()));
    await assert.rejects(startThere(), refused('MOMENT_TOO_OLD'));
    const over = performance.now() + 3000;
    await volume.until(client, 'the time for holders to come back', () => performance.now() > over);
    assert.equal((await client.status()).gcLsn, held);
    assert.ok(then.equals(await read()));
  });

  it('ends when the disk fills up, and reads of its LSN are then refused with a code', async () => {
    clearInterval(renewing);
    await volume.stop('n1');
    const { bavail, bsize } = await fs.statfs(volume.root);
    await begin({ ...EAGER, disk: { reserveBytes: (bavail * bsize) / 2 } });
    assert.equal((await client.status()).state, 'running', 'the disk is not full');
    await assert.rejects(client.holdPointInTime(lease()), refused('LEASE_ENDED'));
    await volume.until(client, 'the horizon', ({ gcLsn }) => gcLsn > held);
    await assert.rejects(read(), refused('PAGE_GONE_BY_GC'));
  });
});
