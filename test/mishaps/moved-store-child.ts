/** Opens a page store in DIRECTORY/outer/node, replaces that directory or the one above it, and then flushes, waits or exits. */
import { once } from 'node:events';
import { mkdirSync, renameSync, watch } from 'node:fs';
import path from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { binding } from '../../src/engine/pages/rocksdb/native-store.js';
import { exitWithoutWriting, HeldDirectory } from '../../src/base/daemon/held-directory.js';

const [directory, action] = process.argv.slice(2) as [string, 'flush' | 'wait' | 'exit'];
const node = path.join(directory, 'outer/node');
mkdirSync(node, { recursive: true });
const held = new HeldDirectory(node);
held.watchClosely(exitWithoutWriting, console.error);
const options = { blockCacheBytes: 1 << 20, memtableBytes: 1 << 20, onError: console.error };
const store = binding.open(path.join(held.path, 'pages'), options);
const batch = store.batch();
batch.put(Buffer.from('key'), Buffer.from('value'));
batch.write(false);

const victim = action === 'wait' ? node : path.dirname(node);
const reported = once(watch(victim), 'change');
renameSync(victim, `${victim}.old`);
mkdirSync(path.join(node, 'pages'), { recursive: true });
if (action === 'flush') await store.flush();
else if (action === 'wait') await reported.then(() => turn());
process.exit(0);
