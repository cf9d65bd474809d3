/** Reads a chart back from its SVG, as a person does: by the labels of its ticks, and by where its marks lie. */
import assert from 'node:assert/strict';

export type Position = readonly [x: number, y: number];

export interface Tick {
  readonly label: string;
  /** Its x on the lower axis, or its y on the left one. */
  readonly at: number;
}

const ENTITIES = { amp: '&', lt: '<', gt: '>', quot: '"', '#39': "'" };

export const groups = (svg: string, name: string): string[] =>
  [...svg.matchAll(new RegExp(`<g class="${name}"[^>]*?(?:/>|>(.*?)</g>)`, 'gs'))].map(
    (found) => found[1] ?? '',
  );

/** All lines of text, joined. */
export const textOf = (svg: string): string =>
  [...svg.matchAll(/<text[^>]*>([^<]+)<\/text>/g)]
    .map((found) =>
      found[1]!.replace(/&(amp|lt|gt|quot|#39);/g, (_, name: keyof typeof ENTITIES) => ENTITIES[name]),
    )
    .join(' ');

const positionsIn = (path: string): Position[] =>
  [...path.matchAll(/[ML(](-?[\d.]+) (-?[\d.]+)/g)].map(([, x, y]) => [Number(x), Number(y)]);

/** The corners of each mark of a class, or the centre of each marker. */
export const marks = (
  svg: string,
  name: 'bar' | 'line' | 'band' | 'marker' | 'spread' | 'baseline',
): Position[][] =>
  [...svg.matchAll(new RegExp(`<path class="${name}" (?:d|transform)="([^"]*)"`, 'g'))].map(([, path]) =>
    positionsIn(path!),
  );

export const ticks = (svg: string, side: 'left' | 'below'): Tick[] =>
  groups(svg, `tick ${side}`).map((tick) => ({
    label: textOf(tick),
    at: positionsIn(tick)[0]![side === 'left' ? 1 : 0],
  }));

export function assertNear(found: number, wanted: number, what: string): void {
  assert.ok(Math.abs(found - wanted) < 0.05, `${what} is at ${found}, and belongs at ${wanted}`);
}

/** Returns where the labels of an axis put a value. Fails unless all labels agree, and the value is between them. */
export function ruler(all: readonly Tick[], isLog: boolean): (value: number) => number {
  const measure = isLog ? Math.log : (value: number): number => value;
  const values = all.map(({ label }) => Number(label.replaceAll(' ', '')));
  assert.ok(all.length >= 2 && values.every((value, i) => i === 0 || value > values[i - 1]!), values.join());
  const [low, high] = [measure(values[0]!), measure(values.at(-1)!)];
  const place = (value: number): number => {
    const share = (measure(value) - low) / (high - low);
    assert.ok(share > -1e-9 && share < 1 + 1e-9, `${value} is not on the axis ${values.join()}`);
    return all[0]!.at + share * (all.at(-1)!.at - all[0]!.at);
  };
  for (const [i, { at, label }] of all.entries()) assertNear(at, place(values[i]!), `tick ${label}`);
  return place;
}
