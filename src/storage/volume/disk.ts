/**
 * The disk as a volume sees it: whether it is full, the size of the volume's directories, and the limit of
 * open files.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { readIfThere, unlessAbsent } from '../../base/absent-files.js';
import { openFilesProblem } from '../../net/node-problems.js';
import type { DiskUse } from '../../net/node-status.js';
import { PAGES_DIRECTORY } from '../directories.js';

/** The node's disk, which all of its volumes share. */
export interface Disk {
  /** While it is true, a volume accepts no WAL and writes no pages. */
  readonly full: boolean;
  /** True when the disk is nearly full. Point-in-time leases end then. */
  readonly short: boolean;
  /** True if the disk is full, but a good part of the reserve is left. */
  readonly hasReserve?: boolean;
  /** Null before the first check. */
  readonly freeBytes: number | null;
  /** Counts bytes that are about to be written: a large amount triggers an early check. */
  countWrite(bytes: number): void;
  /** Reports a write that the file system refused for lack of space. */
  refused(err: Error): void;
  /** Calls `listener` each time a full disk has space again, until the signal fires. */
  onSpace(listener: () => void, until: AbortSignal): void;
}

/** Whether an error, or one of its causes, reports a full file system. */
export function isDiskFull(err: unknown): boolean {
  for (let at: unknown = err; at instanceof Error; at = at.cause) {
    const { code } = at as NodeJS.ErrnoException;
    if (code === 'ENOSPC' || code === 'EDQUOT' || code === 'SQLITE_FULL' || code === 'NODE_DISK_FULL')
      return true;
  }
  return false;
}

/** RocksDB writes such a file once, from its beginning to its end. */
const WRITTEN_ONCE = /\.(sst|blob)$/;
/** Such a file is complete when it has not changed for this long. */
const SETTLED_MS = 60_000;

/**
 * Measures the size of directories repeatedly. Only files that may have changed are checked, so measuring
 * many files costs little more than listing them.
 */
export class DirectoryUse {
  /** Files at the last measurement. */
  files = 0;
  private settled = new Map<string, number>();

  private readonly dirs: readonly string[];

  constructor(...dirs: string[]) {
    this.dirs = dirs;
  }

  /**
   * Returns the bytes of all files in and below the directories; 0 if none exists. Files may come and go
   * meanwhile.
   */
  async bytes(): Promise<number> {
    const settled = new Map<string, number>();
    let bytes = 0;
    this.files = 0;
    const directories = [...this.dirs];
    for (let dir = directories.pop(); dir !== undefined; dir = directories.pop()) {
      // A store that was replaced numbers its files from the start again.
      const place = (await unlessAbsent(fs.stat(dir), null))?.ino ?? 0;
      for (const entry of await unlessAbsent(fs.readdir(dir, { withFileTypes: true }), [])) {
        const name = path.join(dir, entry.name);
        if (entry.isDirectory()) {
          directories.push(name);
          continue;
        }
        this.files++;
        const known = `${place}/${entry.name}`;
        let size = this.settled.get(known);
        if (size === undefined) {
          const stat = await unlessAbsent(fs.stat(name), null);
          size = stat?.size ?? 0;
          if (stat && WRITTEN_ONCE.test(name) && Date.now() - stat.mtimeMs > SETTLED_MS)
            settled.set(known, size);
        } else settled.set(known, size);
        bytes += size;
      }
    }
    this.settled = settled;
    return bytes;
  }
}

/** Measures the space that a volume takes on the disk. */
export class VolumeDiskUse {
  private readonly log: DirectoryUse;
  private readonly pages: DirectoryUse;

  constructor(
    private readonly dir: string,
    private readonly logDir: string,
  ) {
    this.log = new DirectoryUse(logDir);
    this.pages = new DirectoryUse(path.join(dir, PAGES_DIRECTORY));
  }

  /** Files of the page store when it was measured last. */
  get pageFiles(): number {
    return this.pages.files;
  }

  async measure(): Promise<DiskUse> {
    const [logBytes, pagesBytes, ...disks] = await Promise.all([
      this.log.bytes(),
      this.pages.bytes(),
      fs.statfs(this.dir),
      unlessAbsent(fs.statfs(this.logDir), null),
    ]);
    const freeBytes = Math.min(...disks.map((disk) => (disk ? disk.bavail * disk.frsize : Infinity)));
    return { logBytes, pagesBytes, freeBytes };
  }
}

/**
 * Returns the number of files that this process may have open, which bounds a page store: RocksDB keeps all
 * of its files open. Null outside Linux. Node.js has raised the soft limit to the hard one.
 */
export function openFilesLimit(): number | null {
  const text = readIfThere('/proc/self/limits');
  if (text === null) return null;
  const soft = /^Max open files\s+(\d+)/m.exec(text)?.[1];
  return soft === undefined ? null : Number(soft);
}

/** Logs a warning each time the page store comes near that limit. */
export class OpenFilesWatch {
  readonly limit = openFilesLimit();
  private warned = false;

  constructor(private readonly logger: Logger) {}

  check(files: number): void {
    const problem = openFilesProblem(files, this.limit ?? Infinity);
    if (problem !== null && !this.warned) this.logger.warn({ files, limit: this.limit }, problem);
    this.warned = problem !== null;
  }
}
