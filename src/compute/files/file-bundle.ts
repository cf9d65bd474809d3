/**
 * Bundles several files of the data directory into one file of the volume, so that a certificate and its key
 * always change together. A bundle is a line of JSON that lists the files, followed by their contents,
 * compressed and sealed.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { isThere } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { openSealed, sealContent } from '../../engine/pages/effects/files.js';
import type { NamedFile } from './named-files.js';
import type { FileOwner } from '../pagein/files.js';

const NEWLINE = 0x0a;
/** The maximum size of an unpacked bundle. A few kilobytes of WAL could otherwise expand to any size. */
const UNPACKED_BYTES_MAX = 512 * 1024 * 1024;

type Entry = { name: string } & ({ bytes: number } | { link: string } | { directory: true });

export async function packFiles(
  secret: Buffer,
  bundle: string,
  files: readonly NamedFile[],
): Promise<Buffer> {
  return sealContent(secret, bundle, await zipFiles(files));
}

/** Makes a bundle that is not sealed. */
export function zipFiles(files: readonly NamedFile[]): Promise<Buffer> {
  return promisify(gzip)(listed(files));
}

/** Serializes files: the same files always give the same bytes. */
export function listed(files: readonly NamedFile[]): Buffer {
  const entries = files.map(({ name, content }): Entry => {
    if (content === null) return { name, directory: true };
    return typeof content === 'string' ? { name, link: content } : { name, bytes: content.length };
  });
  const contents = files.flatMap(({ content }) => (Buffer.isBuffer(content) ? [content] : []));
  return Buffer.concat([Buffer.from(`${JSON.stringify(entries)}\n`), ...contents]);
}

/** Throws VOLUME_SEALED. */
export async function unpackFiles(secret: Buffer, bundle: string, packed: Buffer): Promise<NamedFile[]> {
  return unzipFiles(bundle, openSealed(secret, bundle, packed));
}

export async function unzipFiles(bundle: string, zipped: Buffer): Promise<NamedFile[]> {
  const all = await promisify(gunzip)(zipped, { maxOutputLength: UNPACKED_BYTES_MAX });
  let at = all.indexOf(NEWLINE) + 1;
  const entries = JSON.parse(all.toString('utf8', 0, at)) as Entry[];
  return entries.map((entry) => {
    if ('directory' in entry) return { name: entry.name, content: null };
    if ('link' in entry) return { name: entry.name, content: entry.link };
    const content = all.subarray(at, (at += entry.bytes));
    if (content.length !== entry.bytes)
      throw new DbError('VOLUME_SEALED', `"${bundle}" in the volume is too short`);
    return { name: entry.name, content };
  });
}

/**
 * Writes files that only PostgreSQL's account may read. Existing files stay as they are, unless `replace` is
 * set.
 */
export async function writeFiles(
  dataDir: string,
  files: readonly NamedFile[],
  owner: FileOwner | null,
  replace: boolean,
): Promise<void> {
  const own = async (target: string): Promise<void> => {
    if (owner) await fs.lchown(target, owner.uid, owner.gid);
  };
  const directory = async (name: string): Promise<void> => {
    if (name === '.' || name === '') return;
    await directory(path.dirname(name));
    try {
      await fs.mkdir(path.join(dataDir, name), { mode: 0o700 });
      await own(path.join(dataDir, name));
    } catch (err) {
      // A link in its place may lead anywhere, and this process may be root.
      const isDirectory = (await fs.lstat(path.join(dataDir, name)).catch(() => null))?.isDirectory();
      if ((err as NodeJS.ErrnoException).code !== 'EEXIST' || !isDirectory) throw err;
    }
  };
  for (const { name, content } of files) {
    await directory(content === null ? name : path.dirname(name));
    if (content === null) continue;
    const file = path.join(dataDir, name);
    const fresh = `${file}.new`;
    await fs.rm(fresh, { force: true });
    if (typeof content === 'string') await fs.symlink(content, fresh);
    else await fs.writeFile(fresh, content, { mode: 0o600, flag: 'wx' });
    await own(fresh);
    if (replace || !(await isThere(file))) await fs.rename(fresh, file);
    else await fs.rm(fresh);
  }
}
