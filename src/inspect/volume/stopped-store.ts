/** Opens the page store of a stopped storage node for tools, without changing anything in its directory. */
import { constants, existsSync, promises as fs, readFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { PageStore } from '../../engine/pages/store.js';
import { PAGES_DIRECTORY } from '../../storage/directories.js';
import { isAlive } from '../../base/daemon/pid-file.js';

export interface StoppedStore {
  readonly store: PageStore;
  close(): Promise<void>;
}

/**
 * Opens a copy of the store in which the table files, which never change, are hard links. A string says why
 * there is no store: the node runs, or has no pages.
 */
export async function openStoppedStore(dir: string): Promise<StoppedStore | string> {
  const pages = path.join(dir, PAGES_DIRECTORY);
  if (!existsSync(pages)) return `${dir} holds no pages`;
  if (nodeRuns(dir)) return `the node in ${dir} is running and keeps its pages to itself`;
  const copy = await fs.mkdtemp(path.join(os.tmpdir(), 'aurora-verify-'));
  const remove = (): Promise<void> => fs.rm(copy, { recursive: true, force: true });
  try {
    await linkDirectory(pages, copy);
    const store = await PageStore.open(copy);
    const close = async (): Promise<void> => {
      await store.close();
      await remove();
    };
    return { store, close };
  } catch (err) {
    await remove();
    throw err;
  }
}

function nodeRuns(dir: string): boolean {
  const file = path.join(dir, 'node.pid');
  return existsSync(file) && isAlive(Number(readFileSync(file, 'utf8')));
}

/** RocksDB replaces table and blob files, and appends to all others. */
async function linkDirectory(from: string, to: string): Promise<void> {
  for (const name of await fs.readdir(from)) {
    if (name === 'LOCK') continue;
    const [source, target] = [path.join(from, name), path.join(to, name)];
    const linked = /\.(sst|blob)$/.test(name) && (await tryLink(source, target));
    if (!linked) await fs.copyFile(source, target, constants.COPYFILE_FICLONE);
  }
}

/** Makes a hard link. False across file systems, and on those without links. */
async function tryLink(source: string, target: string): Promise<boolean> {
  return fs.link(source, target).then(
    () => true,
    () => false,
  );
}
