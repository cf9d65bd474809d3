/** A chart shows each point where the labels of its axes say, on any scale, or is refused by name. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { isDbError } from '../../src/base/errors.js';
import type { Chart, Point, Round } from '../../src/experiment/index.js';
import { chartFiles, reportPage, runFiles } from '../../lab/report/report.js';
import { widthOf } from '../../lab/report/svg.js';
import { checkedRound, checkPoints } from '../../lab/run/checks.js';
import { labWatcher } from '../../lab/run/text.js';
import { CHART, experiment, results } from './made.js';
import { assertNear, groups, marks, ruler, textOf, ticks } from './svg.js';

type Points = Parameters<typeof results>[0];

const RUNS = { seed: Number(process.env['SEED'] ?? 73), numRuns: process.env['THOROUGH'] ? 1000 : 100 };

const filesOf = (points: Points, chart: Partial<Chart>): Record<string, string> =>
  Object.fromEntries(chartFiles(results(points, [{ ...CHART, ...chart }]).experiments[0]!));

function svgsOf(points: Points, chart: Partial<Chart>): string[] {
  const files = filesOf(points, chart);
  assert.deepEqual(Object.keys(files), ['made-1.svg', 'made-1-column.svg', 'made-1.csv']);
  return [files['made-1.svg']!, files['made-1-column.svg']!];
}

const axis = (isLog: boolean): Chart['x'] => ({ title: 'Value', unit: '', scale: isLog ? 'log' : 'linear' });
const ms = (values: readonly number[]): Round[] => values.map((value) => ({ ms: value }));
const ascending = (values: readonly number[]): number[] => values.toSorted((a, b) => a - b);
const bare = (text: string): string => text.replace(/\s/g, '');

/** The numbers of one axis: of any size, over many orders of magnitude or nearly equal, and of either sign. */
function numbers(isLog: boolean, isSigned = !isLog): fc.Arbitrary<fc.Arbitrary<number>> {
  const size = fc.oneof(fc.integer({ min: -6, max: 9 }), fc.integer({ min: -150, max: 150 }));
  const near = fc.constantFrom(0, 1e-15, 1e-7, 1e-5, 1e-3, 0.1, 10);
  const few = fc.integer({ min: 0, max: 30 });
  return fc
    .tuple(size, near, fc.nat(isLog ? 1 : 2), fc.boolean())
    .map(([exponent, step, shape, isNegative]) => {
      const unit = (isSigned && isNegative ? -1 : 1) * 10 ** exponent;
      if (shape === 0) return few.map((i) => unit * (1 + i * step));
      return few.map((i) => (shape === 1 ? unit * 3.7 ** i : unit * (isSigned ? i - 10 : i)));
    });
}

const names = (most: number): fc.Arbitrary<string[]> =>
  fc
    .array(fc.oneof(fc.string({ maxLength: 6 }), fc.lorem({ maxCount: 20 }), fc.constant('W'.repeat(90))), {
      minLength: 1,
      maxLength: most,
      size: 'max',
    })
    .map((all) => all.map((name, i) => `${i}:${name}`));

/** Three rounds for each series and x. */
const grid = (series: readonly string[], xs: readonly (number | string)[], value: fc.Arbitrary<number>) =>
  fc.tuple(
    ...series.flatMap((name) =>
      xs.map((x) => fc.tuple(value, value, value).map((all) => ({ series: name, x, all }))),
    ),
  );

