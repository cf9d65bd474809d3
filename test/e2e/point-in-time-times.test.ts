/**
 * The commits that a storage node finds for a time end where PostgreSQL's own recovery stops with
 * that recovery_target_time: at the times of commits and aborts and a microsecond beside them, also when
 * clocks were set back and forward in between, unless the WAL shows that one was ahead. THOROUGH
 * takes them all.
 */
import assert from 'node:assert/strict';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { BaseManifest } from '../../src/archive/base/page-index.js';
import type { Catalog } from '../../src/archive/catalog.js';
import { segmentName, stretchName, TAIL } from '../../src/archive/format/names.js';
import { VolumeStore } from '../../src/archive/format/volume.js';
import { openStore, storePlace } from '../../src/archive/stores/open.js';
import { placeTarget } from '../../src/archive/target-time.js';
import { endTimeOf } from '../../src/engine/control/xact-record.js';
import { LogClock, newestTime, readTime } from '../../src/engine/log-clock.js';
import { LogStore } from '../../src/engine/log/index.js';
import { formatLsn, lsn as toLsn, parseLsn, type Lsn } from '../../src/engine/lsn.js';
import { formatMicros } from '../../src/engine/moment.js';
import { otherTimeOf } from '../../src/engine/pages/effects/record-times.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { spaceKey, KeySpace, prefixEnd } from '../../src/engine/pages/rows/keys.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { WalReader } from '../../src/engine/wal/reader.js';
import { openWalDirectory } from '../../src/engine/wal/segments.js';
import type { WalRecord } from '../../src/engine/wal/types.js';
import { LogTimes } from '../../src/storage/volume/history/moments.js';
import { CommittedLogReader } from '../../src/storage/volume/log/log-reader.js';
import { recordLog, StoreDirectory, type RecordedLog } from '../engine/pages/recorded-log.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { retime } from '../helpers/retimed-log.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';

const SEGMENT = 16 * 1024 * 1024;
const SETTINGS = { autovacuum: 'off', max_prepared_transactions: '5', full_page_writes: 'off' };
const SECOND = 1_000_000;
/** Steps of the clock from one transaction to the next: an hour back and forward again, half a minute ahead for a while. */
const STEPS = [1, 0.000_001, 0, 2, -3600, 0.5, 3601, 0.25, -0.000_001, 3, 0, 30, -29, 0.1, 1, 30].map(
  (seconds) => Math.round(seconds * SECOND),
);
/** All times of the WAL are over by then. */
const LATER = Date.now() * 1000 + 86_400 * SECOND;
const REPLAY_MS = 60_000;

