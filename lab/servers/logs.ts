/** Finds the servers' logs among their files. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../src/base/absent-files.js';

/** A storage node's WAL files and RocksDB's also end in .log, but are named by a number. */
const isLog = (name: string): boolean => name.endsWith('.log') && !/^[\da-f-]+\.log$/i.test(name);

/** Returns the logs below `root`, each with a name that says where it was. */
export async function logsBelow(root: string, within = ''): Promise<{ name: string; file: string }[]> {
  const logs = [];
  // Running servers remove directories meanwhile.
  for (const entry of await unlessAbsent(fs.readdir(path.join(root, within), { withFileTypes: true }), [])) {
    const relative = path.join(within, entry.name);
    if (entry.isDirectory()) logs.push(...(await logsBelow(root, relative)));
    else if (entry.isFile() && isLog(entry.name))
      logs.push({ name: relative.replaceAll('/', '-'), file: path.join(root, relative) });
  }
  return logs;
}
