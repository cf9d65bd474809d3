/**
 * Finds or builds the native code: the page-in library that PostgreSQL preloads, and the activator, the
 * program that holds a sleeping compute's port. Both come with the package or are compiled on first use. They
 * are always installed as a pair, in one directory, so the library's path identifies both.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { isThere } from '../../base/absent-files.js';
import { DbError, errorMessage, isDbError, isAbsent } from '../../base/errors.js';
import { packageRoot } from '../../base/package-root.js';
import { keptDir } from '../../postgres/caches.js';
import { credentials, type PgInstall } from '../../postgres/install.js';
import {
  compilerCommand,
  compilerProblem,
  installAdvice,
  keptDirs,
  lacksPostgres,
} from '../../postgres/machine.js';

const run = promisify(execFile);

/** The file by which the source directory is recognized. */
const LANDMARK = 'layers.h';
/** The pool's format, which the fabric program shares; relative to the source directory. */
const POOL_READER = '../engine/pages/pool/reader';
const FLAGS = ['-O2', '-Wall', '-Wextra'];
/** Where the package has the files that were compiled when it was built. */
const PREBUILT_DIR = 'dist/pagein';
const PROBE_ANSWER = 'openaurora-pagein 1';

/** One of the two files that the C sources are compiled into. */
interface Target {
  /** Its name in error messages. */
  readonly title: string;
  /** Its path, given the library's. */
  readonly file: (library: string) => string;
  readonly hasSource: (source: string) => boolean;
  /** These follow the sources on the compiler's command line. */
  readonly flags: readonly string[];
}

const TARGETS: readonly Target[] = [
  {
    title: 'the page-in library',
    file: (library) => library,
    hasSource: (source) => !source.startsWith('activator/'),
    // Before glibc 2.34, dlsym and timers are in separate libraries.
    flags: ['-shared', '-fPIC', '-pthread', '-ldl', '-lrt'],
  },
  {
    title: 'the activator',
    file: activatorProgram,
    hasSource: (source) => source.startsWith('activator/') || source === 'sleep/passing.c',
    flags: [],
  },
];

/** Returns the path of the activator that was built with this library. */
export function activatorProgram(library: string): string {
  return path.join(path.dirname(library), path.basename(library, '.so').replace(/^pagein/, 'activator'));
}

/** Whether both this library and its activator exist. */
export function isBuilt(library: string): boolean {
  return TARGETS.every((target) => existsSync(target.file(library)));
}

/** Environment that makes postgres use the library (see pagein/PROTOCOL.md). */
export interface PageinEnvironment {
  library: string;
  dataDir: string;
  mapsDir: string;
  agentSocket: string;
  /** See back-pressure.ts. */
  walGate?: string;
  /** See disk-cache.ts. Without it no block is evicted. */
  sweeps?: string;
  /** The socket of the compute's activator, if it ever gets one (sleep/activator.ts). */
  activatorSocket?: string;
  /** See pgwire/forwarding.ts. Without it the server takes no clients from gateways. */
  gatewayKey?: string;
  /** Where the postmaster keeps a copy of its certificate and key. */
  certificate?: string;
  /** The role of the daemon's sessions. */
  superuser?: string;
  /** Whether the server's last process prepares the files for a warm start. */
  keepCache?: boolean;
  /** Whether a fetched block stays off the disk even if PostgreSQL keeps setting hint bits in it. */
  dropsHints?: boolean;
  /** Timeout of one fetch. */
  timeoutMs: number;
}

/**
 * Returns a library that this postgres can load: the packaged one or, if there is none or the dynamic linker
 * refuses it (because the C library is older than the one it was built with), one compiled here. Throws
 * CLUSTER_NO_PAGEIN, CLUSTER_NO_COMPILER, CLUSTER_PAGEIN_BUILD, CLUSTER_PAGEIN_UNUSABLE.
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
 * Copies the packaged library and activator to `cacheDir`, and returns the library's path. Returns null if
 * the package has none for this source and platform, or if CC asks for a compiler.
 */
async function packagedPagein(cacheDir: string): Promise<string | null> {
  const packaged = await packagedFile();
  if (packaged === null) return null;
  const library = path.join(cacheDir, path.basename(packaged));
  for (const { file } of TARGETS)
    await createOnce(file(library), (scratch) => fs.copyFile(file(packaged), scratch));
  return library;
}

async function packagedFile(): Promise<string | null> {
  if (process.platform !== 'linux' || process.env['CC']) return null;
  const sourceDir = await findSources();
  const packaged = path.join(packageRoot(), PREBUILT_DIR, await prebuiltName(sourceDir));
  return isBuilt(packaged) ? packaged : null;
}

/**
 * Checks that the library exists or can be compiled, before PostgreSQL is downloaded for it. If PostgreSQL is
 * missing too, the command in the hint installs both. `bindir` is the PostgreSQL that the user named. Throws
 * CLUSTER_NO_COMPILER.
 */