/** Fails if a text leaves the picture, or the labels of an axis touch each other. */
function assertLegible(svg: string): void {
  assert.doesNotMatch(svg.replace(/>[^<]+</g, '><'), /NaN|Infinity|undefined/);
  const [width, height, font] = /viewBox="0 0 (\S+) (\S+)".*? font-size="(\d+)"/
    .exec(svg)!
    .slice(1)
    .map(Number);
  const upright = svg.replace(/<g class="title left".*?<\/g>/s, '');
  for (const [text, x, y, anchor] of upright.matchAll(
    /<text x="(\S+)" y="(\S+)" text-anchor="(\w+)">.*?<\/text>/g,
  )) {
    const wide = widthOf(textOf(text), font!);
    const left = Number(x) - wide * ['start', 'middle', 'end'].indexOf(anchor!) * 0.5;
    assert.ok(left >= 0 && left + wide <= width! && Number(y) > 0.7 * font! && Number(y) < height!, text);
  }
  const widths = groups(svg, 'tick below').map((tick) =>
    Math.max(...tick.split('\n').map((line) => widthOf(textOf(line), font!))),
  );
  const lower = ticks(svg, 'below');
  for (let i = 1; i < lower.length; i++)
    assert.ok(
      lower[i]!.at - lower[i - 1]!.at >= (widths[i]! + widths[i - 1]!) / 2,
      `${lower[i]!.label} does not fit`,
    );
}

/** How to read a chart of bars, which stand or lie. `v` is the coordinate along a bar. */
function barAxes(svg: string, isLog: boolean) {
  const isLying = ticks(svg, 'left')[0]!.label.includes(':');
  const [values, places] = isLying ? (['below', 'left'] as const) : (['left', 'below'] as const);
  const nameAt = (corners: readonly (readonly number[])[]): string => {
    const middle = (corners[0]![isLying ? 1 : 0]! + corners[2]![isLying ? 1 : 0]!) / 2;
    return bare(
      ticks(svg, places).toSorted((a, b) => Math.abs(a.at - middle) - Math.abs(b.at - middle))[0]!.label,
    );
  };
  return {
    v: isLying ? 0 : 1,
    y: ruler(ticks(svg, values), isLog),
    start: ticks(svg, values)[0]!.at,
    nameAt,
  };
}

