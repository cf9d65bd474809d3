/** Finds or compiles the fabric program (program/fabric.h). Only daemons that use remote memory need it. */
import { execFile, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { isThere } from '../../engine/absent-files.js';
import { DbError, errorMessage } from '../../engine/errors.js';
import { packageRoot } from '../../engine/package-root.js';

const run = promisify(execFile);

const SOURCE_DIRS = ['src/net/fabric/program', 'src/engine/pages/pool/reader'];
const PREBUILT_DIR = 'dist/fabric';

/**
 * Returns the program that was built with the package, if it can be loaded here and CC is not set, or else one
 * that is compiled into `dir`. Throws FABRIC_BUILD.
 */
export async function usableFabric(dir: string): Promise<string> {
  const { sources, name } = await findSources();
  const prebuilt = path.join(packageRoot(), PREBUILT_DIR, name);
  if (!process.env['CC'] && (await isThere(prebuilt)) && (await canLoad(prebuilt))) return prebuilt;
  return compileOnce(sources, path.join(dir, name));
}

/** Whether this machine has a compiler and libfabric's headers. It blocks. */
export function canCompileFabric(): boolean {
  const [compiler, ...words] = compilerCommand();
  const input = '#include <rdma/fabric.h>';
  return spawnSync(compiler!, [...words, '-E', '-o', '/dev/null', '-'], { input }).status === 0;
}

/** For `npm run build`. Throws FABRIC_BUILD. */
export async function prebuildFabric(): Promise<void> {
  const { sources, name } = await findSources();
  const program = path.join(packageRoot(), PREBUILT_DIR, name);
  if (await isThere(program)) return;
  await fs.rm(path.dirname(program), { recursive: true, force: true });
  await compileOnce(sources, program);
}

function compilerCommand(): string[] {
  return (process.env['CC'] || 'cc').trim().split(/\s+/);
}

/** The program's name has a hash of the sources. */
async function findSources(): Promise<{ sources: string[]; name: string }> {
  const files: string[] = [];
  for (const dir of SOURCE_DIRS.map((one) => path.join(packageRoot(), one)))
    files.push(...(await fs.readdir(dir)).sort().map((file) => path.join(dir, file)));
  const hash = createHash('sha256');
  for (const file of files) hash.update(await fs.readFile(file));
  const name = `fabric-${process.platform}-${process.arch}-${hash.digest('hex').slice(0, 16)}`;
  return { sources: files.filter((file) => file.endsWith('.c')), name };
}

/** Asks the dynamic linker alone, because libfabric takes a fifth of a second to start. */
function canLoad(program: string): Promise<boolean> {
  return run(program, [], { env: { ...process.env, LD_TRACE_LOADED_OBJECTS: '1' } }).then(
    ({ stdout, stderr }) => !`${stdout}${stderr}`.includes('not found'),
    () => false,
  );
}

async function compileOnce(sources: readonly string[], program: string): Promise<string> {
  if (await isThere(program)) return program;
  const [compiler, ...words] = compilerCommand();
  await fs.mkdir(path.dirname(program), { recursive: true });
  const scratch = await fs.mkdtemp(`${program}.`);
  try {
    const made = path.join(scratch, 'fabric');
    await run(compiler!, [
      ...words,
      '-O2',
      '-Wall',
      '-Wextra',
      '-o',
      made,
      ...sources,
      '-pthread',
      '-lfabric',
    ]);
    await fs.rename(made, program);
    return program;
  } catch (cause) {
    const said = /(?:error|cannot find).*/.exec((cause as { stderr?: string }).stderr ?? '')?.[0];
    throw new DbError(
      'FABRIC_BUILD',
      `could not compile the program for libfabric: ${said ?? errorMessage(cause)}`,
      {
        hint: 'It needs Linux, a C compiler and libfabric. On Debian and Ubuntu: apt-get install gcc libfabric-dev',
        cause,
      },
    );
  } finally {
    await fs.rm(scratch, { recursive: true, force: true });
  }
}
