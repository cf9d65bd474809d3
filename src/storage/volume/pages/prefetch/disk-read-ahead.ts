/**
 * Lets the kernel read ahead in blob files while a compute scans. RocksDB opens them with the advice "random", and its
 * add-on has no option for that, so a scan would wait for the disk once for each page. A blob file has its pages in
 * order. The advice is put back afterwards, so that single reads fill no memory with their neighbours.
 */
import { promises as fs, readlinkSync } from 'node:fs';
import { setTimeout as sleep, setImmediate as turn } from 'node:timers/promises';
import type { Logger } from 'pino';
import { unlessAbsentNow } from '../../../../base/absent-files.js';
import { errorMessage } from '../../../../base/errors.js';
import { usableProgram, type NativeProgram } from '../../../../net/native-program.js';
import type { PageRun } from '../../../../net/storage-client.js';

export const ADVICE_ADDON: NativeProgram = {
  name: 'advice',
  sourceDirs: ['src/storage/volume/pages/prefetch/advice'],
  flags: ['-shared', '-fPIC'],
};

/** A scan asks for long runs, of which so many in a row lie close together. Other nodes get those between. */
const SCAN = { pages: 16, runs: 3, distance: 2048 };
/** A scan has ended when no long run has come for this time. */
const SCAN_MS = 2000;
/** RocksDB opens a file at its first read, so the search is repeated, after this long and more for many descriptors. */
const PAUSE_MS = 50;
const PAUSE_MS_PER_FILE = 0.25;
const FILES_PER_TURN = 256;

type Advise = (fd: number, readsAhead: boolean) => void;

export class DiskReadAhead {
  private advise: Advise | undefined;
  private scannedMs = 0;
  private last = { relNumber: 0, blkno: 0, runs: 0 };
  /** It stays set after a failure. */
  private work: Promise<void> | null = null;

  /** `buildDir`: where the add-on is compiled if the package has none for this machine. */
  constructor(
    private readonly buildDir: string,
    private readonly logger: Pick<Logger, 'warn'>,
  ) {}

  requested({ relNumber, blkno, count }: Pick<PageRun, 'relNumber' | 'blkno' | 'count'>): void {
    if (count < SCAN.pages) return;
    const { last } = this;
    const isClose = relNumber === last.relNumber && Math.abs(blkno - last.blkno) <= SCAN.distance;
    this.last = { relNumber, blkno, runs: isClose ? last.runs + 1 : 1 };
    if (this.last.runs < SCAN.runs) return;
    this.scannedMs = performance.now();
    this.work ??= this.whileScanned().catch((err: unknown) =>
      this.logger.warn(
        { err: errorMessage(err) },
        'scans do not read ahead on the disk; install a C compiler, and restart the node',
      ),
    );
  }

  private async whileScanned(): Promise<void> {
    const advise = (this.advise ??= await this.load());
    while (performance.now() - this.scannedMs < SCAN_MS) {
      const files = await eachBlobFile((fd) => advise(fd, true));
      await sleep(PAUSE_MS + files * PAUSE_MS_PER_FILE, undefined, { ref: false });
    }
    await eachBlobFile((fd) => advise(fd, false));
    this.work = null;
  }

  private async load(): Promise<Advise> {
    const addon = { exports: {} };
    process.dlopen(addon, await usableProgram(ADVICE_ADDON, this.buildDir));
    return addon.exports as Advise;
  }
}

/** Returns the number of all open files. */
async function eachBlobFile(use: (fd: number) => void): Promise<number> {
  const fds = await fs.readdir('/proc/self/fd');
  for (const [i, fd] of fds.entries()) {
    if (unlessAbsentNow(() => readlinkSync(`/proc/self/fd/${fd}`), '').endsWith('.blob')) use(Number(fd));
    if ((i + 1) % FILES_PER_TURN === 0) await turn();
  }
  return fds.length;
}