describe('a chart of random values', function () {
  this.timeout(600_000);

  it('has each point of its lines, with its spread, where the ticks say', async () => {
    const cases = fc.tuple(fc.boolean(), fc.boolean()).chain(([isLogX, isLogY]) =>
      fc.tuple(numbers(isLogX), numbers(isLogY), names(12)).chain(([x, y, series]) =>
        fc
          .uniqueArray(x, { minLength: 1, maxLength: 8, selector: String })
          .chain((xs) => grid(series, xs, y))
          .map((points) => ({ isLogX, isLogY, series, points })),
      ),
    );
    const check = fc.property(cases, ({ isLogX, isLogY, series, points }) => {
      const measured = points.map(({ all, ...point }) => ({ ...point, rounds: ms(all) }));
      for (const svg of svgsOf(measured, { kind: 'lines', x: axis(isLogX), y: axis(isLogY) })) {
        assertLegible(svg);
        assert.deepEqual(groups(svg, 'legend').map(textOf).map(bare), series.map(bare));
        const [x, y] = [ruler(ticks(svg, 'below'), isLogX), ruler(ticks(svg, 'left'), isLogY)];
        for (const [i, name] of series.entries()) {
          const own = points.filter((one) => one.series === name).sort((a, b) => Number(a.x) - Number(b.x));
          const drawn = groups(svg, 'series')[i]!;
          const [markers, spreads] = [marks(drawn, 'marker').flat(), marks(drawn, 'spread')];
          assert.equal(markers.length, own.length);
          assert.deepEqual(marks(drawn, 'line'), [markers]);
          for (const [j, point] of own.entries()) {
            const [low, median, high] = ascending(point.all);
            assertNear(markers[j]![0], x(Number(point.x)), 'x');
            assertNear(markers[j]![1], y(median!), 'the median');
            assertNear(spreads[j]![0]![1], y(low!), 'the lowest round');
            assertNear(spreads[j]![1]![1], y(high!), 'the highest round');
          }
        }
      }
    });
    await fc.assert(check, RUNS);
  });

  it('has only whole ticks below lines whose x are whole', () => {
    const points = [1, 2, 3].map((x) => ({ series: 'a', x, rounds: ms([x]) }));
    for (const svg of svgsOf(points, { kind: 'lines', x: axis(false) }))
      assert.match(
        ticks(svg, 'below')
          .map(({ label }) => label)
          .join(),
        /^(0,)?1,2,3$/,
      );
  });

  it('has each bar at its name, as long as the ticks say', async () => {
    const cases = fc.boolean().chain((isLog) =>
      fc
        .tuple(numbers(isLog), names(8), names(5))
        .chain(([y, series, xs]) => grid(series, xs, y))
        .map((points) => ({ isLog, points })),
    );
    const check = fc.property(cases, ({ isLog, points }) => {
      const measured = points.map(({ all, ...point }) => ({ ...point, rounds: ms(all) }));
      for (const svg of svgsOf(measured, { y: axis(isLog) })) {
        assertLegible(svg);
        const { v, y, start, nameAt } = barAxes(svg, isLog);
        const bars = groups(svg, 'series').flatMap((drawn) => marks(drawn, 'bar'));
        assert.equal(bars.length, points.length);
        for (const [i, { x, all }] of points.entries()) {
          assert.equal(nameAt(bars[i]!), bare(String(x)));
          assertNear(bars[i]![0]![v]!, isLog ? start : y(0), 'the foot');
          assertNear(bars[i]![2]![v]!, y(ascending(all)[1]!), 'the top');
          if (isLog) assert.notEqual(bars[i]![0]![v], bars[i]![2]![v], 'the bar has no length');
        }
      }
    });
    await fc.assert(check, RUNS);
  });

  it('has the parts of a stacked bar on top of each other', async () => {
    const cases = fc
      .tuple(numbers(false, false), names(6), names(6))
      .chain(([y, parts, xs]) => grid(parts, xs, y));
    const check = fc.property(cases, (cells) => {
      const measured = [...new Set(cells.map(({ x }) => x))].map((x) => ({
        series: '0:only',
        x,
        rounds: [0, 1, 2].map((i) =>
          Object.fromEntries(
            cells.filter((cell) => cell.x === x).map(({ series, all }) => [series, all[i]!]),
          ),
        ),
      }));
      const value = Object.fromEntries(cells.map(({ series }) => [series, series]));
      for (const svg of svgsOf(measured, { kind: 'stacked', value })) {
        assertLegible(svg);
        const { v, y, nameAt } = barAxes(svg, false);
        const bars = groups(svg, 'series').flatMap((drawn) => marks(drawn, 'bar'));
        assert.equal(bars.length, cells.length);
        const heights = new Map<number | string, number>();
        for (const [i, { x, all }] of cells.entries()) {
          assert.equal(nameAt(bars[i]!), bare(String(x)));
          assertNear(bars[i]![0]![v]!, y(heights.get(x) ?? 0), 'the foot');
          heights.set(x, (heights.get(x) ?? 0) + ascending(all)[1]!);
          assertNear(bars[i]![2]![v]!, y(heights.get(x)!), 'the top');
        }
      }
    });
    await fc.assert(check, RUNS);
  });

  const samples = fc.tuple(fc.boolean(), fc.boolean()).chain(([isLog, isOtherLog]) =>
    numbers(isLog)
      .chain((value) =>
        fc.array(fc.array(value, { minLength: 1, maxLength: 40 }), { minLength: 1, maxLength: 3 }),
      )
      .map((rounds) => ({ isLog, isOtherLog, rounds })),
  );

  it('has a step for each value of a distribution, up to its share of all rounds', async () => {
    const check = fc.property(samples, ({ isLog, isOtherLog, rounds }) => {
      const measured = rounds.map((all) => ({ ms: { values: ascending(all), counts: all.map(() => 2) } }));
      const chart = { kind: 'cdf', x: axis(isLog), y: { ...axis(isOtherLog), unit: '%' } } as const;
      for (const svg of svgsOf([{ series: 's', x: 1, rounds: measured }], chart)) {
        assertLegible(svg);
        const [x, y] = [ruler(ticks(svg, 'below'), isLog), ruler(ticks(svg, 'left'), isOtherLog)];
        const all = rounds.flat();
        const values = ascending([...new Set(all)]);
        const corners = marks(groups(svg, 'series')[0]!, 'line')[0]!;
        assert.equal(corners.length, 2 * values.length);
        for (const [i, value] of values.entries()) {
          for (const [at] of corners.slice(2 * i, 2 * i + 2)) assertNear(at, x(value), 'the step');
          const share = all.filter((one) => one <= value).length / all.length;
          assertNear(corners[2 * i + 1]![1], y(100 * share), 'the share');
        }
      }
    });
    await fc.assert(check, RUNS);
  });

  it('has each second of a timeline, also if the rounds differ in length', async () => {
    const check = fc.property(samples, ({ isLog, isOtherLog, rounds }) => {
      const measured = [{ series: 's', x: 1, rounds: rounds.map((all) => ({ ms: all })) }];
      for (const svg of svgsOf(measured, { kind: 'timeline', x: axis(isOtherLog), y: axis(isLog) })) {
        assertLegible(svg);
        const [x, y] = [ruler(ticks(svg, 'below'), isOtherLog), ruler(ticks(svg, 'left'), isLog)];
        const corners = marks(groups(svg, 'series')[0]!, 'line')[0]!;
        assert.equal(corners.length, Math.max(...rounds.map(({ length }) => length)));
        for (const [i, corner] of corners.entries()) {
          const all = ascending(rounds.flatMap((round) => round[i] ?? []));
          assertNear(corner[0], x(i + 1), 'the second');
          assertNear(
            corner[1],
            y(all.length === 2 ? (all[0]! + all[1]!) / 2 : all[all.length >> 1]!),
            'the median',
          );
        }
      }
    });
    await fc.assert(check, RUNS);
  });
});

