/** Disks of a fixed size for directories: file systems in memory, which only root may mount. */
import { execFileSync } from 'node:child_process';
import { cpSync, rmSync, statfsSync } from 'node:fs';
import { DbError } from '../../src/base/errors.js';

export class LimitedDisks {
  private readonly mounted: string[] = [];

  constructor(readonly bytes: number) {
    // A benchmark that is interrupted runs no `finally`.
    process.once('exit', () => this.release());
  }

  /** Moves the content of `dir`, which nothing may use, to a disk of its own. Throws LAB_NODE. */
  limit(dir: string): void {
    const copy = `${dir}.copy`;
    cpSync(dir, copy, { recursive: true });
    try {
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${this.bytes},mode=700`, 'tmpfs', dir], {
        stdio: 'pipe',
      });
    } catch (cause) {
      throw new DbError('LAB_NODE', `cannot mount a disk for ${dir}`, { cause, hint: 'That needs root.' });
    }
    this.mounted.push(dir);
    cpSync(copy, dir, { recursive: true });
    rmSync(copy, { recursive: true });
  }

  /** The bytes in use on the fullest disk. */
  get mostUsedBytes(): number {
    const disks = this.mounted.map((dir) => statfsSync(dir));
    return Math.max(0, ...disks.map(({ blocks, bfree, frsize }) => (blocks - bfree) * frsize));
  }

  /** Discards the disks with their content. */
  release(): void {
    for (const dir of this.mounted.splice(0)) execFileSync('umount', ['-l', dir], { stdio: 'pipe' });
  }
}
