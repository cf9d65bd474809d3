/** Clusters that earlier releases made, from test/cluster/stored/. */
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';
import { brotliDecompress, constants } from 'node:zlib';

const STORED = path.resolve(import.meta.dirname, '../cluster/stored');
const SUFFIX = '.tar.br';

/** By the commit that made them. */
export const storedClusters = readdirSync(STORED)
  .filter((file) => file.endsWith(SUFFIX))
  .map((file) => file.slice(0, -SUFFIX.length));

/** Unpacks one below `dir`; returns its directory. `name` may begin with a directory of stored/. */
export function unpackCluster(name: string, dir: string): Promise<string> {
  return unpack(path.join(STORED, name), dir);
}

/** Unpacks the file `name`.tar.br below `dir`; returns the directory that it contains. */
export async function unpack(name: string, dir: string): Promise<string> {
  const packed = await readFile(name + SUFFIX);
  const params = { [constants.BROTLI_DECODER_PARAM_LARGE_WINDOW]: 1 };
  const tar = await promisify(brotliDecompress)(packed, { params });
  const unpacking = promisify(execFile)('tar', ['-x', '-C', dir]);
  unpacking.child.stdin!.end(tar);
  await unpacking;
  return path.join(dir, path.basename(name));
}
