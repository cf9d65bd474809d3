/** The daemon's end of the library's ring delivers each record once, and counts those that it has missed. */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { LibraryEvents } from '../../src/compute/trace/library-events.js';
import { useDirectory } from '../helpers/fixture.js';

const SLOTS = 32_768;

describe("the library's reports", () => {
  const temp = useDirectory('for each test');
  let events: LibraryEvents;
  let fd: number;
  let seen: number[];

  beforeEach(() => {
    seen = [];
    events = new LibraryEvents({
      mapsDir: temp.dir,
      owner: null,
      policy: { onRead: ({ first }) => seen.push(first) },
      onError: assert.ifError,
    });
    fd = fs.openSync(temp.path('trace'), 'r+');
  });
  afterEach(() => {
    events.close();
    fs.closeSync(fd);
  });

  /** Writes a read of the block with the record's number, or only its first bytes. */
  function report(number: number, bytes = 128): void {
    const record = Buffer.alloc(128);
    for (const at of [0, 64, 124]) record.writeUInt32LE(number, at);
    record.write('\x01base/5/16384', 74, 'latin1');
    fs.writeSync(fd, record, 0, bytes, 4096 + (number % SLOTS) * 128);
  }
  const numbers = (from: number, to: number): number[] =>
    Array.from({ length: to - from + 1 }, (_, i) => from + i);

  it('arrive in order around the ring, and a record that is half written is waited for', async () => {
    for (const last of [20_000, 40_000]) {
      for (const number of numbers(seen.length + 1, last)) report(number);
      await events.drain();
    }
    report(40_001, 64);
    report(40_002);
    await events.drain();
    assert.equal(seen.length, 40_000);
    report(40_001);
    await events.drain();
    assert.deepEqual([seen, events.lost], [numbers(1, 40_002), 0]);
  });

  it('are counted as lost if they were overwritten, or never written', async () => {
    const last = 3 * SLOTS;
    for (const number of numbers(1, last)) report(number);
    while (seen.at(-1) !== last) await events.drain();
    assert.equal(seen.length + events.lost, last);
    assert.deepEqual(seen, numbers(events.lost + 1, last));
    const lost = events.lost;
    report(last + 3);
    while (seen.at(-1) === last) await events.drain().then(() => new Promise(setImmediate));
    assert.deepEqual([seen.at(-1), events.lost - lost], [last + 3, 2]);
  });
});
