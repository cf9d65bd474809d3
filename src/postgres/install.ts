/** The PostgreSQL that a compute uses: how it is chosen, and how its server is started. */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { DbError, errorMessage, isDbError, reworded } from '../base/errors.js';
import {
  DEFAULT_MAJOR,
  majorOf,
  MAJORS,
  majorWith,
  notYetSupported,
  type Major,
  type OfMajorVersion,
} from '../engine/majors.js';
import { serverEnvironment } from '../base/daemon/environment.js';
import { chooseAccount, otherGroups, type RunAs } from './account.js';
import { lastingDir, whereReachable } from './caches.js';
import { makeEnvironment } from './conda.js';
import { condaTool, environmentIn, installAdvice, keptDirs, onPath, systemDirectories } from './machine.js';
import { platformProblem } from './platform.js';
import { firstPostgres, versionOf, type Known, type Programs } from './search.js';

/** A usable PostgreSQL: where its programs are and whom they run as. */
export interface PgInstall {
  readonly bindir: string;
  /** e.g. "18.4" */
  readonly version: string;
  /** Set when we are root: PostgreSQL refuses to run as root, so it runs as this account. */
  readonly runAs: RunAs | null;
}

export interface FindOptions {
  /** Default: DEFAULT_MAJOR. */
  postgresMajor?: number | undefined;
  /** False: one that is not installed is not downloaded. */
  mayFetch?: boolean;
  known?: Known;
  /**
   * Directory with the user's own postgres and initdb; default: AURORA_PG_BINDIR, unless that has another
   * version that we serve, else the first that is found.
   */
  bindir?: string | undefined;
  /** Account to run as when we are root; default: postgres, else `nobody`. */
  user?: string | undefined;
  /** Receives a line for each step that takes long. */
  progress?: ((line: string) => void) | undefined;
}

/** Throws INSTALL_PLATFORM if this machine cannot run both a storage node and a compute. */
export function assertSupportedPlatform(): void {
  const problem = platformProblem();
  if (problem !== null) throw new DbError('INSTALL_PLATFORM', problem.reason, { hint: problem.advice });
}

const unknown: Known = () => null;

/**
 * Finds PostgreSQL, or gets it, and makes sure that the account which will run it can reach it. Throws
 * CLUSTER_NO_POSTGRES, CLUSTER_WRONG_POSTGRES (the one that was named has another major version),
 * CLUSTER_POSTGRES_FETCH, CLUSTER_PG_UNREACHABLE, CLUSTER_NO_USER.
 */
export async function findPostgres(options: FindOptions = {}): Promise<PgInstall> {
  const { known = unknown, postgresMajor: major = DEFAULT_MAJOR.postgresMajor } = options;
  const named = options.bindir ?? (await namedByVariable(major, known));
  const runAs = await chooseAccount(options.user);
  const { bindir, version } =
    named === undefined
      ? ((await firstPostgres(places(major), runAs, known, major)) ??
        (await fetchPostgres(major, runAs, options)))
      : await namedPostgres(named, known, major);
  return { bindir: runAs ? await whereReachable(bindir, runAs) : bindir, version, runAs };
}

/** The version of a new cluster that has none named: the default one, unless only a later one is installed or named. */
export async function defaultMajor({
  bindir,
  user,
}: Pick<FindOptions, 'bindir' | 'user'> = {}): Promise<Major> {
  for (const major of MAJORS.slice(MAJORS.indexOf(DEFAULT_MAJOR))) {
    try {
      await findPostgres({ postgresMajor: major.postgresMajor, bindir, user, mayFetch: false });
      return major;
    } catch (err) {
      if (!isDbError(err, 'CLUSTER_NO_POSTGRES') && !isDbError(err, 'CLUSTER_WRONG_POSTGRES')) throw err;
    }
  }
  return DEFAULT_MAJOR;
}

export function hasPostgres(bindir: string): boolean {
  return existsSync(path.join(bindir, 'postgres'));
}

/**
 * Like findPostgres(), for a volume or a compute. A version manager may have moved the programs that were named for it.
 * Another installation of that version is then used, which a start warns of, but none is downloaded.
 */
export async function postgresOf(
  of: OfMajorVersion & { readonly pgBindir: string | null; readonly runAs: string | null },
  options: Pick<FindOptions, 'known' | 'mayFetch' | 'progress'> = {},
): Promise<PgInstall> {
  const { postgresMajor } = majorOf(of);
  const { pgBindir } = of;
  const isGone = pgBindir !== null && !hasPostgres(pgBindir);
  try {
    return await findPostgres({
      ...options,
      ...(isGone ? { mayFetch: false } : { bindir: pgBindir ?? undefined }),
      postgresMajor,
      user: of.runAs ?? undefined,
    });
  } catch (err) {
    if (!isDbError(err, 'CLUSTER_NO_POSTGRES') && !isDbError(err, 'CLUSTER_WRONG_POSTGRES')) throw err;
    const message = isGone
      ? `PostgreSQL ${postgresMajor} is no longer in ${pgBindir}, and no other was found`
      : err.message;
    // Most commands that need the programs have no option for them.
    const hint = `Name the directory of its programs: aurora start --pg-bindir DIR. Or install it. ${installAdvice({ postgres: true, major: postgresMajor })}`;
    throw reworded(err, message, { hint });
  }
}

