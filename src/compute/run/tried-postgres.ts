/**
 * PostgreSQL and the page-in library are tested once, and the result is recorded in a file. The next start
 * trusts that file for whatever has not changed, which saves two processes and a few hundred file system
 * calls. Whether the library was really loaded is checked in the running PostgreSQL (assertPreloaded).
 */
import { closeSync, constants, fstatSync, openSync, promises as fs, readFileSync, statSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from 'pino';
import { errorMessage, isAbsent } from '../../base/errors.js';
import { majorOf, type OfMajorVersion } from '../../engine/majors.js';
import { replaceFile } from '../../base/replace-file.js';
import type { ComputeConfig } from '../config.js';
import { isBuilt, usablePagein } from '../pagein/build.js';
import { hasPostgres, postgresOf, type PgInstall } from '../../postgres/install.js';

interface Tried {
  /** The program that ran the test, and its settings. */
  readonly by?: readonly unknown[];
  /** The postgres executable, with its size and the time of its installation. */
  readonly program: string;
  readonly install?: PgInstall;
  readonly version: string;
  readonly library: string;
}

type Wishes = Pick<ComputeConfig, 'pgBindir' | 'runAs' | 'socketDir'> & OfMajorVersion;

const NOTE = 'postgres.json';

const trialFile = (socketDir: string): string => path.join(socketDir, NOTE);

/** Throws as findPostgres() and usablePagein(). */
export async function triedPostgres(
  config: Wishes,
  log: Logger,
): Promise<{ install: PgInstall; pageinLibrary: string }> {
  const trialPath = trialFile(config.socketDir);
  const tried = read(trialPath);
  const by = [identity(fileURLToPath(import.meta.url)), ...asked(config)];
  const unchanged = tried && isDeepStrictEqual(tried.by, by) ? installOf(tried) : null;
  if (tried && unchanged && isBuilt(tried.library))
    return { install: unchanged, pageinLibrary: tried.library };

  const known = (program: string): string | null =>
    tried?.program === identity(program) ? tried.version : null;
  const install = await postgresOf(config, { known, progress: (line) => log.info(line) });
  const program = path.join(install.bindir, 'postgres');
  const isKnown = (library: string): boolean => known(program) !== null && tried?.library === library;
  const pageinLibrary = await usablePagein(install, isKnown);
  const now: Tried = {
    by,
    program: identity(program),
    install,
    version: install.version,
    library: pageinLibrary,
  };
  if (!isDeepStrictEqual(tried, now))
    await write(trialPath, now).catch((err: unknown) =>
      log.warn({ err: errorMessage(err) }, 'could not record which PostgreSQL was tested'),
    );
  return { install, pageinLibrary };
}

/**
 * Returns the PostgreSQL that a compute with sockets in this directory last used, unless it has changed
 * since.
 */
export function lastInstall(config: Wishes): PgInstall | null {
  const tried = read(trialFile(config.socketDir));
  return tried && isDeepStrictEqual(tried.by?.slice(1), asked(config)) ? installOf(tried) : null;
}

/** Checks `install` again before a start: packages replace programs in place. Throws as findPostgres(). */
export async function currentInstall(config: Wishes, { bindir, runAs }: PgInstall): Promise<PgInstall> {
  const noted = lastInstall(config);
  return noted?.bindir === bindir
    ? noted
    : postgresOf({ ...config, pgBindir: bindir, runAs: runAs?.name ?? null });
}

/**
 * Checks a running daemon's programs before it starts one. If they have gone, with a cache or with a version of
 * PostgreSQL, it finds or makes them again as at its own start. Throws as triedPostgres().
 */
export async function renewPrograms(context: {
  readonly config: Wishes;
  readonly log: Logger;
  install: PgInstall;
  pageinLibrary: string;
}): Promise<void> {
  const { config, log, install, pageinLibrary } = context;
  if (hasPostgres(install.bindir) && isBuilt(pageinLibrary))
    context.install = await currentInstall(config, install);
  else Object.assign(context, await triedPostgres(config, log));
}

/** Copies the file to another socket directory, for a compute that is to use the same PostgreSQL. */
export async function copyTried(from: string, to: string): Promise<void> {
  const tried = read(trialFile(from));
  if (tried) await write(trialFile(to), tried);
}

/** Makes the next start test everything again. */
export async function forgetTried({ socketDir }: Pick<Wishes, 'socketDir'>): Promise<void> {
  await fs.rm(trialFile(socketDir), { force: true });
}

/** Lists the inputs that decide which PostgreSQL is chosen. */
function asked(wishes: Wishes): unknown[] {
  const { pgBindir, runAs } = wishes;
  const { AURORA_PG_BINDIR = null, CC = null } = process.env;
  return [pgBindir, runAs, AURORA_PG_BINDIR, CC, process.getuid?.() ?? null, majorOf(wishes).postgresMajor];
}

function installOf({ install, program }: Tried): PgInstall | null {
  return install && identity(path.join(install.bindir, 'postgres')) === program ? install : null;
}

/** npm gives all files that it installs the same mtime, but their ctimes differ. */
function identity(program: string): string {
  const { size, ctimeMs } = statSync(program, { throwIfNoEntry: false }) ?? {};
  return `${program} ${size} ${ctimeMs}`;
}

/**
 * Reads the file only if we own it. PostgreSQL's account may write to that directory, and must not be able to
 * choose which program runs, or under which account.
 */
function read(trialPath: string): Tried | null {
  let fd: number | null = null;
  try {
    fd = openSync(trialPath, constants.O_RDONLY | constants.O_NOFOLLOW);
    const { uid } = fstatSync(fd);
    return uid === (process.getuid?.() ?? uid) ? (JSON.parse(readFileSync(fd, 'utf8')) as Tried) : null;
  } catch (err) {
    const { code } = err as NodeJS.ErrnoException;
    if (isAbsent(err) || code === 'ELOOP' || err instanceof SyntaxError) return null;
    throw err;
  } finally {
    if (fd !== null) closeSync(fd);
  }
}

/** Two computes may start at once. */
async function write(trialPath: string, tried: Tried): Promise<void> {
  await replaceFile(trialPath, JSON.stringify(tried), { isDurable: false, isShared: true });
}
