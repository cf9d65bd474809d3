/**
 * The page-in library that PostgreSQL preloads: the one that came with the package, or compiled on first use.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { DbError, errorMessage, isDbError, isAbsent } from '../../engine/errors.js';
import { credentials, keptDir, type PgInstall } from '../postgres/install.js';
import {
  compilerCommand,
  compilerProblem,
  installAdvice,
  keptDirs,
  lacksPostgres,
} from '../postgres/machine.js';

const run = promisify(execFile);

/** The file by which the folder of the sources is recognised. */
const LANDMARK = 'layers.h';
const FLAGS = ['-O2', '-shared', '-fPIC', '-Wall', '-Wextra', '-pthread'];
/** After the sources: before glibc 2.34, dlsym and timers live in libraries of their own. */
const LIBS = ['-ldl', '-lrt'];
/** In the package: the library, compiled when the package was made. */
const PREBUILT_DIR = 'dist/pagein';
const PROBE_ANSWER = 'openaurora-pagein 1';

/** Environment that makes postgres use the library (see pagein/PROTOCOL.md). */
export interface PageinEnvironment {
  library: string;
  dataDir: string;
  mapsDir: string;
  agentSocket: string;
  /** See back-pressure.ts. */
  walGate?: string;
  /** See disk-cache.ts; without it no block is given up. */
  sweeps?: string;
  /** The socket of the compute's door, if it ever gets one (sleep/door.ts). */
  door?: string;
  /** The role of the daemon's sessions. */
  superuser?: string;
  /** Timeout of one fetch. */
  timeoutMs: number;
}

/**
 * The library that this postgres loads: the package's, or, where there is none or the linker
 * refuses it (an older C library than the one it was made with), one that is compiled here.
 * Throws CLUSTER_NO_PAGEIN, CLUSTER_NO_COMPILER, CLUSTER_PAGEIN_BUILD, CLUSTER_PAGEIN_UNUSABLE.
 */
export async function usablePagein(
  install: PgInstall,
  /** Whether the library is known to load; then it is not tried. */
  isKnown: (library: string) => boolean = () => false,
): Promise<string> {
  const cacheDir = await keptDir(install.runAs);
  const packaged = await packagedPagein(cacheDir);
  if (packaged !== null && isKnown(packaged)) return packaged;
  if (packaged !== null) {
    try {
      await probePagein(packaged, install);
      return packaged;
    } catch (err) {
      if (!isDbError(err, 'CLUSTER_PAGEIN_UNUSABLE')) throw err;
    }
  }
  const library = await ensurePagein(cacheDir);
  if (!isKnown(library)) await probePagein(library, install);
  return library;
}

/**
 * A copy, in `cacheDir`, of the library in the package. Null when it has
 * none for this source and platform, or a compiler was asked for (CC).
 */
async function packagedPagein(cacheDir: string): Promise<string | null> {
  const packaged = await packagedFile();
  return packaged && putInto(cacheDir, path.basename(packaged), (scratch) => fs.copyFile(packaged, scratch));
}

async function packagedFile(): Promise<string | null> {
  if (process.platform !== 'linux' || process.env['CC']) return null;
  const sourceDir = await findSources();
  const packaged = path.join(sourceDir, '..', '..', '..', '..', PREBUILT_DIR, await prebuiltName(sourceDir));
  return (await exists(packaged)) ? packaged : null;
}

/**
 * Checks that the library can be had, before PostgreSQL is fetched for it. Where PostgreSQL is missing too, the hint's
 * command installs both. `bindir`: the PostgreSQL that the user named. Throws CLUSTER_NO_COMPILER.
 */
export async function assertPageinAvailable(bindir: string | undefined): Promise<void> {
  if (process.platform !== 'linux' || (await packagedFile()) !== null) return;
  const name = await compiledName(await findSources());
  for (const dir of keptDirs()) if (await exists(path.join(dir, name))) return;
  const problem = compilerProblem();
  if (problem !== null) throw noCompiler(problem, bindir === undefined && lacksPostgres());
}

