/**
 * TPC-C on OpenAurora and on PostgreSQL with a remote disk, at three distances to storage.
 *
 *   aurora lab run ./remote-disk.mjs --quick --out remote-disk
 */

const SERIES = {
  // One copy, as the disk has.
  OpenAurora: (bench, roundTripUs) => bench.cluster({ storageNodes: 1, compute: { switches: { roundTripUs } } }),
  // WAL files are recycled. A new one is filled with zeros, which are sent too.
  'remote disk': (bench, roundTripUs) =>
    bench.postgres({ remoteDisk: { roundTripUs }, settings: { wal_keep_size: '0', min_wal_size: '2GB' } }),
};

async function prepare(bench, start, roundTripMs) {
  const { quick, seconds } = bench.plan;
  const server = await start(bench, roundTripMs * 1000);
  await bench.fill(server, { workload: 'tpcc', warehouses: quick ? 1 : 4, reduced: quick });
  await server.settle();
  return {
    async measure() {
      const { tpcc, retries } = await bench.load(server, {
        workload: 'tpcc',
        clients: 4,
        isolation: 'read committed',
        warmupSeconds: seconds,
      });
      return { orders: tpcc.newOrdersPerMinute, p90: tpcc.byType.newOrder.p90, retries };
    },
  };
}

const ROUND_TRIP = { title: 'Added round trip', unit: 'ms' };

export default {
  name: 'remote-disk',
  question: 'What does the distance to storage cost TPC-C?',
  paper: 'Yours.',
  method:
    'Four clients run TPC-C at READ COMMITTED, on the same rows in each round. The round trip is simulated.',
  expect:
    'With the data in memory, both wait for a round trip at each commit, and hold their locks meanwhile.',
  points: () =>
    [0.25, 1, 4].flatMap((x) =>
      Object.entries(SERIES).map(([series, start]) => ({
        series,
        x,
        group: String(x),
        prepare: (bench) => prepare(bench, start, x),
      })),
    ),
  charts: [
    {
      title: 'How many orders are taken?',
      kind: 'lines',
      value: 'orders',
      x: ROUND_TRIP,
      y: { title: 'New orders a minute', unit: '' },
    },
    {
      title: 'How long does one take?',
      kind: 'lines',
      value: 'p90',
      x: ROUND_TRIP,
      y: { title: '90th percentile', unit: 'ms' },
    },
  ],
};
