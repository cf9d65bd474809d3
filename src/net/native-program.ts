/** Finds or compiles a small program or add-on in C that a daemon can do without. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { isThere } from '../base/absent-files.js';
import { packageRoot } from '../base/package-root.js';

export interface NativeProgram {
  /** Also its directory in dist/. */
  readonly name: string;
  /** Within the package. */
  readonly sourceDirs: readonly string[];
  /** These follow the sources on the compiler's command line. */
  readonly flags: readonly string[];
  /** Whether the file that was built with the package works here. Default: it does. */
  readonly canLoad?: (file: string) => Promise<boolean>;
}

/**
 * Returns the file that was built with the package, unless CC is set, or else one that is compiled into `dir`. Throws the
 * compiler's error.
 */
export async function usableProgram(program: NativeProgram, dir: string): Promise<string> {
  const { sources, prebuilt } = await findSources(program);
  if (!process.env['CC'] && (await isThere(prebuilt)) && (await (program.canLoad?.(prebuilt) ?? true)))
    return prebuilt;
  return compileOnce([...sources, ...program.flags], path.join(dir, path.basename(prebuilt)));
}

/** For `npm run build`. Throws the compiler's error. */
export async function prebuildProgram(program: NativeProgram): Promise<void> {
  const { sources, prebuilt } = await findSources(program);
  if (await isThere(prebuilt)) return;
  await fs.rm(path.dirname(prebuilt), { recursive: true, force: true });
  await compileOnce([...sources, ...program.flags], prebuilt);
}

export function compilerCommand(): string[] {
  return (process.env['CC'] || 'cc').trim().split(/\s+/);
}

/** The file's name has a hash of the sources. */
async function findSources({
  name,
  sourceDirs,
}: NativeProgram): Promise<{ sources: string[]; prebuilt: string }> {
  const files: string[] = [];
  for (const dir of sourceDirs.map((one) => path.join(packageRoot(), one)))
    files.push(...(await fs.readdir(dir)).sort().map((file) => path.join(dir, file)));
  const hash = createHash('sha256');
  for (const file of files) hash.update(await fs.readFile(file));
  const built = `${name}-${process.platform}-${process.arch}-${hash.digest('hex').slice(0, 16)}`;
  return {
    sources: files.filter((file) => file.endsWith('.c')),
    prebuilt: path.join(packageRoot(), 'dist', name, built),
  };
}

async function compileOnce(inputs: readonly string[], file: string): Promise<string> {
  if (await isThere(file)) return file;
  const [compiler, ...words] = compilerCommand();
  await fs.mkdir(path.dirname(file), { recursive: true });
  await using scratch = await fs.mkdtempDisposable(`${file}.`);
  const made = path.join(scratch.path, 'made');
  await promisify(execFile)(compiler!, [...words, '-O2', '-Wall', '-Wextra', '-o', made, ...inputs]);
  await fs.rename(made, file);
  return file;
}
