/**
 * The policy and the experiment of docs/research/FIRST-PAPER.md: does it pay to read ahead of a query that skips blocks?
 *
 *   aurora lab run ./first-paper.mjs --quick --out results
 */
import { defaultReadAhead } from 'openaurora/policies';

/** After two equal steps in a file, fetches the next `depth` blocks at that step. All else is the default. */
export function policies({ depth = 8 }) {
  const base = defaultReadAhead();
  const last = new Map();
  const onRead = (request) => {
    const { file, first } = request;
    const before = last.get(file);
    const step = first - (before?.first ?? first);
    last.set(file, { first, step });
    const usual = base.onRead(request);
    if (usual.length > 0 || step === 0 || step !== before.step) return usual;
    return Array.from({ length: depth }, (_, i) => ({ first: first + (i + 1) * step, count: 1 }));
  };
  return { readAhead: { ...base, onRead } };
}

const SERIES = {
  default: {},
  strides: { policies: { module: import.meta.url, options: { depth: 8 } } },
};

async function prepare(bench, options, roundTripMs) {
  const rows = bench.plan.quick ? 40_000 : 200_000;
  const compute = { switches: { roundTripUs: roundTripMs * 1000 } };
  const server = await bench.cluster({ ...options, compute });
  const setUp = await server.client();
  // Ten rows fill a block, so the query reads every twentieth block.
  await setUp.query(`create table item (id int primary key, name text) with (fillfactor = 10)`);
  await setUp.query(`insert into item select n, repeat('x', 43) from generate_series(1, ${rows}) n`);
  await setUp.query('vacuum (freeze, analyze) item');
  await setUp.end();
  await server.settle();
  const query = `select count((select name from item where id = n)) from generate_series(1, ${rows}, 200) n`;
  return {
    async measure() {
      await server.restart({}, { cache: 'cold' });
      const session = await server.client();
      await session.query(`explain ${query}`); // reads the catalogs
      let ms;
      const trace = await server.trace(async () => {
        const begun = performance.now();
        await session.query(query);
        ms = performance.now() - begun;
      });
      await session.end();
      const { mean, stages, histogram } = trace.summary('read');
      const { network, ahead, build } = stages;
      return { ms, network, ahead, build, other: mean - network - ahead - build, reads: histogram };
    },
  };
}

const ROUND_TRIP = { title: 'Round trip', unit: 'ms' };

export default {
  name: 'first-paper',
  question: 'Does it pay to read ahead of a query that skips blocks?',
  paper: 'Yours.',
  method: 'After a cold restart, one query reads every twentieth block of a table. The round trip is simulated.',
  expect: 'The default waits for a round trip for each block, so the gain grows with the distance.',
  points: ({ quick }) =>
    (quick ? [2] : [0.25, 1, 2, 4]).flatMap((x) =>
      Object.entries(SERIES).map(([series, options]) => ({
        series,
        x,
        group: String(x),
        prepare: (bench) => prepare(bench, options, x),
      })),
    ),
  charts: [
    {
      title: 'How long does the query take?',
      kind: 'bars',
      value: 'ms',
      baseline: 'default',
      x: ROUND_TRIP,
      y: { title: 'Time', unit: 'ms' },
    },
    {
      title: 'Where does a read spend its time?',
      kind: 'stacked',
      value: { network: 'network', 'waiting for read-ahead': 'ahead', 'building pages': 'build', other: 'other' },
      x: ROUND_TRIP,
      y: { title: 'Mean time of a read', unit: 'ms' },
    },
    {
      title: 'How are the times of reads distributed?',
      kind: 'cdf',
      value: 'reads',
      x: { title: 'Time of a read', unit: 'ms', scale: 'log' },
      y: { title: 'Reads', unit: '%' },
    },
  ],
};
