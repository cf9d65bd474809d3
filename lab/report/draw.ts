/**
 * Charts as SVG, by ECharts and without a browser. Each series has a colour of its own, and can be recognised without
 * it: lines by their dashes, their markers and the name at their end, bars by their pattern.
 */
import { BarChart, CustomChart, LineChart } from 'echarts/charts';
import { AriaComponent, GridComponent, LegendComponent, TitleComponent } from 'echarts/components';
import { init, use } from 'echarts/core';
import { LabelLayout } from 'echarts/features';
import { SVGRenderer } from 'echarts/renderers';
import type { CustomSeriesOption, EChartsOption, LineSeriesOption } from 'echarts';
import type { Chart } from '../../src/experiment/index.js';
import { html } from './html.js';
import { plainNumber, type Spread } from './spread.js';

/** A chart with its data. */
export interface Picture {
  readonly title: string;
  readonly kind: Chart['kind'];
  /** Titles with their units. */
  readonly x: { readonly title: string; readonly isLog: boolean };
  readonly y: { readonly title: string; readonly isLog: boolean };
  /** Points are in the order of the x axis. */
  readonly series: readonly { readonly name: string; readonly points: readonly PicturePoint[] }[];
}

export interface PicturePoint extends Spread {
  readonly x: number | string;
}

const WIDTH = 760;
const HEIGHT = 430;
const FONT = 'system-ui, sans-serif';
/** Widths of characters, more or less: nothing measures text here. */
const TITLE_CHARACTER = 10;
const LABEL_CHARACTER = 7.3;
const TITLE_LINE = 22;
/** Okabe and Ito's colours, which people with any kind of colour blindness tell apart. */
const COLOURS = ['#0072B2', '#D55E00', '#009E73', '#CC79A7', '#E69F00', '#56B4E9', '#000000'];
const DASHES: readonly ('solid' | number[])[] = [
  'solid',
  [8, 4],
  [2, 3],
  [10, 3, 2, 3],
  [4, 2],
  [12, 3],
  [1, 2],
];
const MARKERS = ['circle', 'rect', 'triangle', 'diamond', 'emptyCircle', 'emptyRect', 'emptyTriangle'];
const PATTERN = { color: 'rgba(255, 255, 255, 0.65)', symbol: 'rect', symbolSize: 1 } as const;
const PATTERNS = [
  { symbol: 'none' },
  { ...PATTERN, dashArrayX: [1, 0], dashArrayY: [2, 6], rotation: -Math.PI / 4 },
  {
    ...PATTERN,
    symbol: 'circle',
    symbolSize: 0.7,
    dashArrayX: [
      [8, 8],
      [0, 8, 8, 0],
    ],
    dashArrayY: [6, 0],
  },
  { ...PATTERN, dashArrayX: [1, 0], dashArrayY: [2, 6], rotation: 0 },
  { ...PATTERN, dashArrayX: [1, 0], dashArrayY: [4, 3], rotation: Math.PI / 4 },
  { ...PATTERN, dashArrayX: [1, 0], dashArrayY: [2, 6], rotation: Math.PI / 2 },
];
const BAR_GAPS = { barGap: '8%', barCategoryGap: '30%' };
/** Half the width of the strokes that end an error bar. */
const CAP = 4;

use([
  BarChart,
  CustomChart,
  LineChart,
  AriaComponent,
  GridComponent,
  LegendComponent,
  TitleComponent,
  LabelLayout,
  SVGRenderer,
]);

export function drawChart(picture: Picture): string {
  const chart = init(null, null, { renderer: 'svg', ssr: true, width: WIDTH, height: HEIGHT });
  try {
    chart.setOption(picture.kind === 'lines' ? lines(picture) : bars(picture));
    const label = `role="img" aria-label="${html`${picture.title}`.text}"`;
    return chart.renderToSVGString().replace('<svg ', () => `<svg ${label} `);
  } finally {
    chart.dispose();
  }
}

function frame({ title, y }: Picture, right: number, hasLegend: boolean): EChartsOption {
  const wrapped = wrap(title, Math.floor((WIDTH - 24) / TITLE_CHARACTER));
  const below = 12 + wrapped.length * TITLE_LINE;
  return {
    animation: false,
    backgroundColor: '#fff',
    textStyle: { fontFamily: FONT },
    title: { text: wrapped.join('\n'), left: 8, top: 8, textStyle: { fontSize: 16, lineHeight: TITLE_LINE } },
    legend: {
      show: hasLegend,
      left: 8,
      top: below,
      itemWidth: 30,
      itemHeight: 16,
      itemGap: 24,
      textStyle: { fontSize: 13 },
    },
    grid: {
      left: 16,
      right,
      top: below + (hasLegend ? 54 : 30),
      bottom: 44,
      outerBoundsMode: 'same',
      outerBoundsContain: 'axisLabel',
    },
    yAxis: {
      type: y.isLog ? 'log' : 'value',
      name: y.isLog ? `${y.title} (logarithmic)` : y.title,
      nameLocation: 'end',
      nameTextStyle: { align: 'left', padding: [0, 0, 0, -30], fontSize: 13, color: '#333' },
      axisLabel: { formatter: plainNumber },
    },
  };
}

