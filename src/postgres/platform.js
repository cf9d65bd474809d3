/**
 * Whether a cluster can run on this platform, and what to do if it cannot. docs/start/INSTALL.md has the same rules
 * as a table. Like machine.js, this is JavaScript with only Node's built-ins: it runs before anything is
 * installed or built.
 */
import { readFileSync } from 'node:fs';
import process from 'node:process';

/** The symbol versions that the binaries of RocksDB and SQLite need. */
const GLIBC = 'GLIBC_2.34';
const GLIBCXX = 'GLIBCXX_3.4.30';

export const CONTAINER_ADVICE = `Run it in a Linux container. In a clone of OpenAurora (see docs/start/INSTALL.md):
    docker build -f templates/container/Dockerfile -t openaurora .
    docker run -it --rm --init --entrypoint bash openaurora`;

/**
 * What is unknown is null, and is no reason to refuse.
 * @typedef {object} Platform
 * @property {string} os As process.platform.
 * @property {string} arch As process.arch.
 * @property {boolean} isMusl
 * @property {boolean | null} hasGlibc Whether the C library is recent enough.
 * @property {boolean | null} hasGlibcxx Whether the C++ library is.
 */

/** @param {string} file */
function readIfPossible(file) {
  try {
    return readFileSync(file);
  } catch {
    return null; // no /proc, or a library that was replaced while this process ran
  }
}

/** @returns {Platform} */
export function thisPlatform() {
  // The libraries that Node.js has loaded are those that its add-ons get: conda's Node.js brings its own
  // libstdc++.
  const maps = readIfPossible('/proc/self/maps')?.toString() ?? '';
  /** @type {(library: RegExp, version: string) => boolean | null} */
  const provides = (library, version) => {
    const file = library.exec(maps)?.[0];
    return file === undefined ? null : (readIfPossible(file)?.includes(`${version}\0`) ?? null);
  };
  return {
    os: process.platform,
    arch: process.arch,
    isMusl: maps.includes('/ld-musl-'),
    hasGlibc: provides(/\/.*\/libc(\.so\.6|-2\.\d+\.so)$/m, GLIBC),
    hasGlibcxx: provides(/\/.*\/libstdc\+\+\.so[.\d]*$/m, GLIBCXX),
  };
}

/**
 * Says why no cluster can run on this platform, and what to do; null if one can.
 * @param {Platform} platform
 * @returns {{ reason: string, advice: string } | null}
 */
export function platformProblem({ os, arch, isMusl, hasGlibc, hasGlibcxx } = thisPlatform()) {
  /** @type {(reason: string, advice?: string) => { reason: string, advice: string }} */
  const needs = (reason, advice = CONTAINER_ADVICE) => ({ reason: `a cluster needs ${reason}`, advice });
  if (os !== 'linux') return needs(`Linux, and this is ${{ darwin: 'macOS', win32: 'Windows' }[os] ?? os}`);
  // A container has the processor of its host.
  if (arch !== 'x64' && arch !== 'arm64')
    return needs(
      `an x64 or arm64 processor, and this Node.js is for ${arch}`,
      'Use a 64-bit Node.js on such a machine.',
    );
  if (isMusl) return needs('glibc, and this system has musl');
  if (hasGlibc === false) return needs('glibc 2.34 or later, and this system has an older one');
  if (hasGlibcxx === false)
    return needs(`the libstdc++ of GCC 12 or later (${GLIBCXX}), and this system has an older one`);
  return null;
}