describe('the LSN of a time', function () {
  this.timeout(THOROUGH ? 3_600_000 : 240_000);
  let log: RecordedLog;
  let folder: StoreDirectory;
  let store: PageStore;
  let stored: LogStore;
  let times: LogTimes;
  let records: WalRecord[];
  /** The rows of time samples after a third of the WAL was ingested. */
  let halfway: Buffer[];

  const SAMPLES = spaceKey(KeySpace.times);
  const sampleRows = (): Buffer[] => store.parts.db.range(SAMPLES, prefixEnd(SAMPLES));
  const newTimes = (): LogTimes =>
    new LogTimes({
      pages: store,
      log: stored,
      logReader: new CommittedLogReader(stored, store),
      askPeers: () => Promise.resolve(0),
      clock: () => LATER,
    });

  const wasAheadAt = (time: number): boolean =>
    store.parts.times.head!.steps.some(({ leap, from }) => leap !== null && leap.from <= time && time < from);

  before(async () => {
    log = await recordLog(SETTINGS, async (server) => {
      await server.sql('CREATE TABLE event (id int, filler text)');
      for (let i = 0; i < 30; i++) {
        await server.sql(`INSERT INTO event VALUES (${i})`);
        if (i % 7 === 3) await server.sql(`BEGIN; INSERT INTO event VALUES (-1); ROLLBACK`);
        if (i % 9 === 5)
          await server.sql(`BEGIN; DELETE FROM event WHERE id = ${i}; PREPARE TRANSACTION 'p${i}'`);
        if (i % 9 === 7) await server.sql(`COMMIT PREPARED 'p${i - 2}'`);
        // More than the distance between two samples.
        if (i % 3 === 2)
          await server.sql(`INSERT INTO event SELECT 0, repeat('x', 100) FROM generate_series(1, 2500)`);
      }
    });
    const wal = path.join(log.finalDir, 'pg_wal');
    let clock = 0;
    const changed = await retime(wal, log.records, SEGMENT, (i, time) => {
      clock = i === 0 ? time : clock + STEPS[i % STEPS.length]!;
      return clock;
    });
    assert.ok(changed > 40, `${changed} transactions`);
    const directory = await openWalDirectory(log.finalDir);
    records = [];
    for await (const batch of new WalReader(directory, { start: log.importLsn }).batches())
      records.push(...batch);
    const end = records.at(-1)!.endLsn;
    folder = await StoreDirectory.create();
    store = await folder.imported('store', log.baseDir);
    const ingester = new Ingester(store, { secret: null });
    for (let at = 0; at < records.length; at += 500) {
      ingester.ingestBatch(records.slice(at, at + 500));
      if (at < records.length / 3) halfway = sampleRows();
    }
    const options = { volumeId: 'v', nodeId: 'n' };
    stored = await LogStore.create(path.join(folder.root, 'log'), options, log.importLsn, [
      { epoch: 0, startLsn: log.importLsn },
    ]);
    stored.append(log.importLsn, await directory.read(log.importLsn, end));
    await stored.sync();
    await directory.close();
    times = newTimes();
  });
  after(async () => {
    await stored?.close();
    await folder?.destroy();
    await log?.destroy();
  });

  // In CI: the next case, which checks every time against the same rule, without a server.
  thorough("is where PostgreSQL's recovery stops", async () => {
    const ends = records.flatMap((rec) => endTimeOf(rec) ?? []);
    const chosen = THOROUGH ? ends : ends.filter((_, i) => i % 8 === 0);
    const all = new Set(chosen.flatMap((time) => [time - 1, time, time + 1]));
    const asked: { time: number; lsn: Lsn }[] = [];
    for (const time of [...all].sort((a, b) => a - b)) {
      if (wasAheadAt(time)) continue;
      const place = await times.before(time);
      if (place) asked.push({ time, lsn: place.lsn });
      else assert.ok(time < ends[0]!, `${time} is not too long ago`);
    }
    assert.ok(new Set(asked.map(({ lsn }) => lsn)).size > 5, 'there are several places');
    const stops = await recoveryStops(
      log,
      asked.map(({ time }) => time),
    );
    assert.deepEqual(
      stops.map((lsn, i) => `${asked[i]!.time} ${formatLsn(lsn)}`),
      asked.map(({ time, lsn }) => `${time} ${formatLsn(lsn)}`),
    );
  });

  it('lies behind the commits of a clock that was ahead, on a node and in backups', async () => {
    const catalog = await archived(log, folder.root);
    const control = store.controlSnapshot(log.importLsn)!.state;
    const base = {
      lsn: log.importLsn,
      control,
      committedAt: control.checkpoint.time * SECOND,
    } as BaseManifest;
    const { steps } = store.parts.times.head!;
    const step = steps.find(({ leap }) => leap !== null)!;
    const stopAt = (from: number, stamp: number): Lsn => {
      const later = records.findIndex((rec) => rec.endLsn > from && (endTimeOf(rec) ?? 0) > stamp);
      return records.at(later < 0 ? -1 : later - 1)!.endLsn;
    };
    const lsn = stopAt(step.lsn, step.to);
    assert.deepEqual(await times.before(step.to), { lsn, time: step.to, isLast: false });
    for (const time of records.flatMap((rec) => endTimeOf(rec) ?? [])) {
      if (time < base.committedAt) continue;
      const { passed, stamp } = readTime(steps, time, LATER);
      assert.equal((await times.before(time))?.lsn, stopAt(steps[passed - 1]?.lsn ?? 0, stamp));
    }
    const placed = await placeTarget(catalog, [base], { kind: 'time', micros: BigInt(step.to) }, LATER);
    assert.deepEqual(placed.target, { kind: 'lsn', lsn: (await times.stateAt(step.to, log.importLsn))!.lsn });
    assert.match(placed.clockWarning!, /clock went back .* are included/);
    assert.equal(times.warning(step.to), placed.clockWarning);
  });

  it('has all those commits, and ends with a record that has a time', async () => {
    for (const time of records.flatMap((rec) => endTimeOf(rec) ?? [])) {
      const stop = await times.before(time);
      if (!stop) continue;
      const { lsn } = (await times.stateAt(time, log.importLsn))!;
      const [last, ...rest] = records.filter(({ endLsn }) => lsn <= endLsn && endLsn <= stop.lsn);
      assert.notEqual(endTimeOf(last!) ?? otherTimeOf(last!), null);
      assert.deepEqual(
        rest.flatMap((rec) => endTimeOf(rec) ?? []),
        [],
      );
      // History that begins after the last commit still has the time.
      assert.equal((await times.stateAt(time, stop.lsn))?.lsn, stop.lsn);
    }
  });

  it('has the latest time of a commit up to there', async () => {
    const clock = new LogClock(0);
    for (const [i, rec] of records.entries()) {
      const stamp = endTimeOf(rec);
      if (stamp !== null) clock.observe(stamp, rec.startLsn);
      if (clock.latest === 0 || (i % 97 !== 0 && stamp === null)) continue;
      const time = newestTime(clock.steps, clock.latest, LATER);
      assert.deepEqual(await times.upTo(rec.endLsn), { lsn: rec.endLsn, time });
    }
  });

  it('is the same when an older release has ingested some of the WAL, or all of it', async () => {
    const whole = sampleRows();
    assert.ok(whole.length > 2 * 8, `${whole.length / 2} rows`);
    for (const rows of [halfway, []]) {
      const batch = store.parts.db.batch();
      for (let i = 0; i < whole.length; i += 2) batch.delete(whole[i]!);
      for (let i = 0; i < rows.length; i += 2) batch.put(rows[i]!, rows[i + 1]!);
      batch.write(false);
      store.parts.times.forget();
      await newTimes().ready();
      assert.deepEqual(sampleRows(), whole);
    }
  });
});

