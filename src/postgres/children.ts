/**
 * Lists a postmaster's child processes from /proc, which works even when PostgreSQL no longer accepts
 * sessions.
 */
import { promises as fs } from 'node:fs';
import { readIfThere } from '../base/absent-files.js';

export async function childrenOf(parent: number): Promise<number[]> {
  const listed = readIfThere(`/proc/${parent}/task/${parent}/children`);
  if (listed !== null) return listed.split(' ').filter(Boolean).map(Number);
  // Not every kernel has that file.
  const children: number[] = [];
  for (const name of (await fs.readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const stat = await readOfProcess(name, 'stat');
    if (stat.slice(stat.lastIndexOf(')')).split(' ')[2] === String(parent)) children.push(Number(name));
  }
  return children;
}

/** The title that ps shows, such as "postgres: walsender alice 10.0.0.7(5000) streaming". */
export function titleOf(pid: number): Promise<string> {
  return readOfProcess(String(pid), 'cmdline');
}

function readOfProcess(pid: string, file: string): Promise<string> {
  return fs.readFile(`/proc/${pid}/${file}`, 'latin1').catch(() => ''); // it has just ended
}
