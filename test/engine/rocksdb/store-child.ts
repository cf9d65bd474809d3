/**
 * `store-child.ts read DIRECTORY` prints the binding and the rows as JSON.
 *
 * `store-child.ts write DIRECTORY` is killed at its end. The rows 0 to 100 and 2900 to 3100 remain, partly in tables and
 * partly in RocksDB's WAL alone. A batch is left unwritten.
 */
import { bindingFor } from '../../../src/engine/pages/rocksdb/choose.js';
import { Rocks } from '../../../src/engine/pages/rows/rocks.js';
import { content, fill, key, rethrow, SIZES, value } from './bindings.js';

const [action, dir] = process.argv.slice(2) as [string, string];
const db = await Rocks.open(dir, SIZES);
if (action === 'read') {
  console.log(JSON.stringify({ binding: bindingFor(dir).name, rows: content(db) }));
  await db.close();
} else {
  fill(db, 0, 3000);
  await db.openAgain(null);
  db.deleteRange(key(100), key(2900), rethrow);
  fill(db, 3000, 3099);
  const batch = db.batch();
  batch.put(key(3099), value(3099));
  batch.write(true);
  batch.put(key(5000), value(5000));
  process.kill(process.pid, 'SIGKILL');
}
