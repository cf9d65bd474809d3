/** Users' text on a terminal: as psql shows it, and never a command to the terminal. */
import assert from 'node:assert/strict';
import { jsonText, printable } from '../../src/base/printable.js';

describe('printable text', () => {
  it('shows control characters, and leaves the rest', () => {
    assert.equal(printable('a\x1b[31mb\x7f\u009b2J\r\n\tc'), 'a\\x1B[31mb\\x7F\\u009B2J\\r\\n\\tc');
    assert.equal(printable('Grüße, 世界 🙂 \u00a0'), 'Grüße, 世界 🙂 \u00a0');
    assert.equal(printable('one\n\ttwo\r', '\n\t'), 'one\n\ttwo\\r');
  });

  it('is JSON without control characters, too, and parses as before', () => {
    const value = { name: 'a\x1b\x7f\u009b\\', list: [1] };
    const text = jsonText(value);
    // eslint-disable-next-line no-control-regex
    assert.doesNotMatch(text, /[\x00-\x1f\x7f-\x9f]/);
    assert.deepEqual(JSON.parse(text), value);
    assert.equal(jsonText({ a: 1 }, 2), '{\n  "a": 1\n}');
  });
});
