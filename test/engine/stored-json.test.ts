/** A file that is valid JSON may still be damaged. */
import assert from 'node:assert/strict';
import { TEXT } from '../../src/base/rules.js';
import { parseStored, TEXTS, withFields } from '../../src/base/stored-json.js';

describe('a stored JSON file', () => {
  const parse = (text: string): unknown =>
    parseStored(text, withFields({ name: TEXT, running: TEXTS }), () => new Error('damaged'));

  it('keeps the fields of a later release', () => {
    const value = { name: 'a', running: ['b'], later: 1 };
    assert.deepEqual(parse(JSON.stringify(value)), value);
  });

  for (const text of ['', '{"name": secret', 'null', '[]', '{"name":"a"}', '{"name":"a","running":[1]}'])
    it(`is refused without being quoted: ${text}`, () => {
      assert.throws(
        () => parse(text),
        (err: Error) => err.message === 'damaged' && err.cause === undefined,
      );
    });
});
