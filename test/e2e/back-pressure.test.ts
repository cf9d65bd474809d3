/**
 * A bulk load that no commit holds up, faster than the storage nodes make pages: it is slowed, not broken. The
 * nodes' lag, PostgreSQL's lead on its local disk, and every daemon's memory stay within bounds; a compute killed
 * in the middle starts again.
 */
import { strict as assert } from 'node:assert';
import { readFileSync } from 'node:fs';
import { controlSocketPath, type ComputeStatus } from '../../src/compute/control/status.js';
import { BACKLOG_BYTES_MAX } from '../../src/compute/shipping/volume-writer.js';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { withEnvironment, withStorageSettings } from '../helpers/storage-settings.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const MIB = 1024 * 1024;
const LOAD_MIB = Number(process.env['LOAD_MIB'] ?? 100);
const ROW_BYTES = 400;
const ROWS = Math.ceil((LOAD_MIB * MIB) / (ROW_BYTES + 60));
/** The lag that is allowed: small enough that nodes of any speed exceed it. */
const LAG_BYTES = 2 * MIB;
/** WAL that was in flight when back-pressure set in comes on top. */
const LAG_BYTES_SEEN = LAG_BYTES + 30 * MIB;
const COMPUTE = {
  AURORA_COMPUTE_SETTINGS: JSON.stringify({
    backPressure: { lagBytes: LAG_BYTES, bytesPerSecondMin: 4 * MIB },
  }),
};
/** Two WAL segments and what one write may hold (back-pressure.ts), and what has come and waits for its quorum. */
const AHEAD_BYTES = 48 * MIB + BACKLOG_BYTES_MAX;

interface Seen {
  samples: number;
  lag: number;
  ahead: number;
  throttled: number;
  states: Set<string>;
}

describe('e2e: back-pressure', function () {
  this.timeout(300_000 + LOAD_MIB * 2000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await withEnvironment(COMPUTE, () =>
      // Nodes begin with pages only when they are further behind than is allowed, so a load outruns them on any machine.
      withStorageSettings({ ingest: { sliceMs: 1, readBytes: 2 * LAG_BYTES, lingerMs: 1000 } }, () =>
        TestCluster.start({ storageNodes: THOROUGH ? 3 : 1 }),
      ),
    );
    await cluster.sql('create table bulk (id int, filler text)');
  });
  after(async () => cluster?.destroy());
  printOnFailure(() => cluster?.logs());

  const status = (): Promise<ComputeStatus> =>
    controlRequest<ComputeStatus>(controlSocketPath(cluster.socketDir, 'primary'), 'GET', '/status', 10_000);

  const copy = (rows: number): string =>
    `copy bulk from program 'yes | head -n ${rows} | awk ''{printf "%d\\t%0${ROW_BYTES}d\\n", NR, NR}'''`;

  /** The most memory that a process ever had, in MiB. */
  function peakMib(pid: number): number {
    const kib = /^VmHWM:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1];
    return Number(kib) / 1024;
  }

  /** Samples the compute's status until `work` is done. */
  async function watch(work: Promise<unknown>): Promise<Seen> {
    const seen: Seen = { samples: 0, lag: 0, ahead: 0, throttled: 0, states: new Set() };
    let done = false;
    const ended = work.finally(() => (done = true));
    ended.catch(() => undefined);
    const observer = await cluster.client();
    while (!done) {
      const { state, backPressure, commitLsn } = await status();
      const { rows } = await observer.query('select pg_current_wal_lsn() - $1::pg_lsn as ahead', [commitLsn]);
      seen.samples++;
      seen.states.add(state);
      seen.lag = Math.max(seen.lag, backPressure.lagBytes);
      seen.ahead = Math.max(seen.ahead, Number(rows[0].ahead));
      seen.throttled = backPressure.throttledSeconds;
    }
    await ended;
    return seen;
  }

  it('slows a bulk load down to what the nodes can do, with everything bounded', async () => {
    const session = await cluster.client();
    const seen = await watch(session.query(copy(ROWS)));
    const { states, ...figures } = seen;
    const peaks = [
      cluster.computePid()!,
      ...cluster.storageNodes.map(({ id }) => cluster.storagePid(id)!),
    ].map(peakMib);
    console.log(
      `      ${LOAD_MIB} MiB in one COPY: lag at most ${(seen.lag / MIB).toFixed(1)} MiB (wanted ${LAG_BYTES / MIB}), local WAL ahead at most ${(seen.ahead / MIB).toFixed(1)} MiB, ` +
        `held up for ${seen.throttled.toFixed(1)} s; peak memory in MiB: compute ${peaks[0]!.toFixed(0)}, nodes ${peaks
          .slice(1)
          .map((p) => p.toFixed(0))
          .join(' ')}`,
    );
    assert.ok(
      states.has('throttled'),
      `never throttled: ${JSON.stringify(figures)}, ${[...states].join(' ')}`,
    );
    assert.ok(!states.has('stalled'), [...states].join(' '));
    assert.ok(seen.lag < LAG_BYTES_SEEN, `the nodes were ${seen.lag} bytes behind`);
    assert.ok(seen.ahead < AHEAD_BYTES + 8 * MIB, `PostgreSQL was ${seen.ahead} bytes ahead`);
    assert.ok(peaks[0]! < 400, `the compute daemon took ${peaks[0]} MiB`);
    for (const peak of peaks.slice(1)) assert.ok(peak < 600, `a storage node took ${peak} MiB`);
    assert.equal((await session.query('select count(*)::int as n from bulk')).rows[0].n, ROWS);
    await eventually('the load to be over', async () => (await status()).state === 'running', 60_000);
  });

  it('lets commits of other sessions continue meanwhile', async () => {
    const [session, other] = [await cluster.client(), await cluster.client()];
    await other.query('create table small (id int)');
    const { pid } = (await session.query('select pg_backend_pid() as pid')).rows[0];
    const load = assert.rejects(session.query(copy(20 * ROWS)), { code: '57014' });
    await eventually('back-pressure', async () => (await status()).state === 'throttled', 60_000);
    // If each commit waited for all of the WAL that the load has written ahead, the load would end before them.
    for (let i = 0; i < 100; i++) await other.query('insert into small values (1)');
    await other.query('select pg_cancel_backend($1)', [pid]);
    await load;
    assert.equal((await other.query('table small')).rowCount, 100);
  });

  thorough('starts again after a kill in the middle of one', async () => {
    const session = await cluster.client();
    const broken = session.query(copy(ROWS)).catch((err: unknown) => err);
    await eventually('back-pressure', async () => (await status()).state === 'throttled', 60_000);
    await cluster.killCompute();
    assert.ok((await broken) instanceof Error);
    await cluster.eraseCompute();
    await withEnvironment(COMPUTE, () => cluster.start());
    assert.equal((await cluster.sql('select count(*)::int as n from bulk'))[0]!['n'], ROWS);
  });

  it('lets a commit through after the WAL stream broke in a long load, which a stop ends', async () => {
    const [session, other] = [await cluster.client(), await cluster.client()];
    // Long enough for any machine, and no longer than a disk can take when no stop comes.
    const load = session.query(copy(20 * ROWS)).then(
      () => 'done',
      () => 'broken',
    );
    await eventually('back-pressure', async () => (await status()).state === 'throttled', 60_000);
    await other.query('select pg_terminate_backend(pid) from pg_stat_replication');
    await other.query('create table meanwhile (id int)');
    const first = await Promise.race([load, Promise.resolve('still going on')]);
    assert.equal(first, 'still going on', 'the commit waited for the end of the load');
    await cluster.stop();
    assert.equal(await load, 'broken');
  });
});
