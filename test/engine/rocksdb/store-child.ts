/**
 * `store-child.ts DIRECTORY` writes a store, and is killed. The rows 0 to 100 and 2900 to 3100 remain. Those that it
 * writes after its last flush are lost.
 */
import { Rocks } from '../../../src/engine/pages/rows/rocks.js';
import { fill, key, SIZES, value } from './bindings.js';

const db = await Rocks.open(process.argv[2]!, SIZES);
fill(db, 0, 3000);
await db.openAgain(null);
db.deleteRange(key(100), key(2900));
fill(db, 3000, 3050);
const batch = db.batch();
batch.put(key(3050), value(3050));
batch.write(true);
fill(db, 3051, 3100);
await db.flush();
fill(db, 5000, 5002);
process.kill(process.pid, 'SIGKILL');