const nameBelow = (name: string): object => ({
  name,
  nameLocation: 'middle',
  nameGap: 30,
  nameTextStyle: { fontSize: 13, color: '#333' },
});

function lines(picture: Picture): EChartsOption {
  const { series, x } = picture;
  const longest = Math.max(...series.map(({ name }) => name.length));
  const xs = [...new Set(series.flatMap(({ points }) => points.map((point) => Number(point.x))))];
  return {
    ...frame(picture, 24 + longest * LABEL_CHARACTER, false),
    xAxis: x.isLog
      ? {
          type: 'log',
          ...nameBelow(x.title),
          min: Math.min(...xs),
          max: Math.max(...xs),
          // Powers of ten are seldom what was measured.
          axisLabel: { formatter: plainNumber, customValues: xs },
          axisTick: { customValues: xs },
          splitLine: { show: false },
        }
      : { type: 'value', ...nameBelow(x.title), axisLabel: { formatter: plainNumber } },
    series: series.flatMap(({ name, points }, i) => {
      const color = COLOURS[i % COLOURS.length]!;
      const line: LineSeriesOption = {
        type: 'line',
        name,
        data: points.map((point) => [point.x, point.median]),
        symbol: MARKERS[i % MARKERS.length]!,
        symbolSize: 9,
        itemStyle: { color },
        lineStyle: { type: DASHES[i % DASHES.length]!, width: 2, color },
        endLabel: { show: true, formatter: () => name, color, fontSize: 13, distance: 10 },
        labelLayout: { moveOverlap: 'shiftY' },
      };
      return [
        line,
        errorBars(
          points.map((point) => [Number(point.x), point]),
          color,
          () => 0,
        ),
      ];
    }),
  };
}

function bars(picture: Picture): EChartsOption {
  const { series, x } = picture;
  const names = [...new Set(series.flatMap(({ points }) => points.map((point) => String(point.x))))];
  return {
    ...frame(picture, 24, series.length > 1),
    xAxis: { type: 'category', data: names, ...nameBelow(x.title), axisLabel: { interval: 0 } },
    series: series.flatMap(({ name, points }, i) => [
      {
        type: 'bar' as const,
        name,
        data: names.map((at) => points.find((point) => String(point.x) === at)?.median ?? null),
        itemStyle: { color: COLOURS[i % COLOURS.length]!, decal: PATTERNS[i % PATTERNS.length]! },
        ...BAR_GAPS,
      },
      errorBars(
        points.map((point) => [names.indexOf(String(point.x)), point]),
        '#000',
        (api) => api.barLayout({ ...BAR_GAPS, count: series.length })?.[i]?.offsetCenter ?? 0,
      ),
    ]),
  };
}

/** Wraps a text at spaces; a word that is too long has a line of its own. */
function wrap(text: string, width: number): string[] {
  const found: string[] = [];
  for (const word of text.split(/\s+/)) {
    const last = found.at(-1);
    if (last === undefined || last.length + 1 + word.length > width) found.push(word);
    else found[found.length - 1] = `${last} ${word}`;
  }
  return found;
}

type RenderItem = NonNullable<CustomSeriesOption['renderItem']>;
type Api = Parameters<RenderItem>[1];

/** Error bars from the lowest round to the highest, at these positions of the x axis. */
function errorBars(
  points: readonly (readonly [number, Spread])[],
  color: string,
  besideX: (api: Api) => number,
): CustomSeriesOption {
  return {
    type: 'custom',
    silent: true,
    z: 10,
    data: points.map(([x, { low, high }]) => [x, low, high]),
    encode: { x: 0, y: [1, 2] },
    renderItem: (_, api) => {
      const x = api.value(0);
      const [at, low] = api.coord([x, api.value(1)]) as [number, number];
      const [, high] = api.coord([x, api.value(2)]) as [number, number];
      const middle = at + besideX(api);
      const style = { stroke: color, lineWidth: 1.5 };
      const stroke = (
        x1: number,
        y1: number,
        x2: number,
        y2: number,
      ): { type: 'line'; shape: object; style: object } => ({
        type: 'line',
        shape: { x1, y1, x2, y2 },
        style,
      });
      const caps = [low, high].map((y) => stroke(middle - CAP, y, middle + CAP, y));
      return { type: 'group', children: [stroke(middle, low, middle, high), ...caps] };
    },
  };
}
