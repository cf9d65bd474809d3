/** Reports show the measurements, whatever characters their names have; comparisons find figures that lie apart. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import { isDbError } from '../../src/base/errors.js';
import { caveats, chanceText, comparePage, compareResults } from '../../lab/report/compare.js';
import { chartFiles, reportPage } from '../../lab/report/report.js';
import { chanceOfApart, plainNumber, shortNumber, spreadOf } from '../../lab/report/spread.js';
import { readResults, type Results } from '../../lab/results/results.js';
import { CHART, PLAN, results } from './made.js';
import { groups, marks, textOf, ticks } from './svg.js';
import { useDirectory } from '../helpers/fixture.js';

const HOSTILE = `<script>alert("1")</script>&'`;
const ms = (...values: number[]): { ms: number }[] => values.map((value) => ({ ms: value }));

const MACHINE = results([]).machine;
const HOST = {
  name: 'n1',
  roles: ['storage'],
  address: '10.0.0.1',
  machine: MACHINE,
  roundTripMs: { n2: 0.25 },
} as const;
const served = (shared_buffers: string): Results =>
  results(
    [1, 2].map((x) => ({
      series: 's',
      x,
      rounds: ms(1),
      servers: [{ kind: 'postgres', applied: [{ postgres: { shared_buffers } }] }],
    })),
  );
const CURVES = results(
  [
    {
      series: 's',
      x: 1,
      rounds: [{ latency: { values: [1, 2, 9], counts: [60, 38, 2] }, rate: [10, 0, 20] }],
    },
  ],
  [{ ...CHART, kind: 'timeline', value: 'rate' }],
);

describe('the report of a run', () => {
  it('escapes text, in charts too', () => {
    const page = reportPage(
      results([{ series: HOSTILE, x: HOSTILE, rounds: ms(1, 2, 3) }], [{ ...CHART, title: HOSTILE }]),
    );
    assert.doesNotMatch(page, /<script/);
    assert.match(page, /<svg[^>]* role="img"/);
    assert.equal(page.match(/&lt;script&gt;/g)!.length, 5, 'label, title and axis of the chart, two cells');
  });

  it('has lines that differ by dashes, markers and names, with bars from the lowest to the highest', () => {
    const points = ['near', 'far'].flatMap((series, i) =>
      [5, 50].map((x) => ({ series, x, rounds: ms(x + i, x + i + 1, x + i + 4) })),
    );
    const { experiments } = results(points, [{ ...CHART, kind: 'lines' }]);
    const [[name, svg]] = chartFiles(experiments[0]!) as [[string, string]];
    assert.equal(name, 'made-1.svg');
    for (const text of ['near', 'far', 'How long?', 'Time, ms'])
      assert.ok(svg.includes(`>${text}</text>`), text);
    assert.match(svg, /stroke-dasharray/);
    assert.equal(marks(svg, 'spread').length, 4);
  });

  it('shows the hosts, the source and the settings that applied, as text', () => {
    const page = reportPage({
      ...served('16MB'),
      hosts: [HOST],
      postgres: '18.4',
      sources: { 'own.mjs': HOSTILE },
    });
    for (const text of ['n1 (10.0.0.1)', 'n2: 0.250', 'PostgreSQL 18.4', 'own.mjs', '&lt;script&gt;alert'])
      assert.ok(page.includes(text), text);
    assert.match(page, /applied\[0\].postgres.shared_buffers<\/td>\s*<td>16MB/);
    assert.doesNotMatch(page, /<script/);
  });

  it('names a failed experiment, and shows no chart of it', () => {
    const page = reportPage({
      ...results([]),
      experiments: [],
      failed: [{ name: 'made', reason: 'no luck' }],
    });
    assert.match(page, /Failed, and so not shown: no luck/);
    assert.doesNotMatch(page, /<svg/);
  });

  it('rounds numbers to three digits', () => {
    assert.deepEqual([0, 0.01234, 7.3, 180.4, 1860, 123_456].map(shortNumber), [
      '0',
      '0.0123',
      '7.30',
      '180',
      '1 860',
      '123 000',
    ]);
    assert.deepEqual([7, 0.5, 2500, -1024, 2e-9].map(plainNumber), ['7', '0.5', '2 500', '-1 024', '2e-9']);
    assert.deepEqual(spreadOf([3, 1, 2, 10]), { median: 2.5, low: 1, high: 10 });
  });
});

describe('the comparison of two runs', () => {
  const before = results([
    { series: 's', x: 1, rounds: ms(10, 11, 12) },
    { series: 's', x: 2, rounds: ms(10, 11, 12) },
    { series: 'gone', x: 1, rounds: ms(1, 1, 1) },
  ]);
  const after = results([
    { series: 's', x: 1, rounds: ms(12, 14, 13) },
    { series: 's', x: 2, rounds: ms(22, 25, 21) },
  ]);

  it('finds figures that lie further apart than their rounds', () => {
    const comparison = compareResults(before, after);
    assert.deepEqual(
      comparison.differences.map(({ x, ratio, isApart }) => [x, ratio, isApart]),
      [
        [1, 13 / 11, false],
        [2, 2, true],
      ],
    );
    assert.match(chanceText(comparison), /^1 of 2 figures lie apart: .* about 0\.2+0* apart/);
    const page = comparePage(before, after, ['./before', HOSTILE]);
    assert.match(page, /s \(A\)[^]*s \(B\)/);
    assert.doesNotMatch(page, /<script/);
  });

  it('names the points and the figures that only one run has', () => {
    const other = results([
      { series: 's', x: 1, rounds: [{ ms: 1, tps: 2 }] },
      { series: 's', x: 2, rounds: ms(1) },
    ]);
    assert.deepEqual(caveats(compareResults(before, other)), [
      'only in A: point "gone, 1" of made',
      'only in B: figure "tps" of point "s, 1" of made',
    ]);
  });

  it('says how the runs are unlike, and nothing of noise', () => {
    const one = { ...served('16MB'), hosts: [HOST], sources: { 'own.mjs': 'a' } };
    const said = (changes: Partial<Results>): string =>
      caveats(compareResults(one, { ...one, ...changes })).join('\n');
    assert.equal(said({ machine: { ...MACHINE, syncMs: 0.7, load: 0.4, folder: '/var/tmp' } }), '');
    assert.equal(
      said({ plan: { ...PLAN, quick: false } }),
      'the runs differ in their plan: quick is true in A, and false in B',
    );
    assert.match(
      said({ machine: { ...MACHINE, processors: 8, syncMs: 5 } }),
      /machine: processors is 2 .* 8 in B\n.*syncMs/,
    );
    assert.match(said({ hosts: [] }), /^[^\n]*hosts: the list is n1 \(storage\) in A, and one machine in B$/);
    assert.match(said({ hosts: [{ ...HOST, roundTripMs: { n2: 2 } }] }), /hosts: n1.roundTripMs.n2 is 0.250/);
    assert.match(said({ sources: { 'own.mjs': 'b' } }), /source: own.mjs is sha256 ca978112ca1b in A/);
    assert.match(said({ openaurora: '0.2.0' }), /source: OpenAurora is 0.1.0 in A, and 0.2.0 in B/);
    assert.match(
      said({ experiments: served('1GB').experiments }),
      /^[^\n]*settings: servers\[0\].applied\[0\].postgres.shared_buffers, at 2 points .* is 16MB in A, and 1GB in B$/,
    );
    assert.match(comparePage(one, { ...one, plan: { ...PLAN, rounds: 9 } }, ['a', 'b']), /plan: rounds is 3/);
  });

  it('compares distributions and timelines by their summaries', () => {
    assert.deepEqual(
      compareResults(CURVES, CURVES).differences.map(({ figure, a }) => `${figure} ${a.median}`),
      ['latency (p50) 1', 'latency (p99) 9', 'rate (mean) 10', 'rate (min) 0', 'rate (max) 20'],
    );
  });

  it('puts the stacked bars of both runs side by side', () => {
    const run = results(
      [{ series: 's', x: 1, rounds: [{ a: 1, b: 2 }] }],
      [{ ...CHART, kind: 'stacked', value: { A: 'a', B: 'b' } }],
    );
    const page = comparePage(run, run, ['a', 'b']);
    assert.deepEqual(
      ticks(page, 'below').map(({ label }) => label),
      ['1 (A)', '1 (B)'],
    );
    assert.deepEqual(groups(page, 'legend').map(textOf), ['A', 'B']);
  });

  it('computes how often equal figures lie apart by chance', () => {
    assert.equal(chanceOfApart(3, 3), 0.1);
    assert.equal(chanceOfApart(1, 1), 1);
    assert.equal(chanceOfApart(5, 5), 2 / 252);
  });
});

describe('results.json', () => {
  const temp = useDirectory();

  async function read(value: unknown): Promise<Results> {
    const text = typeof value === 'string' ? value : JSON.stringify(value);
    await fs.writeFile(temp.path('results.json'), text);
    return readResults(temp.dir);
  }

  it('is read as it was written', async () => {
    const written = results([{ series: 's', x: 1, rounds: ms(1, 2, 3) }]);
    assert.deepEqual(await read(written), written);
  });

  it('is read in format 2, with all kinds of charts', async () => {
    const points = [{ series: 's', x: 'one', rounds: ms(1) }];
    const runs = [
      results(points),
      results(points, [{ ...CHART, baseline: 's' }]),
      results(points, [{ ...CHART, kind: 'stacked' }]),
      CURVES,
    ];
    for (const run of runs) assert.deepEqual(await read({ ...run, format: 2 }), { ...run, format: 2 });
  });

  it('is read with fields of charts that earlier releases stored without knowing them', async () => {
    const old = results([{ series: 's', x: 1, rounds: ms(1) }], [Object.assign({ colour: 'red' }, CHART)]);
    assert.match(reportPage(await read(old)), /<svg/);
  });

  it('is refused with the reason when it is something else', async () => {
    const good = results([{ series: 's', x: 'one', rounds: ms(1) }]);
    const refused = async (value: unknown, why: RegExp): Promise<void> =>
      assert.rejects(read(value), (err) => isDbError(err, 'LAB_RESULTS') && why.test(err.message));
    await refused('{', /it is not JSON/);
    await refused([], /they have no format/);
    await refused({ ...good, format: 3 }, /of format 3, and this release reads up to 2/);
    await refused({ ...good, hosts: [{ name: 'n1' }] }, /not a list of hosts/);
    await refused({ ...good, machine: {} }, /what machine/);
    await refused({ ...good, experiments: [{ name: 'made' }] }, /experiment made is not complete/);
    const lines = { ...good.experiments[0], charts: [{ ...CHART, kind: 'lines' }] };
    await refused({ ...good, experiments: [lines] }, /experiment made is not complete/);
    assert.throws(() => readResults(temp.path('none')), /No such file or directory/);
  });
});