/** Puts the recorded WAL, which lies in one segment, into a directory of backups. */
async function archived(log: RecordedLog, dir: string): Promise<Catalog> {
  const volume = { segmentSize: SEGMENT, timeline: 1 } as Catalog['volume'];
  const store = new VolumeStore(openStore(storePlace(`file://${dir}`, {}), { env: {} }), 'backups', null);
  const [begin, end] = [toLsn(log.importLsn - (log.importLsn % SEGMENT)), log.records.at(-1)!.endLsn];
  const directory = await openWalDirectory(log.finalDir);
  const bytes = await directory.read(begin, end).finally(() => directory.close());
  await store.write(`${TAIL}${segmentName(begin, volume)}/${stretchName({ begin, end })}`, bytes);
  return { volume, store };
}

/**
 * Returns the LSN at which a standby of the recorded base pauses for each of the times, which are in ascending
 * order.
 */
async function recoveryStops(log: RecordedLog, times: readonly number[]): Promise<Lsn[]> {
  const end = log.records.at(-1)!.endLsn;
  const settings: Record<string, string> = {
    ...SETTINGS,
    restore_command: `cp "${path.join(log.finalDir, 'pg_wal')}/%f" "%p"`,
    recovery_target_time: formatMicros(BigInt(times[0]!)),
  };
  const server = await startPlainPostgres({ copyOf: log.baseDir, signalFile: 'standby.signal', settings });
  const stops: Lsn[] = [];
  try {
    for (const [i, time] of times.entries()) {
      if (i > 0) {
        await server.stop();
        settings['recovery_target_time'] = formatMicros(BigInt(time));
        await server.start();
      }
      for (const begun = Date.now(); stops.length === i;) {
        const [row] = await server.sql(
          'SELECT pg_last_wal_replay_lsn()::text AS lsn, pg_get_wal_replay_pause_state() AS state',
        );
        const lsn = parseLsn(row!['lsn'] as string);
        if (row!['state'] === 'paused' || lsn === end) stops.push(lsn);
        else {
          assert.ok(Date.now() - begun < REPLAY_MS, `replay stands at ${formatLsn(lsn)}`);
          await sleep(20); // recovery needs the processor as well
        }
      }
    }
    return stops;
  } finally {
    await server.destroy();
  }
}
