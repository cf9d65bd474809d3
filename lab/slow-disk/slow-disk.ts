/** A slow disk under the page stores of real storage nodes, by way of a preloaded library; see slow-disk.c. */
import { execFile } from 'node:child_process';
import { closeSync, openSync, promises as fs, readSync, writeSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { packageRoot } from '../../src/base/package-root.js';

const SOURCE = path.join(packageRoot(), 'lab', 'slow-disk', 'slow-disk.c');
/** The words of the control file. */
const WORDS = ['delayUs', 'isHeld', 'reads', 'mainReads', 'inFlight'] as const;
const WORD_BYTES = 8;
type Word = (typeof WORDS)[number];

/** All processes that are started with `environment` share it. A setting takes effect at once. */
export class SlowDisk {
  private constructor(
    readonly environment: { readonly LD_PRELOAD: string; readonly SLOW_DISK_CONTROL: string },
    private readonly fd: number,
  ) {}

  /** Compiles the library into `dir`, which PostgreSQL's account must be able to reach. The disk is fast at first. */
  static async create(dir: string): Promise<SlowDisk> {
    const [library, control] = [path.join(dir, 'slow-disk.so'), path.join(dir, 'slow-disk.control')];
    await promisify(execFile)('cc', [
      '-O2',
      '-Wall',
      '-Wextra',
      '-shared',
      '-fPIC',
      '-o',
      library,
      SOURCE,
      '-ldl',
    ]);
    await fs.chmod(library, 0o755);
    await fs.writeFile(control, Buffer.alloc(WORDS.length * WORD_BYTES), { mode: 0o600 });
    return new SlowDisk({ LD_PRELOAD: library, SLOW_DISK_CONTROL: control }, openSync(control, 'r+'));
  }

  /** 0 also turns the counts off. */
  setDelay(ms: number): void {
    this.set('delayUs', Math.round(ms * 1000));
  }

  /** While it is held, no delayed read ends, except on a main thread. */
  hold(isHeld: boolean): void {
    this.set('isHeld', Number(isHeld));
  }

  /** The reads that were delayed so far, those of them on a main thread, and those that are being delayed now. */
  get counts(): { reads: number; mainReads: number; inFlight: number } {
    return { reads: this.get('reads'), mainReads: this.get('mainReads'), inFlight: this.get('inFlight') };
  }

  close(): void {
    closeSync(this.fd);
  }

  private get(word: Word): number {
    const value = new BigInt64Array(1);
    readSync(this.fd, value, 0, WORD_BYTES, WORDS.indexOf(word) * WORD_BYTES);
    return Number(value[0]);
  }

  private set(word: Word, value: number): void {
    writeSync(this.fd, BigInt64Array.of(BigInt(value)), 0, WORD_BYTES, WORDS.indexOf(word) * WORD_BYTES);
  }
}
