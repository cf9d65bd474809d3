/**
 * Pages of a sorted list. A cursor holds the place of a page's last item in the order, and not its position, so
 * items that are deleted or added between two requests move no other item past it. Pure.
 */
import { DbError } from '../../base/errors.js';

export interface PageRequest<Key extends string> {
  readonly by: Key;
  readonly order: 'asc' | 'desc';
  /** The `next` of the previous page. Absent or empty: the first page. */
  readonly cursor: string | undefined;
  readonly limit: number;
}

type Place = readonly [value: string, id: string];

/** `next` is undefined on the last page. Throws USAGE_API_REQUEST. */
export function pageOf<Key extends string, Item extends Record<Key | 'id', string>>(
  all: readonly Item[],
  { by, order, cursor, limit }: PageRequest<Key>,
): { items: Item[]; next: string | undefined } {
  const sorting = `${by} ${order}`;
  const placeOf = (item: Item): Place => [item[by], item.id];
  const compare = (a: Place, b: Place): number =>
    (order === 'asc' ? 1 : -1) * (compareText(a[0], b[0]) || compareText(a[1], b[1]));
  const after = cursor ? placeIn(cursor, sorting) : null;
  const rest = all
    .filter((item) => after === null || compare(placeOf(item), after) > 0)
    .sort((a, b) => compare(placeOf(a), placeOf(b)));
  const items = rest.slice(0, limit);
  if (rest.length <= limit) return { items, next: undefined };
  const next = Buffer.from([sorting, ...placeOf(items.at(-1)!)].join('\n')).toString('base64url');
  return { items, next };
}

function compareText(a: string, b: string): number {
  return a === b ? 0 : a < b ? -1 : 1;
}

function placeIn(cursor: string, sorting: string): Place {
  const [its, value, id] = Buffer.from(cursor, 'base64url').toString().split('\n');
  if (its === sorting && value !== undefined && id !== undefined) return [value, id];
  throw new DbError('USAGE_API_REQUEST', 'invalid request: the cursor is not from a list in this order', {
    hint: 'Pass "pagination.next" of the previous page, with the same sort_by and sort_order.',
  });
}
