/** What the tests of remote memory share. */
import { readdirSync, readFileSync } from 'node:fs';
import { canCompileFabric } from '../../src/net/fabric/build.js';

/** Skips the tests where libfabric is not installed. The long tier installs it and sets NEEDS_FABRIC, and then they fail. */
export function needFabric(context: Mocha.Context): void {
  if (!canCompileFabric() && !process.env['NEEDS_FABRIC']) context.skip();
}

/** '' if the process has exited. */
function read(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return '';
  }
}

export const isRunning = (pid: number): boolean => read(`/proc/${pid}/cmdline`) !== '';

/** The fabric programs that a process has started. */
export function fabricChildren(parent: number, mode: 'serve' | 'read'): number[] {
  return readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid) && read(`/proc/${pid}/status`).includes(`\nPPid:\t${parent}\n`))
    .filter((pid) => new RegExp(`/fabric-[^/\0]+\0${mode}\0`).test(read(`/proc/${pid}/cmdline`)))
    .map(Number);
}
