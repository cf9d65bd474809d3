/** Draws a picture as SVG: for a page, with its title, or for a column of a paper, whose caption replaces the title. */
import { BARS_SHARE, barsOf, frameOf, namesOf, type Frame, type Room } from './frame.js';
import type { Html } from './html.js';
import { bar, colourOf, line, marker, pattern } from './marks.js';
import { hasBars, type Picture, type PicturePoint } from './picture.js';
import { element, LINE, pathThrough, textAt, widthOf, wrap, type Position } from './svg.js';

const POINTS_PER_INCH = 72;
const COLUMN_INCHES = 3.33;
/** A page is measured in pixels, and a column in points. */
const ROOMS = {
  page: { width: 760, plotHeight: 300, font: 13 },
  column: { width: COLUMN_INCHES * POINTS_PER_INCH, plotHeight: 112, font: 8 },
} as const satisfies Record<string, Room>;
const TITLE_FONT = 16;
/** Bold type is wider by about this factor. */
const BOLD = 1.15;
/** The markers on a curve, which has too many points to mark each. */
const MARKERS = 5;

/** The picture must be one that outcomeOf() does not refuse. */
export function drawChart(picture: Picture, size: keyof typeof ROOMS = 'page'): string {
  const room = ROOMS[size];
  const { width, font } = room;
  const title = size === 'page' ? wrap(picture.title, width - 2 * font, TITLE_FONT * BOLD) : [];
  const key = legend(
    picture,
    room,
    font / 4 + (title.length > 0 ? title.length * LINE * TITLE_FONT + font : 0),
  );
  const frame = frameOf(picture, room, key.bottom + font * 0.7);
  const height = Math.ceil(frame.bottom);
  const inches = { width: `${COLUMN_INCHES}in`, height: `${(height / POINTS_PER_INCH).toFixed(4)}in` };
  const svg = {
    xmlns: 'http://www.w3.org/2000/svg',
    role: 'img',
    'aria-label': picture.title,
    ...(size === 'page' ? { width, height } : inches),
    viewBox: `0 0 ${width.toFixed(2)} ${height}`,
    'font-family': 'Helvetica, Arial, sans-serif',
    'font-size': font,
  };
  const heading = { 'font-size': TITLE_FONT, 'font-weight': 'bold' };
  return element('svg', svg, [
    element('defs', {}, hasBars(picture) ? picture.series.map((_, i) => pattern(i, font)) : []),
    element('rect', { width, height, fill: '#fff' }),
    element('g', heading, textAt(title, [font / 2, font / 2], TITLE_FONT, 'start')),
    ...key.elements,
    ...frame.elements,
    ...(hasBars(picture) ? bars(picture, frame, font) : curves(picture, frame, font)),
    ...(picture.isRelative ? [baseline(frame, font)] : []),
  ]).text;
}

/** The names of the series, in as many rows as they need. */
function legend(picture: Picture, { width, font }: Room, top: number): Pick<Frame, 'elements' | 'bottom'> {
  // The axes say all about a single series of bars, unless it is relative to another.
  if (picture.kind === 'bars' && picture.series.length === 1 && !picture.isRelative)
    return { elements: [], bottom: top };
  const [margin, sample] = [font / 2, (hasBars(picture) ? 1.6 : 3) * font];
  const indent = sample + font * 0.4;
  let [x, y, bottom] = [margin, top, top];
  const elements = picture.series.map(({ name }, i) => {
    const lines = wrap(name, width - 2 * margin - indent, font);
    const needed = indent + Math.max(0, ...lines.map((one) => widthOf(one, font)));
    if (x > margin && x + needed > width - margin) [x, y] = [margin, bottom];
    const middle = y + (LINE * font) / 2;
    const looks = hasBars(picture)
      ? [bar(i, [x, middle - font / 2], [x + sample, middle + font / 2], font)]
      : [
          line(
            i,
            [
              [x, middle],
              [x + sample, middle],
            ],
            font,
          ),
          marker(i, [x + sample / 2, middle], font),
        ];
    const entry = element('g', { class: 'legend' }, [
      ...looks,
      ...textAt(lines, [x + indent, y], font, 'start'),
    ]);
    x += needed + font;
    bottom = Math.max(bottom, y + (Math.max(1, lines.length) * LINE + 0.1) * font);
    return entry;
  });
  return { elements, bottom };
}