export async function assertPageinAvailable(bindir: string | undefined): Promise<void> {
  if (process.platform !== 'linux' || (await packagedFile()) !== null) return;
  const name = await compiledName(await findSources());
  if (keptDirs().some((dir) => isBuilt(path.join(dir, name)))) return;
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

/** Compiles the library and the activator for the package, in `npm run build`. Throws like ensurePagein. */
export async function prebuildPagein(packageDir: string): Promise<void> {
  requireLinux();
  const sourceDir = await findSources();
  const dir = path.join(packageDir, PREBUILT_DIR);
  const library = path.join(dir, await prebuiltName(sourceDir));
  if (isBuilt(library)) return;
  await fs.rm(dir, { recursive: true, force: true });
  await compileMissing(sourceDir, library);
}

/**
 * Compiles the library and the activator on first use, caches them in `cacheDir` under a hash of the source
 * and the compiler command, and returns the library's path. Both are world-readable; the caller must ensure
 * that PostgreSQL's account can reach `cacheDir`. Throws CLUSTER_NO_PAGEIN (not Linux), CLUSTER_NO_COMPILER,
 * CLUSTER_PAGEIN_BUILD (with the compiler's output).
 */
export async function ensurePagein(cacheDir: string): Promise<string> {
  requireLinux();
  const sourceDir = await findSources();
  const library = path.join(cacheDir, await compiledName(sourceDir));
  await compileMissing(sourceDir, library);
  return library;
}

async function compileMissing(sourceDir: string, library: string): Promise<void> {
  for (const target of TARGETS)
    await createOnce(target.file(library), (scratch) => compile(target, sourceDir, scratch));
}

async function compiledName(sourceDir: string): Promise<string> {
  return `pagein-${await sourceHash(sourceDir, compilerCommand().join(' '))}.so`;
}

async function prebuiltName(sourceDir: string): Promise<string> {
  return `pagein-${process.platform}-${process.arch}-${await sourceHash(sourceDir, '')}.so`;
}

/** Lists the C files and headers, as paths relative to `sourceDir`, always in the same order. */
async function sourceFiles(sourceDir: string): Promise<string[]> {
  const list = async (dir: string): Promise<string[]> =>
    (await fs.readdir(path.join(sourceDir, dir), { recursive: true }))
      .filter((name) => /^\w[\w/-]*\.[ch]$/.test(name))
      .map((name) => path.join(dir, name))
      .sort();
  return [...(await list('.')), ...(await list(POOL_READER))];
}

async function sourceHash(sourceDir: string, compiler: string): Promise<string> {
  const flags = [...FLAGS, ...TARGETS.flatMap((target) => target.flags)];
  const hash = createHash('sha256').update(`${compiler} ${process.arch} ${flags.join(' ')}`);
  for (const file of await sourceFiles(sourceDir)) hash.update(await fs.readFile(path.join(sourceDir, file)));
  return hash.digest('hex').slice(0, 16);
}

/** Creates a world-readable executable file with `make`, unless it exists. It appears atomically. */
async function createOnce(file: string, make: (scratch: string) => Promise<void>): Promise<void> {
  if (await isThere(file)) return;
  const dir = path.dirname(file);
  await fs.mkdir(dir, { recursive: true, mode: 0o755 });
  await using scratch = await fs.mkdtempDisposable(path.join(dir, 'build-'));
  const made = path.join(scratch.path, path.basename(file));
  await make(made);
  await fs.chmod(made, 0o755);
  await fs.rename(made, file);
}

/**
 * Verifies that this postgres really loads the library under its account. The dynamic linker only warns when
 * it cannot (another C library, no permission, a noexec mount), and postgres would then read absent blocks as
 * zeros. Throws CLUSTER_PAGEIN_UNUSABLE with the linker's message.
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
      hint: 'The directory must be readable by the account that runs PostgreSQL, and not be mounted noexec.',
    },
  );
}

/**
 * Returns the postmaster's environment. Libraries preloaded into this process, such as an allocator, come
 * after the page-in library. The postmaster shuts down immediately when this process dies, so spawn it from
 * the main thread.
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
    ...(settings.activatorSocket === undefined ? {} : { AURORA_PAGEIN_ACTIVATOR: settings.activatorSocket }),
    ...(settings.gatewayKey === undefined ? {} : { AURORA_PAGEIN_GATEWAY_KEY: settings.gatewayKey }),
    ...(settings.certificate === undefined ? {} : { AURORA_PAGEIN_CERTIFICATE: settings.certificate }),
    ...(settings.superuser === undefined ? {} : { AURORA_PAGEIN_SUPERUSER: settings.superuser }),
    ...(settings.keepCache ? { AURORA_PAGEIN_KEEP: '1' } : {}),
    ...(settings.dropsHints ? { AURORA_PAGEIN_DROPS_HINTS: '1' } : {}),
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

/** The C sources are not compiled into dist/, so the package has them in its src/ directory. */
async function findSources(): Promise<string> {
  const sources = path.join(packageRoot(), 'src', 'preload');
  if (await isThere(path.join(sources, LANDMARK))) return sources;
  throw new DbError('CLUSTER_PAGEIN_BUILD', `the page-in library's source is missing from "${sources}"`, {
    hint: 'Reinstall the package.',
  });
}

async function compile(target: Target, sourceDir: string, output: string): Promise<void> {
  const compiler = compilerCommand();
  const sources = (await sourceFiles(sourceDir))
    .filter((file) => file.endsWith('.c') && target.hasSource(file))
    .map((file) => path.join(sourceDir, file));
  try {
    await run(compiler[0]!, [...compiler.slice(1), ...FLAGS, '-o', output, ...sources, ...target.flags]);
  } catch (cause) {
    if (isAbsent(cause)) throw noCompiler(`no C compiler: "${compiler[0]}" was not found`, false, cause);
    const said = (cause as { stderr?: string }).stderr?.trim();
    throw new DbError(
      'CLUSTER_PAGEIN_BUILD',
      `could not compile ${target.title}: ${said || errorMessage(cause)}`,
      {
        hint: `It needs a C compiler and the C library headers. ${installAdvice({ compiler: true })}`,
        cause,
      },
    );
  }
}
