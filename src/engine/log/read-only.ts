/**
 * Gives tools read-only access to the WAL of a node that may be running. Nothing is written, truncated,
 * synced or locked.
 */
import path from 'node:path';
import { DbError, isAbsent } from '../../base/errors.js';
import type { Lsn } from '../lsn.js';
import type { Damage, Extents } from './extents.js';
import { LogFiles } from './files.js';
import { HEADER_AREA, fileSequence, parseFileHeader } from './format.js';
import { nodeFs } from './fs.js';
import type { LogFs } from './fs.js';
import { LogReader } from './reader.js';
import { recoverLog, type LogOwner, type Recovered } from './recover.js';

const ATTEMPTS = 5;

/** A WAL directory as of its opening. Later appends of a running node are not seen. */
export class ReadOnlyLog {
  readonly startLsn: Lsn;
  readonly endLsn: Lsn;
  /**
   * Whether the WAL begins where the node's pages were imported, at a record boundary. Otherwise old WAL has
   * been removed, and it may begin anywhere.
   */
  readonly fromImport: boolean;
  /** Set when the newest file ends with an incomplete write: a crash, or a write in progress right now. */
  readonly tornTail: { readonly file: string; readonly offset: number } | null;
  private readonly extents: Extents;
  private readonly reader: LogReader;

  private constructor(
    readonly owner: LogOwner,
    private readonly files: LogFiles,
    found: Recovered,
  ) {
    this.startLsn = found.startLsn;
    this.endLsn = found.extents.end;
    this.fromImport = found.history[0]?.startLsn === found.startLsn;
    this.tornTail = found.tornTail;
    this.extents = found.extents;
    this.reader = new LogReader(this.extents, files, () => undefined);
  }

  /**
   * Reads and checks all files of `dir`. Throws USAGE_LOG_DIRECTORY when it holds no WAL, LOG_DAMAGED when
   * not even its beginning is known, LOG_BAD_VERSION.
   */
  static async open(dir: string, fs: LogFs = nodeFs): Promise<ReadOnlyLog> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await ReadOnlyLog.openNow(dir, fs);
      } catch (err) {
        // A running node removes old files, so a listed file may be gone when it is opened.
        if (!isAbsent(err) || attempt === ATTEMPTS) throw err;
      }
    }
  }

  private static async openNow(dir: string, fs: LogFs): Promise<ReadOnlyLog> {
    const owner = await ownerOf(fs, dir);
    const found = await recoverLog(fs, dir, owner);
    if (!found) throw noLog(dir);
    return new ReadOnlyLog(
      owner,
      new LogFiles(fs, dir, owner, 0, found.lastSequence, found.lastOffset, () => undefined),
      found,
    );
  }

  /** Ranges that cannot be read. */
  get damages(): readonly Damage[] {
    return this.extents.damages;
  }

  /** The bytes of [begin, end), which must lie in the WAL. Throws LOG_DAMAGED with file, LSN and offset. */
  async read(begin: Lsn, end: Lsn): Promise<Buffer> {
    return Buffer.concat(await this.reader.read(begin, end));
  }

  close(): void {
    this.files.close();
  }
}

/**
 * Volume and node according to the first file with an intact header; recovery checks that all others agree.
 */
async function ownerOf(fs: LogFs, dir: string): Promise<LogOwner> {
  const names = (await fs.list(dir)).filter((name) => fileSequence(name) !== null).sort();
  if (names.length === 0) throw noLog(dir);
  for (const name of names) {
    const file = path.join(dir, name);
    const fd = await fs.open(file, 'r');
    try {
      const area = Buffer.alloc(HEADER_AREA);
      const header = parseFileHeader(area.subarray(0, await fs.read(fd, area, 0)), file);
      if (header) return { volumeId: header.volumeId, nodeId: header.nodeId };
    } finally {
      fs.close(fd);
    }
  }
  throw new DbError('LOG_DAMAGED', `no file in ${dir} has an intact header`);
}

function noLog(dir: string): DbError {
  return new DbError('USAGE_LOG_DIRECTORY', `no WAL files of a storage node in ${dir}`, {
    hint: 'Specify the directory of a storage node, or its "log" subdirectory.',
  });
}