function bars(picture: Picture, frame: Frame, font: number): Html[] {
  const { series, totals = [], kind } = picture;
  const count = barsOf(picture);
  const thickness = Math.min(BARS_SHARE / namesOf(picture).length / count, (6 * font) / frame.length);
  const heights = new Map<number | string, number>();
  const groups = series.map(({ points }, i) => {
    const marks = points.flatMap((point) => {
      const middle = frame.along(point.x) + (kind === 'stacked' ? 0 : (i - (count - 1) / 2) * thickness);
      const from = heights.get(point.x) ?? 0;
      const to = from + point.median;
      const drawn = bar(
        i,
        frame.at(middle - thickness / 2, from),
        frame.at(middle + thickness / 2, to),
        font,
      );
      if (kind !== 'stacked') return [drawn, ...errorBar(frame, middle, point, '#000', font, true)];
      heights.set(point.x, to);
      return [drawn];
    });
    return element('g', { class: 'series' }, marks);
  });
  return [
    ...groups,
    ...totals.flatMap((total) => errorBar(frame, frame.along(total.x), total, '#000', font, true)),
  ];
}

function curves({ series, kind }: Picture, frame: Frame, font: number): Html[] {
  return series.map(({ points }, i) => {
    const through = (value: (point: PicturePoint) => number): Position[] =>
      points.map((point) => frame.at(frame.along(point.x), value(point)));
    const positions = through(({ median }) => median);
    const marked = kind === 'lines' ? positions : spaced(positions, (i + 0.5) / series.length);
    const stairs = (order: readonly Position[]): Position[] => steps(order, frame.at(0, 0)[1]);
    const path =
      kind === 'cdf' ? stairs(positions) : kind === 'tail' ? stairs(positions.toReversed()) : positions;
    const marks = [line(i, path, font)];
    if (kind === 'lines' || (kind === 'timeline' && points.length === 1))
      marks.push(
        ...points.flatMap((point) => errorBar(frame, frame.along(point.x), point, colourOf(i), font)),
      );
    else if (kind === 'timeline') {
      const d = `${pathThrough([...through(({ low }) => low), ...through(({ high }) => high).reverse()])}Z`;
      marks.unshift(element('path', { class: 'band', d, fill: colourOf(i), 'fill-opacity': 0.15 }));
    }
    return element('g', { class: 'series' }, [...marks, ...marked.map((at) => marker(i, at, font))]);
  });
}

/** A share stays as it is until the next value, so a slope between two values would show values that never occurred. */
const steps = (positions: readonly Position[], base: number): Position[] =>
  positions.flatMap(([x, y], i): Position[] => [
    [x, positions[i - 1]?.[1] ?? base],
    [x, y],
  ]);

/** Some points at even distances, and the last one. `phase` keeps the markers of equal curves from hiding each other. */
function spaced(positions: readonly Position[], phase: number): Position[] {
  let length = 0;
  const distances = positions.map(([x, y], i) => {
    const [x0, y0] = positions[i - 1] ?? [x, y];
    return (length += Math.hypot(x - x0, y - y0));
  });
  const chosen = Array.from({ length: MARKERS }, (_, i) =>
    distances.findIndex((distance) => distance >= ((i + phase) / MARKERS) * length),
  );
  return [...new Set([...chosen, positions.length - 1])].map((i) => positions[i]!);
}

/** From the lowest round to the highest. */
function errorBar(
  frame: Frame,
  along: number,
  { low, high }: PicturePoint,
  colour: string,
  font: number,
  isOnBar = false,
): Html[] {
  const cap = (0.25 * font) / frame.length;
  const strokes = [
    [frame.at(along, low), frame.at(along, high)],
    ...[low, high].map((value) => [frame.at(along - cap, value), frame.at(along + cap, value)]),
  ];
  const d = strokes.map(pathThrough).join('');
  const spread = element('path', {
    class: 'spread',
    d,
    fill: 'none',
    stroke: colour,
    'stroke-width': font / 10,
  });
  // A white edge sets it off from the pattern of a bar.
  return isOnBar
    ? [element('path', { d, fill: 'none', stroke: '#fff', 'stroke-width': font / 4 }), spread]
    : [spread];
}

function baseline(frame: Frame, font: number): Html {
  const d = pathThrough([frame.at(0, 1), frame.at(1, 1)]);
  return element('path', { class: 'baseline', d, fill: 'none', stroke: '#000', 'stroke-width': font / 10 });
}
