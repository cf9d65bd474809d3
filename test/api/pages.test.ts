/** Pages of a list that changes between the requests. */
import assert from 'node:assert/strict';
import { pageOf } from '../../src/api/project/pages.js';

describe('pages of a list', () => {
  const items = ['c', 'größe', 'a', 'c', 'c', 'b', 'a'].map((name, i) => ({ name, id: `br-${i}` }));

  for (const order of ['asc', 'desc'] as const)
    it(`have each item once, whichever are deleted on the way, in the order ${order}`, () => {
      const whole = pageOf(items, { by: 'name', order, cursor: undefined, limit: Infinity }).items;
      const names = items.map(({ name }) => name).sort();
      assert.deepEqual(
        whole.map(({ name }) => name),
        order === 'asc' ? names : names.reverse(),
      );
      for (let limit = 1; limit <= items.length; limit++)
        for (let deleted = 0; deleted < 2 ** items.length; deleted++) {
          const seen: typeof items = [];
          let cursor: string | undefined;
          do {
            const left = items.filter((item, i) => !(seen.includes(item) && deleted & (1 << i)));
            const page = pageOf(left.reverse(), { by: 'name', order, cursor, limit });
            seen.push(...page.items);
            cursor = page.next;
          } while (cursor);
          assert.deepEqual(seen, whole);
        }
    });

  it('refuse a cursor of another order, or of no list', () => {
    const { next } = pageOf(items, { by: 'name', order: 'asc', cursor: '', limit: 1 });
    for (const cursor of [next, '2', '%'])
      assert.throws(() => pageOf(items, { by: 'name', order: 'desc', cursor, limit: 1 }), {
        code: 'USAGE_API_REQUEST',
      });
  });
});