function noCompiler(problem: string, needsPostgres: boolean, cause?: unknown): DbError {
  const also = needsPostgres ? '; there is no PostgreSQL 18 on this machine either' : '';
  return new DbError(
    'CLUSTER_NO_COMPILER',
    `${problem}, and the page-in library must be compiled once${also}`,
    {
      hint: `Name a compiler in CC, or install one. ${installAdvice({ compiler: true, postgres: needsPostgres })}`,
      cause,
    },
  );
}

/**
 * Compiles the library for the package: `npm run build` calls
 * this with the package's folder. Throws as ensurePagein does.
 */
export async function prebuildPagein(packageDir: string): Promise<void> {
  requireLinux();
  const sourceDir = await findSources();
  const dir = path.join(packageDir, PREBUILT_DIR);
  const name = await prebuiltName(sourceDir);
  if (await exists(path.join(dir, name))) return;
  await fs.rm(dir, { recursive: true, force: true });
  await putInto(dir, name, (scratch) => compileLibrary(compilerCommand(), sourceDir, scratch));
}

/**
 * The page-in library, compiled on first use and kept in `cacheDir` under a hash of its source and the
 * compiler's command. It is world-readable; that `cacheDir` can be reached by the account postgres runs as is
 * the caller's business. Returns its path. Throws CLUSTER_NO_PAGEIN (not Linux), CLUSTER_NO_COMPILER,
 * CLUSTER_PAGEIN_BUILD (with the compiler's output).
 */
export async function ensurePagein(cacheDir: string): Promise<string> {
  requireLinux();
  const sourceDir = await findSources();
  const name = await compiledName(sourceDir);
  return putInto(cacheDir, name, (scratch) => compileLibrary(compilerCommand(), sourceDir, scratch));
}

async function compiledName(sourceDir: string): Promise<string> {
  return `pagein-${await sourceHash(sourceDir, compilerCommand().join(' '))}.so`;
}

async function prebuiltName(sourceDir: string): Promise<string> {
  return `pagein-${process.platform}-${process.arch}-${await sourceHash(sourceDir, '')}.so`;
}

/** Lists the C files and headers, as paths below `sourceDir`, always in the same order. */
async function sourceFiles(sourceDir: string): Promise<string[]> {
  const names = await fs.readdir(sourceDir, { recursive: true });
  return names.filter((name) => /^\w[\w/-]*\.[ch]$/.test(name)).sort();
}

async function sourceHash(sourceDir: string, compiler: string): Promise<string> {
  const hash = createHash('sha256').update(`${compiler} ${process.arch} ${FLAGS.join(' ')}`);
  for (const file of await sourceFiles(sourceDir)) hash.update(await fs.readFile(path.join(sourceDir, file)));
  return hash.digest('hex').slice(0, 16);
}

/**
 * The file `name` in `dir`, world-readable; made by `make` if it is not there yet, and seen by others only when
 * it is whole.
 */
async function putInto(dir: string, name: string, make: (scratch: string) => Promise<void>): Promise<string> {
  const file = path.join(dir, name);
  if (await exists(file)) return file;
  await fs.mkdir(dir, { recursive: true, mode: 0o755 });
  const scratch = await fs.mkdtemp(path.join(dir, 'build-'));
  try {
    const made = path.join(scratch, 'pagein.so');
    await make(made);
    await fs.chmod(made, 0o755);
    await fs.rename(made, file);
  } finally {
    await fs.rm(scratch, { recursive: true, force: true });
  }
  return file;
}

/**
 * Shows that this postgres, as this account, really loads the library. The dynamic linker only warns when it
 * cannot (another C library, no permission, a file system mounted noexec), and postgres would then take absent
 * blocks for zeros. Throws CLUSTER_PAGEIN_UNUSABLE with the linker's message.
 */