describe('the files of a chart', () => {
  const points = [
    { series: 'default', x: 1, rounds: ms([1, 2, 4]) },
    { series: 'default', x: 2, rounds: ms([10, 10, 10]) },
    { series: 'mine', x: 1, rounds: ms([4, 6, 7]) },
    { series: 'mine', x: 2, rounds: ms([5, 5, 5]) },
  ];

  it('have values relative to a baseline at the same x, and a line at 1', () => {
    const chart = { baseline: 'default', series: ['mine'] };
    assert.equal(
      filesOf(points, chart)['made-1.csv'],
      'series,x,median,low,high\nmine,1,3,2,3.5\nmine,2,0.5,0.5,0.5\n',
    );
    for (const svg of svgsOf(points, chart)) {
      assert.equal(textOf(groups(svg, 'title left')[0]!), 'Time, relative to default');
      const [from, to] = marks(svg, 'baseline')[0]!;
      for (const [, y] of [from!, to!]) assertNear(y, ruler(ticks(svg, 'left'), false)(1), 'the line');
    }
  });

  it('have stacked parts relative to the whole bar of the baseline', () => {
    const stages = [
      { series: 'default', x: 'read', rounds: [{ a: 1, b: 3 }] },
      { series: 'mine', x: 'read', rounds: [{ a: 2 }] },
    ];
    assert.equal(
      filesOf(stages, { kind: 'stacked', value: { A: 'a', B: 'b' }, baseline: 'default' })['made-1.csv'],
      'series,x,median,low,high\nA,"default, read",0.25,0.25,0.25\nA,"mine, read",0.5,0.5,0.5\nB,"default, read",0.75,0.75,0.75\n',
    );
  });

  it('include one for a column, without the title and in type of 8 points', () => {
    const [page, column] = svgsOf(points, {});
    assert.match(textOf(page!), /How long\?/);
    assert.doesNotMatch(textOf(column!), /How long\?/);
    assert.match(column!, /^<svg [^>]* width="3.33in" [^>]*viewBox="0 0 239.76 \d+"[^>]* font-size="8"/);
  });

  it('tell 40 series apart without colour', () => {
    const many = Array.from({ length: 40 }, (_, i) => ({ series: `s${i}`, x: 1, rounds: ms([1]) }));
    const looks = (all: string[]): number =>
      new Set(
        all.map((one) =>
          one.replace(
            / (?:id|transform|x|y)="(?!scale)[^"]*"|d="M[\d. L]+"(?= fill="none" stroke="#\w{6}")|#\w{6}|>s\d+</g,
            '',
          ),
        ),
      ).size;
    assert.equal(looks(groups(svgsOf(many, { kind: 'lines' })[1]!, 'legend')), 40);
    assert.equal(looks(svgsOf(many, {})[1]!.match(/<pattern.*?<\/pattern>/gs)!), 40);
  });

  it('keep text as text, and results.csv has every number', () => {
    const rounds = [{ ms: -0.1, 'a "b"': [7, 0], h: { values: [1, 2.5], counts: [3, 4] } }];
    const run = results([{ series: '=1+1', x: 'a,\n\x1b<b>', rounds }]);
    const point = `made,'=1+1,"a,\n\x1b<b>",1`;
    assert.equal(
      runFiles(run).get('results.csv'),
      `experiment,series,x,round,figure,value,count,second
${point},ms,-0.1,,
${point},"a ""b""",7,,1
${point},"a ""b""",0,,2
${point},h,1,3,
${point},h,2.5,4,
`,
    );
    assert.equal(ticks(chartFiles(run.experiments[0]!)[0]![1], 'below')[0]!.label, String.raw`a, \x1B<b>`);
  });

  it('have the tail of a distribution, whose rarest value fits a logarithmic axis', () => {
    const rounds = [{ ms: { values: [1, 2, 50], counts: [990, 9, 1] } }];
    const files = filesOf([{ series: 's', x: 1, rounds }], { kind: 'tail', y: { ...axis(true), unit: '' } });
    assert.equal(files['made-1.csv'], 'series,x,share\ns,1,1\ns,2,0.01\ns,50,0.001\n');
    const svg = files['made-1.svg']!;
    const [x, y] = [ruler(ticks(svg, 'below'), false), ruler(ticks(svg, 'left'), true)];
    // Between 2 and 50, only the last value is left.
    const [at, share] = marks(groups(svg, 'series')[0]!, 'line')[0]![2]!;
    assertNear(at, x(2), 'the step');
    assertNear(share, y(0.001), 'the share');
  });

  it('are drawn from the longest distribution that a round may have', function () {
    this.timeout(60_000);
    const values = Array.from({ length: 100_000 }, (_, i) => i);
    const round = checkedRound({ ms: { values, counts: values.map(() => 1) } }, undefined);
    const csv = filesOf([{ series: 's', x: 1, rounds: [round] }], { kind: 'cdf', y: axis(false) })[
      'made-1.csv'
    ]!;
    assert.ok(csv.startsWith('series,x,share\ns,0,0.00001\n') && csv.endsWith('\ns,99999,1\n'));
  });
});

