/**
 * A process with a page store on a disk that fills up: writes until it is refused, waits for a line on its
 * standard input, opens the store again, and checks that all which was flushed is there, and no row after a lost one. One argument: the
 * directory. Says "full", then "whole" and what it saw.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { isDbError } from '../../src/base/errors.js';
import { Rocks } from '../../src/engine/pages/rows/rocks.js';

/** Random: were it compressed, a flush would fit into the space that RocksDB has reserved, and end the shortage. */
const VALUE = randomBytes(8000);
const faults: string[] = [];

const db = await Rocks.open(
  process.argv[2]!,
  { blockCacheBytes: 1 << 20, memtableBytes: 1 << 20 },
  (fault, err) => faults.push(`${fault} ${err.code}`),
);
const batch = db.batch();
const key = (n: number): Buffer => Buffer.from(`k${String(n).padStart(9, '0')}`);

let accepted = 0;
const write = (): void => {
  batch.put(key(accepted), VALUE);
  batch.write(false);
  accepted++;
};
for (let i = 0; i < 200; i++) write();
await db.flush();
console.log('ready');
await once(process.stdin, 'data');
assert.throws(
  () => {
    for (;;) write();
  },
  (err) => isDbError(err, 'NODE_DISK_FULL') && /No space left/.test(err.message),
);
// RocksDB keeps reading, and refuses to write.
assert.equal(db.get(key(100))!.length, VALUE.length);
assert.throws(write, (err) => isDbError(err, 'NODE_DISK_FULL'));
console.log('full');
await once(process.stdin, 'data');
const opening = db.openAgain(null);
assert.throws(
  () => db.get(key(1)),
  (err) => isDbError(err, 'NODE_STORE_BUSY'),
);
await opening;
assert.equal(batch.length, 0, 'what was refused is still in the batch');
const refusedAt = accepted;
accepted = db.keys(key(0), key(refusedAt + 1), refusedAt + 1).length;
assert.ok(accepted >= 200, `only ${accepted} rows are left`);
for (let i = 0; i < 200; i++) write();
for (let n = 0; n < accepted; n++) assert.ok(db.get(key(n)), `key ${n} of ${refusedAt} is gone`);
await db.close();
console.log(`whole ${refusedAt} ${[...new Set(faults)].join(', ')}`);
process.exit(0);
