/** Archives, in which files travel to other hosts. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { errorMessage } from '../../src/base/errors.js';
import { hostError } from './calls.js';

async function tar(args: readonly string[], input: Buffer | string): Promise<Buffer> {
  const child = spawn('tar', args, { detached: true });
  child.stdin.on('error', () => undefined).end(input); // if it ends early, its status says why
  const [output, errors] = await Promise.all([
    buffer(child.stdout),
    text(child.stderr),
    once(child, 'close'),
  ]).catch((err: unknown) => {
    throw hostError(`cannot run tar: ${errorMessage(err)}`);
  });
  if (child.exitCode !== 0) throw hostError(`cannot copy files: ${errors.trim()}`);
  return output;
}

/** Returns a gzipped tar archive of files and directories, which are named by their paths from `directory`. */
export async function pack(directory: string, paths: Iterable<string>): Promise<Buffer> {
  const list = [...paths].map((one) => `./${path.relative(directory, one)}\0`).join('');
  return promisify(gzip)(await tar(['-cf', '-', '-C', directory, '--null', '-T', '-'], list), { level: 1 });
}

export async function unpack(directory: string, archive: Buffer): Promise<void> {
  await fs.mkdir(directory, { recursive: true, mode: 0o700 });
  await tar(['-xzof', '-', '--warning=no-timestamp', '-C', directory], archive);
}

/** Lists the files below a directory. It follows no link, and enters no directory of packages. */
export async function filesBelow(directory: string): Promise<string[]> {
  const files = [];
  for (const entry of await fs.readdir(directory, { withFileTypes: true })) {
    const file = path.join(directory, entry.name);
    if (entry.isFile()) files.push(file);
    else if (entry.isDirectory() && entry.name !== 'node_modules') files.push(...(await filesBelow(file)));
  }
  return files;
}