export async function probePagein(library: string, install: PgInstall): Promise<void> {
  let said: string;
  try {
    const { stdout, stderr } = await run(path.join(install.bindir, 'postgres'), ['--version'], {
      ...credentials(install),
      cwd: '/',
      env: { ...process.env, LD_PRELOAD: library, AURORA_PAGEIN_PROBE: '1' },
    });
    if (stdout.trim() === PROBE_ANSWER) return;
    said = stderr.trim() || `unexpected answer: ${stdout.trim()}`;
  } catch (err) {
    said = errorMessage(err);
  }
  throw new DbError(
    'CLUSTER_PAGEIN_UNUSABLE',
    `postgres does not load the page-in library ${library}: ${said}`,
    {
      hint: 'The folder must be readable by the account that runs PostgreSQL, and not be mounted noexec.',
    },
  );
}

/**
 * Environment for the postmaster. Libraries that are preloaded into this process (an allocator, say) come after
 * the page-in library. It is ended (immediate shutdown) when this process dies: spawn it from the main thread.
 */
export function pageinEnvironment(settings: PageinEnvironment): Record<string, string> {
  return {
    LD_PRELOAD: [settings.library, process.env['LD_PRELOAD']].filter(Boolean).join(':'),
    AURORA_PAGEIN_DATA: settings.dataDir,
    AURORA_PAGEIN_MAPS: settings.mapsDir,
    AURORA_PAGEIN_SOCKET: settings.agentSocket,
    AURORA_PAGEIN_TIMEOUT_MS: String(settings.timeoutMs),
    ...(settings.walGate === undefined ? {} : { AURORA_PAGEIN_WALGATE: settings.walGate }),
    ...(settings.sweeps === undefined ? {} : { AURORA_PAGEIN_SWEEPS: settings.sweeps }),
    ...(settings.door === undefined ? {} : { AURORA_PAGEIN_DOOR: settings.door }),
    ...(settings.superuser === undefined ? {} : { AURORA_PAGEIN_SUPERUSER: settings.superuser }),
    AURORA_PDEATHSIG: '1',
    AURORA_PARENT_PID: String(process.pid),
  };
}

function requireLinux(): void {
  if (process.platform === 'linux') return;
  throw new DbError(
    'CLUSTER_NO_PAGEIN',
    `the page-in library needs Linux, and this is ${process.platform}: a compute cannot run here`,
    { hint: 'Run computes on Linux (a container or virtual machine will do); storage nodes run anywhere.' },
  );
}

/** The C sources are not compiled into dist/: they are found from there in the package's src/ folder. */
async function findSources(): Promise<string> {
  const here = path.dirname(fileURLToPath(import.meta.url));
  for (let dir = here; ; dir = path.dirname(dir)) {
    for (const candidate of [
      path.join(dir, 'library'),
      path.join(dir, 'src', 'compute', 'pagein', 'library'),
    ])
      if (await exists(path.join(candidate, LANDMARK))) return candidate;
    if (dir === path.dirname(dir)) break;
  }
  throw new DbError(
    'CLUSTER_PAGEIN_BUILD',
    `the page-in library's source is missing from the package (looked above ${here})`,
    {
      hint: 'Reinstall the package.',
    },
  );
}

async function compileLibrary(compiler: readonly string[], sourceDir: string, output: string): Promise<void> {
  const sources = (await sourceFiles(sourceDir))
    .filter((file) => file.endsWith('.c'))
    .map((file) => path.join(sourceDir, file));
  try {
    await run(compiler[0]!, [...compiler.slice(1), ...FLAGS, '-o', output, ...sources, ...LIBS]);
  } catch (cause) {
    if (isAbsent(cause)) throw noCompiler(`no C compiler: "${compiler[0]}" was not found`, false, cause);
    const said = (cause as { stderr?: string }).stderr?.trim();
    throw new DbError(
      'CLUSTER_PAGEIN_BUILD',
      `could not compile the page-in library: ${said || errorMessage(cause)}`,
      {
        hint: `It needs a C compiler and the C library headers. ${installAdvice({ compiler: true })}`,
        cause,
      },
    );
  }
}

async function exists(file: string): Promise<boolean> {
  try {
    await fs.access(file);
    return true;
  } catch (err) {
    if (isAbsent(err)) return false;
    throw err;
  }
}