/** One variable cannot name the programs of all volumes. A directory that serves none is returned, to be reported. */
async function namedByVariable(major: number, known: Known): Promise<string | undefined> {
  const bindir = process.env['AURORA_PG_BINDIR'];
  if (bindir === undefined) return undefined;
  const version = known(path.join(bindir, 'postgres')) ?? (await versionOf(bindir).catch(() => ''));
  const found = majorWith('postgresMajor', Number.parseInt(version, 10));
  return found && found.postgresMajor !== major ? undefined : bindir;
}

async function namedPostgres(named: string, known: Known, major: number): Promise<Programs> {
  const bindir = path.resolve(named); // its programs run in other directories
  const program = path.join(bindir, 'postgres');
  const version =
    known(program) ??
    (await versionOf(bindir).catch((cause: unknown) => {
      throw noPostgres(major, program, cause);
    }));
  if (Number.parseInt(version, 10) === major) return { bindir, version };
  throw new DbError('CLUSTER_WRONG_POSTGRES', `PostgreSQL ${major} is needed, but ${bindir} has ${version}`, {
    hint: `${notYetSupported(version) ? 'That version is not supported yet. ' : ''}Name the bin directory of a PostgreSQL ${major}, with --pg-bindir or AURORA_PG_BINDIR.`,
  });
}

/** Lists the directories to search when the user has named none, the first choice first. */
async function* places(major: number): AsyncGenerator<string> {
  yield* systemDirectories(major);
  yield* keptDirs().map((dir) => environmentIn(dir, major));
}

/** Throws CLUSTER_NO_POSTGRES if there is no tool to download it with, and like makeEnvironment. */
async function fetchPostgres(
  major: number,
  runAs: RunAs | null,
  { progress, mayFetch = true }: FindOptions,
): Promise<Programs> {
  const tool = condaTool();
  if (tool === null || !mayFetch) throw noPostgres(major, null);
  const dir = await lastingDir(runAs);
  progress?.(`fetching PostgreSQL ${major} from conda-forge into ${dir}, with ${path.basename(tool)}`);
  return namedPostgres(await makeEnvironment(tool, dir, major), unknown, major);
}

function noPostgres(major: number, program: string | null, cause?: unknown): DbError {
  return new DbError(
    'CLUSTER_NO_POSTGRES',
    program === null
      ? `there is no PostgreSQL ${major} on this machine`
      : `could not run ${program}: ${errorMessage(cause)}`,
    {
      hint: `Name the directory of its programs with --pg-bindir or AURORA_PG_BINDIR, or install it. ${installAdvice({ postgres: true, major })}`,
      cause,
    },
  );
}

/** spawn() options that drop root's privileges when there are any to drop. */
export function credentials(install: PgInstall): { uid?: number; gid?: number } {
  return install.runAs ? { uid: install.runAs.uid, gid: install.runAs.gid } : {};
}

/** Sets the variables before "--", then becomes the program. */
const WITH_VARIABLES = 'while [ "$1" != -- ]; do export "$1"; shift; done; shift; exec "$@"';

/**
 * Builds the command for a server that has all groups of its account, such as Debian's ssl-cert. spawn()
 * drops them when it changes the account, so setpriv does that where there are any. `env` is set after it: it
 * may preload a library.
 */
export function serverCommand(
  install: PgInstall,
  args: readonly string[],
  env: Readonly<Record<string, string>>,
  groups = install.runAs ? otherGroups(install.runAs) : [],
): {
  file: string;
  args: readonly string[];
  options: { uid?: number; gid?: number; env: NodeJS.ProcessEnv };
} {
  const { runAs, bindir } = install;
  const file = path.join(bindir, 'postgres');
  const setpriv = groups.length > 0 ? onPath('setpriv') : null;
  if (runAs === null || setpriv === null)
    return { file, args, options: { ...credentials(install), env: { ...serverEnvironment(), ...env } } };
  const account = [`--reuid=${runAs.uid}`, `--regid=${runAs.gid}`, `--groups=${groups.join(',')}`];
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
  return {
    file: setpriv,
    args: [...account, '/bin/sh', '-c', WITH_VARIABLES, 'sh', ...variables, '--', file, ...args],
    options: { env: serverEnvironment() },
  };
}

/** Gives a path to the account that PostgreSQL runs as (nothing to do when we are not root). */
export async function giveTo(install: PgInstall, target: string): Promise<void> {
  if (install.runAs) await fs.chown(target, install.runAs.uid, install.runAs.gid);
}

/** The arguments that give `postgres` these settings. */
export function settingArguments(settings: Readonly<Record<string, string>>): string[] {
  return Object.entries(settings).flatMap(([name, value]) => ['-c', `${name}=${value}`]);
}
