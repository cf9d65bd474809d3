/** A directory as an object store, `file:///path`: another disk, or one that several hosts have mounted. */
import { randomBytes } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError, errnoWords, isAbsent } from '../../base/errors.js';
import { assertName, isName, noObject, type ObjectStore, type StoredObject } from './object-store.js';
import { syncPath } from '../../base/sync-path.js';

/** The characters that end the path of a URL, or that its parser drops or replaces. */
export const NOT_IN_URL = /[#?\\\p{Cc}]| $/gu;

/** Prefix of the temporary file of put(). No object's name begins with it. */
const UNFINISHED = '.unfinished-';
const UNFINISHED_AGE_MS = 86_400_000;
const PAGE = 1000;

export class DirectoryStore implements ObjectStore {
  readonly url: string;

  /**
   * `marker`: an object that must exist before anything is written. A mount point exists even when nothing is
   * mounted on it. A store with a marker is that of the backups' writer, which relies on the objects that it lists,
   * so it syncs their names.
   */
  constructor(
    private readonly root: string,
    private readonly marker?: string,
  ) {
    this.url = `file://${root.replaceAll('%', '%25').replace(NOT_IN_URL, encodeURIComponent)}`;
  }

  async put(name: string, bytes: Buffer, { ifAbsent = false } = {}): Promise<boolean> {
    const file = this.fileOf(name);
    const directory = path.dirname(file);
    const unfinished = path.join(directory, `${UNFINISHED}${randomBytes(8).toString('hex')}`);
    try {
      await this.assertThere(name);
      if (ifAbsent && (await this.head(name))) {
        await this.syncNames(path.dirname(name));
        return false;
      }
      await this.makeDirectory(path.dirname(name));
      const handle = await fs.open(unfinished, 'wx', 0o600);
      try {
        await handle.writeFile(bytes);
        await handle.sync();
      } finally {
        await handle.close();
      }
      await fs.rename(unfinished, file);
      await this.syncNames(path.dirname(name));
      return true;
    } catch (err) {
      await fs.rm(unfinished, { force: true }).catch(() => undefined); // the first error is the one to report
      throw this.failed(err, name);
    }
  }

  async get(name: string): Promise<Buffer> {
    try {
      return await fs.readFile(this.fileOf(name));
    } catch (err) {
      throw isAbsent(err) ? noObject(this.url, name) : this.failed(err, name);
    }
  }

  async head(name: string): Promise<StoredObject | null> {
    try {
      const { size, mtime } = await fs.stat(this.fileOf(name));
      return { name, bytes: size, modified: mtime };
    } catch (err) {
      if (isAbsent(err)) return null;
      throw this.failed(err, name);
    }
  }

  async *list(prefix: string, after = ''): AsyncGenerator<StoredObject[], void> {
    let page: StoredObject[] = [];
    const synced = new Set<string>();
    for await (const name of this.walk('', prefix, after)) {
      if (this.marker !== undefined)
        await this.syncNames(path.dirname(name), synced).catch((err: unknown) => {
          if (!isAbsent(err)) throw this.failed(err, name);
        });
      const found = await this.head(name);
      if (found) page.push(found);
      if (page.length < PAGE) continue;
      yield page;
      page = [];
    }
    yield page;
  }

  async delete(name: string): Promise<void> {
    try {
      await fs.rm(this.fileOf(name), { force: true });
    } catch (err) {
      throw this.failed(err, name);
    }
  }

  /** A change of the mode, even to the same one, is dated by the file system. */
  async now(name: string): Promise<Date> {
    const file = this.fileOf(name);
    try {
      await fs.chmod(file, (await fs.stat(file)).mode);
      return (await fs.stat(file)).ctime;
    } catch (err) {
      throw this.failed(err, name);
    }
  }

  /** Lists the names below `directory` in S3's order, in which a directory's name includes its slash. */
  private async *walk(directory: string, prefix: string, after: string): AsyncGenerator<string, void> {
    const at = path.join(this.root, directory);
    let entries;
    try {
      entries = await fs.readdir(at, { withFileTypes: true });
    } catch (err) {
      if (isAbsent(err)) return;
      throw this.failed(err, directory);
    }
    // Foreign files, such as a disk's lost+found, are not objects.
    const names = entries
      .filter((entry) => isName(entry.name))
      .map((entry) => directory + entry.name + (entry.isDirectory() ? '/' : ''))
      .sort();
    for (const name of names) {
      if (path.basename(name).startsWith(UNFINISHED)) {
        await this.removeOld(name);
        continue;
      }
      const isSubdirectory = name.endsWith('/');
      const wanted = name.startsWith(prefix) || (isSubdirectory && prefix.startsWith(name));
      if (!wanted || (name <= after && !(isSubdirectory && after.startsWith(name)))) continue;
      if (isSubdirectory) yield* this.walk(name, prefix, after);
      else yield name;
    }
  }

  /** Never creates the root, which may have been moved or unmounted since it was checked. */
  private async makeDirectory(directory: string): Promise<void> {
    const at = path.join(this.root, directory);
    if (directory === '.' || (await unlessAbsent(fs.stat(at), null))) return;
    await this.makeDirectory(path.dirname(directory));
    await fs.mkdir(at, { mode: 0o700 }).catch((err: NodeJS.ErrnoException) => {
      if (err.code !== 'EEXIST') throw err;
    });
  }

  /**
   * Syncs a directory and those above it, except for those in `synced`. That a name exists does not show that it is
   * durable: the put() that made it may have failed, or been killed, before its sync.
   */
  private async syncNames(directory: string, synced = new Set<string>()): Promise<void> {
    for (let at = directory; !synced.has(at); at = path.dirname(at)) {
      await syncPath(path.join(this.root, at));
      synced.add(at);
    }
  }

  /**
   * Checks that the directory is mounted, so that nothing is written to the disk below it. Throws
   * BACKUP_STORE_AWAY.
   */
  private async assertThere(name: string): Promise<void> {
    const found = await unlessAbsent(fs.stat(this.root), null);
    if (!found?.isDirectory())
      throw new DbError('BACKUP_STORE_AWAY', `directory ${this.root} does not exist`, {
        reaction: 'retry',
        hint: 'Create it, or mount its file system.',
      });
    const { marker = name } = this;
    if (marker !== name && !(await this.head(marker)))
      throw new DbError('BACKUP_STORE_AWAY', `${this.url} has no ${marker}: is it mounted?`, {
        reaction: 'retry',
      });
  }

  private async removeOld(name: string): Promise<void> {
    const file = path.join(this.root, name);
    const found = await fs.stat(file).catch(() => null); // its writer may just have renamed it
    if (found && Date.now() - found.mtimeMs > UNFINISHED_AGE_MS) await fs.rm(file, { force: true });
  }

  private fileOf(name: string): string {
    assertName(name);
    return path.join(this.root, name);
  }

  private failed(cause: unknown, name: string): unknown {
    if (cause instanceof DbError) return cause;
    const { code } = cause as NodeJS.ErrnoException;
    const where = path.join(this.root, name);
    if (code === 'ENOSPC' || code === 'EDQUOT')
      return new DbError('BACKUP_STORE_FULL', `${this.url} is full`, {
        cause,
        hint: 'Free some space there, or shorten --retention.',
      });
    if (code === 'EACCES' || code === 'EPERM' || code === 'EROFS')
      return new DbError('BACKUP_STORE_DENIED', `no access to ${where}: ${errnoWords(cause)}`, { cause });
    return new DbError('BACKUP_STORE_AWAY', `${where} cannot be used: ${errnoWords(cause)}`, {
      reaction: 'retry',
      cause,
    });
  }
}
