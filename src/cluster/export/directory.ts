/**
 * The directory that an export fills. Until it is complete it lacks global/pg_control, so no PostgreSQL
 * starts in it, and has a file with the exporter's pid instead. By that file the next export recognises the
 * remains of a crash.
 */
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  promises as fs,
  readdirSync,
  readFileSync,
  rmSync,
} from 'node:fs';
import path from 'node:path';
import type { RunAs } from '../../postgres/account.js';
import { unlessAbsentNow } from '../../base/absent-files.js';
import { syncPath } from '../../base/sync-path.js';
import { makeDirectories, removeEmpty } from '../files/new-directory.js';
import { DbError, errnoWords } from '../../base/errors.js';
import { isAlive, writePid } from '../../base/daemon/pid-file.js';

const CONTROL = 'global/pg_control';
const UNFINISHED = 'global/pg_control.unfinished';

export class ExportDirectory {
  private constructor(
    readonly dir: string,
    /** The directories that this export created, outermost first. */
    private readonly made: readonly string[],
  ) {}

  /** Throws EXPORT_NOT_EMPTY, EXPORT_BUSY, CLUSTER_DIR. */
  static claim(dir: string, owner: RunAs | null): ExportDirectory {
    const full = path.resolve(dir);
    const made = makeDirectories(full, 0o700);
    const directory = new ExportDirectory(full, made);
    try {
      directory.clearRemains();
      mkdirSync(path.join(full, 'global'), { mode: 0o700 });
      writePid(path.join(full, UNFINISHED), process.pid);
      chmodSync(full, 0o700);
      if (owner) chownSync(full, owner.uid, owner.gid);
      return directory;
    } catch (err) {
      removeEmpty(made);
      if (err instanceof DbError) throw err;
      throw new DbError('CLUSTER_DIR', `could not write to directory "${dir}": ${errnoWords(err)}`, {
        cause: err,
      });
    }
  }

  /** Writes pg_control, which makes it a data directory. All other files must be on disk. */
  async complete(control: Buffer, owner: RunAs | null): Promise<void> {
    const unfinished = path.join(this.dir, UNFINISHED);
    const handle = await fs.open(unfinished, 'r+');
    try {
      await handle.truncate(0);
      await handle.write(control, 0, control.length, 0);
      await handle.chmod(0o600);
      if (owner) await handle.chown(owner.uid, owner.gid);
      await handle.sync();
    } finally {
      await handle.close();
    }
    await fs.rename(unfinished, path.join(this.dir, CONTROL));
    await syncPath(path.join(this.dir, 'global'));
  }

  /** Removes everything that the export has created. */
  undo(): void {
    this.empty();
    removeEmpty(this.made);
  }

  private clearRemains(): void {
    if (readdirSync(this.dir).length === 0) return;
    const maker = existsSync(path.join(this.dir, CONTROL)) ? null : makerOf(this.dir);
    if (maker === null)
      throw new DbError('EXPORT_NOT_EMPTY', `directory "${this.dir}" exists but is not empty`, {
        hint: existsSync(path.join(this.dir, 'cluster.db'))
          ? 'It is the cluster itself: -D names the new data directory; name the cluster with --cluster or AURORA_HOME.'
          : 'Specify a new directory, or empty this one.',
      });
    if (maker !== 0 && isAlive(maker))
      throw new DbError('EXPORT_BUSY', `another process (PID: ${maker}) is exporting to "${this.dir}"`);
    this.empty();
  }

  /** Empties the directory. The pid file goes last, so that remains can still be recognised. */
  private empty(): void {
    const remove = (directory: string, spared: string): void => {
      for (const name of readdirSync(directory))
        if (name !== spared) rmSync(path.join(directory, name), { recursive: true, force: true });
    };
    remove(this.dir, 'global');
    const global = path.join(this.dir, 'global');
    if (existsSync(global)) remove(global, path.basename(UNFINISHED));
    rmSync(global, { recursive: true, force: true });
  }
}

/** Syncs a tree of directories and, with `files`, their files. */
export async function sync(dir: string, files: boolean): Promise<void> {
  for (const entry of await fs.readdir(dir, { withFileTypes: true })) {
    const full = path.join(dir, entry.name);
    if (entry.isDirectory()) await sync(full, files);
    else if (files && entry.isFile()) await syncPath(full);
  }
  await syncPath(dir);
}

/**
 * Returns the pid of the export that began to fill the directory: 0 if it died before writing its pid, null
 * if there was none.
 */
function makerOf(dir: string): number | null {
  const text = unlessAbsentNow(() => readFileSync(path.join(dir, UNFINISHED), 'latin1'), null, 'ENOTDIR');
  return text === null ? null : Math.max(Number.parseInt(text, 10) || 0, 0);
}