describe('a chart that cannot be drawn', () => {
  it('is refused before anything is set up, if the chart and the points show it', () => {
    const point = (series: string, x: number): Point => ({ series, x, prepare: () => assert.fail('set up') });
    const points = [point('a', 0), point('a', 1), point('b', 1)];
    const refused = (chart: object, why: RegExp): void =>
      assert.throws(
        () => checkPoints(experiment(points, [{ ...CHART, ...chart }]), points),
        (err) =>
          isDbError(err, 'LAB_EXPERIMENT') && /chart "How long\?"/.test(err.message) && why.test(err.message),
        String(why),
      );
    refused({ kind: 'pie' }, /unknown kind "pie"; the kinds are lines, bars, stacked, cdf, tail, timeline/);
    refused({ basline: 'a' }, /unknown field "basline"/);
    refused({ y: { ...CHART.y, max: 1 } }, /unknown field "y.max"/);
    refused({ y: { ...CHART.y, scale: 'ln' } }, /unknown y.scale "ln"/);
    refused({ y: { title: 'Time' } }, /"y.unit"/);
    refused({ value: {} }, /"value"/);
    refused({ series: ['c'] }, /no point in its "series"; the series are "a", "b"/);
    refused({ kind: 'lines', x: axis(true) }, /no place for point "a, 0"/);
    refused({ kind: 'stacked', y: axis(true) }, /do not add up/);
    refused({ kind: 'cdf' }, /must be "" or "%", not "ms"/);
    refused({ kind: 'timeline', x: CHART.y }, /must be "" or "s", not "ms"/);
    refused({ kind: 'timeline', baseline: 'a' }, /cannot have a baseline/);
    refused({ baseline: 'c' }, /unknown baseline "c"/);
    refused({ baseline: 'b' }, /no point at the x of "a, 0"/);
    assert.throws(() => checkPoints(experiment([]), [point('a', NaN)]), /point "a, NaN" needs/);
  });

  it('is named with the reason after the run, whose measurements are kept', () => {
    const refused = (round: Round, chart: Partial<Chart>, why: RegExp): void => {
      const run = results([{ series: 's', x: 1, rounds: [round] }], [{ ...CHART, ...chart }]);
      const said: string[] = [];
      labWatcher((line) => said.push(line)).ends(run.experiments[0]!);
      assert.match(said[0]!, /^warning: chart "How long\?" is not drawn: /);
      assert.match(said[0]!, why);
      assert.deepEqual(
        chartFiles(run.experiments[0]!).filter(([name]) => name.endsWith('.svg')),
        [],
      );
      assert.match(reportPage(run), /is not drawn/);
      assert.doesNotMatch(reportPage(run), /<svg/);
      assert.match(runFiles(run).get('results.csv')!, /\nmade,s,1,1,/);
    };
    refused({ ms: 0 }, { y: axis(true) }, /"s" has y = 0 at x = 1, which has no place on a logarithmic axis/);
    refused({ ms: [1, -2] }, { kind: 'timeline', y: axis(true) }, /y = -2 at x = 2/);
    refused({ ms: { values: [0], counts: [1] } }, { kind: 'cdf', x: axis(true) }, /"s" has x = 0/);
    refused({ ms: 1e300 }, {}, /beyond the range of an axis/);
    refused({ ms: 0 }, { baseline: 's' }, /"ms" of the baseline "s" at x = 1 is 0/);
    refused({ ms: -1 }, { kind: 'stacked' }, /is negative/);
    refused({ ms: [1] }, {}, /is a timeline, and kind "bars" shows a number/);
    refused({ ms: [], n: 1 }, { kind: 'timeline' }, /is empty in all rounds/);
    refused({ tps: 1 }, { value: 'constructor' }, /no point has the figure "constructor"; they have "tps"/);
  });

  it('is drawn with a warning, if it only lacks a series or a figure', () => {
    const chart = { ...CHART, series: ['s', 't'], value: { A: 'ms', B: 'us' } };
    const page = reportPage(results([{ series: 's', x: 1, rounds: ms([1]) }], [chart]));
    assert.match(page, /<svg[^]*series &quot;t&quot; has no point[^]*no point has the figure &quot;us&quot;/);
  });
});

describe('a round', () => {
  it('is refused for a value that is not a number, a timeline or a distribution', () => {
    const refused = (value: unknown, why: RegExp): void =>
      assert.throws(() => checkedRound({ a: value } as Round, undefined), why);
    refused('1', /"a" is the text "1"/);
    refused([1, NaN], /"a" is a timeline with NaN at index 1/);
    refused(new Float64Array(2), /is not a number, an array of numbers, or a distribution/);
    refused({ values: [1], counts: [] }, /has 1 values and 0 counts/);
    refused({ values: [2, 1], counts: [1, 1] }, /do not ascend/);
    refused({ values: [1], counts: [-1] }, /negative count/);
    refused(
      Array.from({ length: 100_001 }, () => 0),
      /the limit is 100000/,
    );
    assert.throws(() => checkedRound({ a: [1] }, { a: 1 }), /is a timeline, and was a number/);
    assert.throws(() => checkedRound(undefined as unknown as Round, undefined), /must return an object/);
  });

  it('keeps its values when the experiment reuses an array', () => {
    const seconds = [1];
    const round = checkedRound({ seconds }, undefined);
    seconds[0] = 2;
    assert.deepEqual(round, { seconds: [1] });
  });
});
