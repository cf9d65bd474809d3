/** The engine's parsers take valid values from peers and files unchanged, and refuse each kind of invalid one. */
import assert from 'node:assert/strict';
import { parsePlacement } from '../../src/engine/placement/placement.js';
import { parseHistory } from '../../src/engine/quorum/history.js';
import { parseAccepted, parseDiskGenerations } from '../../src/engine/register/value.js';

const node = (id: unknown, groups: unknown = '3'): object => ({ id, groups });
const PLACEMENT = {
  version: 1,
  striping: { stripeBlocks: 8, groups: 2 },
  copies: 3,
  nodes: [node('1'), node('2'), node('3')],
  draining: ['3'],
  isPaused: false,
  replaceAfterMs: 0,
};
const EPOCH = { epoch: 1, startLsn: 4096 };
const BALLOT = { number: 1, by: 'a' };
const DOCUMENT = { version: 1, text: '{}', changes: ['first'] };

/** Each invalid value comes with a part of the message that it must cause. */
function describeParser(
  parse: (value: unknown) => unknown,
  valid: unknown,
  invalid: readonly (readonly [unknown, RegExp])[],
): void {
  describe(parse.name, () => {
    it('returns a valid value unchanged', () => assert.deepEqual(parse(valid), valid));
    it('refuses invalid values, and says what is wrong', () => {
      for (const [value, message] of invalid)
        assert.throws(() => parse(value), { code: 'WIRE_BAD_VALUE', message }, JSON.stringify(value));
    });
  });
}

describeParser(parsePlacement, PLACEMENT, [
  [null, /not an object/],
  [{ ...PLACEMENT, version: 0 }, /version/],
  [{ ...PLACEMENT, striping: { stripeBlocks: 0, groups: 2 } }, /stripes/],
  [{ ...PLACEMENT, copies: 2 }, /copies/],
  [{ ...PLACEMENT, isPaused: 'no' }, /settings/],
  [{ ...PLACEMENT, replaceAfterMs: -1 }, /settings/],
  [{ ...PLACEMENT, draining: [3] }, /lists of nodes/],
  [{ ...PLACEMENT, adding: '' }, /new node/],
  [{ ...PLACEMENT, nodes: [null] }, /invalid name/],
  [{ ...PLACEMENT, nodes: [node('1', '7')] }, /set of groups/],
  [{ ...PLACEMENT, nodes: [node('1'), node('1')] }, /twice/],
  [{ ...PLACEMENT, nodes: [node('1', '1')] }, /no node for group 1/],
]);

describeParser(
  parseHistory,
  [EPOCH],
  [EPOCH, [null], [{ ...EPOCH, epoch: -1 }], [{ ...EPOCH, startLsn: 0.5 }], [{ ...EPOCH, begins: 'x' }]].map(
    (value) => [value, /epoch history/],
  ),
);

describeParser(parseAccepted, { ballot: BALLOT, value: DOCUMENT }, [
  ['vote', /invalid vote/],
  [{ value: DOCUMENT }, /invalid ballot/],
  [{ ballot: { ...BALLOT, number: 0 }, value: DOCUMENT }, /number or name/],
  [{ ballot: { ...BALLOT, by: '' }, value: DOCUMENT }, /number or name/],
  [{ ballot: BALLOT, value: { ...DOCUMENT, text: {} } }, /version or text/],
  [{ ballot: BALLOT, value: { ...DOCUMENT, changes: [1] } }, /no names/],
]);

describeParser(parseDiskGenerations, { a: 0, b: 2 }, [
  [null, /not an object/],
  [{ a: -1 }, /without a number/],
]);
