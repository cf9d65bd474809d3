/**
 * The programs that a compute needs on this machine: where they may be, and the command that installs the
 * missing ones. This is JavaScript with only Node's built-ins, because bin/set-up.js runs it before
 * anything is installed or built.
 */
import { spawnSync } from 'node:child_process';
import { accessSync, constants, existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import process from 'node:process';
import { CONTAINER_ADVICE, thisPlatform } from './platform.js';

/** DEFAULT_MAJOR of the engine, which cannot be imported before the build. */
const MAJOR = 18;
/** The later ones of its MAJORS, which a new cluster gets where only they are installed. */
const LATER_MAJORS = [19];
/**
 * Names the link, in a cache directory, to the environment from conda-forge.
 * @param {number} major
 */
export const environmentLink = (major) => `postgres-${major}`;
/** Root's cache directories, in order of preference. */
export const ROOT_CACHES = ['/var/cache/openaurora', path.join(os.tmpdir(), 'openaurora-cache')];
/**
 * Directories where packages put PostgreSQL's programs when they do not put them on PATH.
 * @param {number} major
 */
const usualDirectories = (major) => [
  `/usr/lib/postgresql/${major}/bin`, // Debian, and apt.postgresql.org
  `/usr/pgsql-${major}/bin`, // the RPMs of PostgreSQL's makers
  ...['/home/linuxbrew/.linuxbrew', '/opt/homebrew', '/usr/local'].map(
    (brew) => `${brew}/opt/postgresql@${major}/bin`,
  ),
];

/** Names the cache directory of an account other than root. A system account may have no home to put it in. */
export function userCache() {
  return ownDirectory('XDG_CACHE_HOME', '.cache') ?? homelessCache();
}

/** Names the directory for such an account's files that no cleaner should delete; null: it can have none. */
export function userData() {
  return ownDirectory('XDG_DATA_HOME', '.local/share');
}

/**
 * @param {string} variable
 * @param {string} inHome
 */
function ownDirectory(variable, inHome) {
  const given = process.env[variable];
  if (given) return path.resolve(given, 'openaurora');
  try {
    const usual = path.join(os.homedir(), inHome, 'openaurora');
    let existing = usual;
    while (!existsSync(existing)) existing = path.dirname(existing);
    if (existing !== usual) accessSync(existing, constants.W_OK);
    return usual;
  } catch {
    return null;
  }
}

export function homelessCache() {
  return path.join(os.tmpdir(), `openaurora-cache-${process.getuid?.()}`);
}

/**
 * Checks a cache directory's owner: every account may make a directory in the temporary one, and programs in a cache are run.
 * @param {string} dir
 */
export function isOurs(dir) {
  const { uid } = statSync(dir, { throwIfNoEntry: false }) ?? {};
  return uid === 0 || (uid !== undefined && uid === process.getuid?.());
}

/** Lists the existing directories that may have fetched or compiled programs. Root's serves all accounts. */
export function keptDirs() {
  if (process.getuid?.() === 0) return ROOT_CACHES.filter(isOurs);
  return [userData() ?? [], userCache(), ROOT_CACHES.slice(0, 1)].flat().filter(isOurs);
}

/**
 * Names the directory of the programs in the environment that was made in `dir`.
 * @param {string} dir
 */
export function environmentIn(dir, major = MAJOR) {
  return path.join(dir, environmentLink(major), 'bin');
}

/** Lists the directories where a PostgreSQL of the system, or of an active environment, can be. */
export function systemDirectories(major = MAJOR) {
  return [...directoriesOnPath(), ...usualDirectories(major)];
}

/** A relative directory depends on the working directory, and is no installation. */
function directoriesOnPath() {
  return (process.env['PATH'] ?? '').split(path.delimiter).filter((directory) => path.isAbsolute(directory));
}

/**
 * Finds the program of this name that a shell would run; null: there is no such program.
 * @param {string} name
 */
export function onPath(name) {
  return (
    directoriesOnPath()
      .map((directory) => path.join(directory, name))
      .find(isProgram) ?? null
  );
}

/** @param {string} file */
export function isProgram(file) {
  try {
    accessSync(file, constants.X_OK);
    return statSync(file).isFile();
  } catch {
    return false; // missing, or may not be run: that is the answer
  }
}

/** Finds the program that makes conda environments here; null: there is no such program. */
export function condaTool() {
  return ['micromamba', 'mamba', 'conda'].map(onPath).find((tool) => tool !== null) ?? null;
}

/**
 * Finds the directory of an installed PostgreSQL that a new cluster would use, and fetches or copies nothing; null: there
 * is no such directory.
 */
export function installedPostgres() {
  return (
    [MAJOR, ...LATER_MAJORS]
      .values()
      .map(installedMajor)
      .find((bindir) => bindir !== null) ?? null
  );
}

/** @param {number} major */
function installedMajor(major) {
  const named = process.env['AURORA_PG_BINDIR'];
  for (const directory of named === undefined
    ? [...systemDirectories(major), ...keptDirs().map((dir) => environmentIn(dir, major))]
    : [named]) {
    const program = path.join(directory, 'postgres');
    if (!isProgram(program)) continue;
    const { stdout } = spawnSync(program, ['--version'], { encoding: 'utf8' });
    if (!new RegExp(`PostgreSQL\\) ${major}(?!\\d)`).test(stdout ?? '')) continue;
    // A link on PATH leads to where the other programs are.
    const bindir = [directory, path.dirname(realpathSync(program))].find((one) =>
      isProgram(path.join(one, 'initdb')),
    );
    if (bindir !== undefined) return bindir;
  }
  return null;
}

/** Tells whether such a PostgreSQL is neither installed nor named, and cannot be fetched from conda-forge. */
export function lacksPostgres() {
  return (
    process.env['AURORA_PG_BINDIR'] === undefined && condaTool() === null && installedPostgres() === null
  );
}

/** Returns the command that compiles C, split into words. */
export function compilerCommand() {
  return (process.env['CC'] || 'cc').trim().split(/\s+/);
}

/**
 * Says why no C program can be compiled here; null: one can. Distributions pack the headers apart from the
 * compiler.
 */
export function compilerProblem() {
  const [program = 'cc', ...args] = compilerCommand();
  const { error, status } = spawnSync(program, [...args, '-E', '-x', 'c', '-'], {
    input: '#include <stdio.h>\n',
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  if (status === 0) return null;
  return error && status === null
    ? `no C compiler: "${program}" was not found`
    : `the C compiler "${program}" does not work, or lacks the headers of the C library`;
}

/**
 * @typedef {object} System
 * @property {Record<string, string>} release The variables of /etc/os-release; ID is "macos" there.
 * @property {string} arch As process.arch.
 * @property {string | null} sudo The prefix of commands that need root: "" for root; null: this account has no sudo.
 * @property {boolean} hasBrew
 * @property {string[]} lacks Those of DOWNLOAD_TOOLS that are not installed.
 */

/**
 * The programs that download and unpack micromamba. Minimal systems lack them; their packages have these
 * names.
 */
const DOWNLOAD_TOOLS = ['curl', 'tar', 'bzip2'];

/** @returns {System} */
export function thisSystem() {
  const file = ['/etc/os-release', '/usr/lib/os-release'].find((one) => existsSync(one));
  const other = process.platform === 'darwin' ? 'ID=macos' : '';
  return {
    release: parseRelease(file === undefined ? other : readFileSync(file, 'utf8')),
    arch: process.arch,
    sudo: process.getuid?.() === 0 ? '' : onPath('sudo') && 'sudo ',
    hasBrew: onPath('brew') !== null,
    lacks: DOWNLOAD_TOOLS.filter((name) => onPath(name) === null),
  };
}

/**
 * @param {string} text
 * @returns {Record<string, string>}
 */
export function parseRelease(text) {
  return Object.fromEntries(
    [...text.matchAll(/^(\w+)=(["']?)(.*)\2$/gm)].map(([, name, , value]) => [name, value]),
  );
}

const RPMS = 'https://download.postgresql.org/pub/repos/yum/reporpms';
/** @param {number} major */
const rpmServer = (major) => `dnf install -y postgresql${major}-server postgresql${major}-contrib`;

/**
 * The commands, all for root, by ID and ID_LIKE of os-release. `prepare` comes before the others.
 * `install` takes names of packages, such as those of `compiler`. `postgres` uses the
 * repositories of PostgreSQL's makers, and returns null for a release that those do not serve.
 * @type {{
 *   ids: string[], prepare?: string, install: string, compiler: string,
 *   postgres?: (release: Record<string, string>, machine: string, major: number) => string[] | null
 * }[]}
 */
const FAMILIES = [
  {
    ids: ['debian', 'ubuntu'],
    prepare: 'apt-get update',
    install: 'apt-get install -y',
    compiler: 'gcc libc6-dev',
    postgres({ ID, VERSION_CODENAME, UBUNTU_CODENAME, DEBIAN_CODENAME }, _machine, major) {
      // A derived distribution has code names of its own.
      const codename = UBUNTU_CODENAME ?? DEBIAN_CODENAME ?? (ID === 'debian' ? VERSION_CODENAME : undefined);
      if (!codename) return null;
      return [
        'apt-get install -y postgresql-common ca-certificates gnupg',
        `/usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y ${codename}`,
        `apt-get install -y postgresql-${major}`,
      ];
    },
  },
  {
    ids: ['rhel', 'centos', 'ol', 'fedora'],
    install: 'dnf install -y',
    compiler: 'gcc',
    postgres({ ID, VERSION_ID = '', PLATFORM_ID = '' }, machine, major) {
      if (ID === 'fedora')
        return [
          `dnf install -y ${RPMS}/F-${VERSION_ID}-${machine}/pgdg-fedora-repo-latest.noarch.rpm`,
          rpmServer(major),
        ];
      const version = /^platform:el(\d+)$/.exec(PLATFORM_ID)?.[1];
      if (version === undefined) return null;
      return [
        `dnf install -y ${RPMS}/EL-${version}-${machine}/pgdg-redhat-repo-latest.noarch.rpm`,
        // The distribution's module would hide these packages.
        ...(version === '8' ? ['dnf -qy module disable postgresql'] : []),
        rpmServer(major),
      ];
    },
  },
  { ids: ['suse'], install: 'zypper install -y', compiler: 'gcc' },
  {
    ids: ['arch'],
    install: 'pacman -S --needed --noconfirm',
    compiler: 'gcc',
  },
];

/**
 * @typedef {{ postgres?: boolean, major?: number, compiler?: boolean, sysbench?: boolean }} Missing
 */

/**
 * Builds one line for a shell that installs what is missing; null: no command for a compiler is known on this system.
 * Without packages of PostgreSQL's makers, or without root, the way to PostgreSQL is Homebrew or micromamba.
 * @param {Missing} missing
 * @param {System} system
 */
export function installCommand(
  { postgres, major = MAJOR, compiler, sysbench },
  { release, arch, sudo, hasBrew, lacks } = thisSystem(),
) {
  const ids = `${release['ID']} ${release['ID_LIKE']}`.split(' ');
  const family = FAMILIES.find((one) => one.ids.some((id) => ids.includes(id)));
  const isArm = arch === 'arm64';
  const packages =
    postgres && sudo !== null ? family?.postgres?.(release, isArm ? 'aarch64' : 'x86_64', major) : null;
  const usesBrew = hasBrew || ids.includes('macos');
  const tools = [
    ...(compiler && family ? [family.compiler] : []),
    ...(sysbench && family ? ['sysbench'] : []),
    ...(postgres && !packages && !usesBrew ? lacks : []),
  ];
  const asRoot = [
    ...(family && tools.length > 0 ? [`${family.install} ${tools.join(' ')}`] : []),
    ...(packages ?? []),
  ];
  if (asRoot.length > 0 && family?.prepare) asRoot.unshift(family.prepare);
  const steps = asRoot.map((step) => `${sudo ?? ''}${step}`);
  if (sudo === null && steps.length > 0) steps.splice(0, Infinity, `su -c '${asRoot.join(' && ')}'`);
  if (postgres && !packages)
    steps.push(
      ...(usesBrew
        ? [`brew install postgresql@${major}`]
        : [
            'mkdir -p ~/.local',
            `curl -fsSL https://micro.mamba.pm/api/micromamba/linux-${isArm ? 'aarch64' : '64'}/latest | tar -xj -C ~/.local bin/micromamba`,
            'export PATH="$HOME/.local/bin:$PATH"',
          ]),
    );
  return steps.length > 0 ? steps.join(' && ') : null;
}

/**
 * Ends a hint with installCommand(), on a line of its own so that it can be pasted.
 * @param {Missing} missing
 */
export function installAdvice(missing) {
  // No package helps there: computes need glibc, as do the programs from conda-forge.
  if (thisPlatform().isMusl) return CONTAINER_ADVICE;
  const command = installCommand(missing);
  if (command === null) return "Your system's packages have gcc and the headers of the C library.";
  const port = /apt-get install -y postgresql-\d/.test(command)
    ? ' (the package starts a server of its own on port 5432: give "aurora initdb" another with -p)'
    : '';
  return `Run this, then try again${port}:\n    ${command}`;
}
