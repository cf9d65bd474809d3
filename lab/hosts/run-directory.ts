/** The directory that a run has on a host, and the removal of all that belongs to it. */
import { promises as fs, readdirSync, readFileSync, readlinkSync, rmdirSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { readIfThere, unlessAbsent, unlessAbsentNow } from '../../src/base/absent-files.js';
import { isAlive } from '../../src/base/daemon/pid-file.js';
import { processOf, signalTo, type KnownProcess } from '../../src/base/daemon/signals.js';
import { pollUntil } from '../../src/base/time/waiting.js';
import { defaultPoolDirectory, poolsIn } from '../../src/storage/pool-files.js';
import { hostError } from './calls.js';

/** The start of its name in the scratch directory; six random characters follow. */
export const RUN_PREFIX = 'oa-host-';
/** The file in it with the pid of the run's shell, the host's name and its boot: hosts may share a scratch directory. */
export const RUN_OWNER = 'owner';
export const BOOT_ID = '/proc/sys/kernel/random/boot_id';
/** The directory in it that stands for the root of the command's machine: copied files keep their paths below it. */
export const FILES = 'files';
/** All processes of a run inherit this variable, which names the directory. */
export const RUN_VARIABLE = 'OPENAURORA_LAB_RUN';

/** The longest temporary directory in which the paths of a cluster's sockets fit. */
const TMPDIR_BYTES_MAX = 40;
const POSTGRES_ENDS_MS = 10_000;
const KILLED_MS = 30_000;
const POLL_MS = 20;

const COPY = new RegExp(`^/(?:.*/)?${RUN_PREFIX}\\w{6}/${FILES}(?=/)`);
const shortcutOf = (run: string): string => path.join('/tmp', `${path.basename(run)}.t`);

/** Returns the path that a copied file has on the command's machine. Other paths stay as they are. */
export function originalOf(file: string): string {
  return file.replace(COPY, '');
}

/** Returns the path of a file's copy in `run`, given that of the original or of any host's copy. */
export function copyOf(run: string, file: string): string {
  return path.join(run, FILES, originalOf(file));
}

/** Makes the directory for the servers' files. If its path is too long, the one returned is a link to it. */
export async function makeTemporaryDirectory(run: string): Promise<string> {
  const directory = path.join(run, 't');
  await fs.mkdir(directory, { mode: 0o711 });
  if (Buffer.byteLength(directory) <= TMPDIR_BYTES_MAX) return directory;
  await fs.symlink(directory, shortcutOf(run));
  return shortcutOf(run);
}

function processesOf(run: string): (KnownProcess & { isPostgres: boolean })[] {
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return pids.map(Number).flatMap((pid) => {
    const found = (): ReturnType<typeof processesOf> => {
      const isPostgres = readFileSync(`/proc/${pid}/comm`, 'utf8') === 'postgres\n';
      // PostgreSQL writes its process titles over its environment, but works in its data directory.
      const known = processOf(pid);
      const isOurs =
        readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0').includes(`${RUN_VARIABLE}=${run}`) ||
        (isPostgres && readlinkSync(`/proc/${pid}/cwd`).startsWith(`${run}/`));
      return known && isOurs ? [{ ...known, isPostgres }] : [];
    };
    // It may have ended, or be another user's.
    return unlessAbsentNow(found, [], 'ESRCH', 'EACCES', 'EPERM');
  });
}

/** Ends the run's processes, and removes what they have outside its directory. Throws LAB_HOST. */
export async function endRun(run: string): Promise<void> {
  const areGone = (ofPostgres: NodeJS.Signals) => (): boolean => {
    const left = processesOf(run);
    for (const { isPostgres, ...known } of left)
      for (const signal of [isPostgres ? ofPostgres : 'SIGKILL', 'SIGCONT'] as const) signalTo(known, signal);
    return left.length === 0;
  };
  // Only a postmaster that shuts down frees its shared memory.
  const hasEnded =
    (await pollUntil(areGone('SIGQUIT'), POSTGRES_ENDS_MS, POLL_MS)) ||
    (await pollUntil(areGone('SIGKILL'), KILLED_MS, POLL_MS));
  for (const { file, owner } of unlessAbsentNow(() => poolsIn(defaultPoolDirectory()), [], 'EACCES'))
    if (owner.startsWith(`${run}/`)) rmSync(file, { force: true });
  // rmdir refuses while other clusters of the user have pools there.
  unlessAbsentNow(
    () => rmdirSync(defaultPoolDirectory()),
    undefined,
    'ENOTEMPTY',
    'EACCES',
    'EPERM',
    'ENOTDIR',
  );
  const target = unlessAbsentNow(() => readlinkSync(shortcutOf(run)), '', 'EINVAL');
  if (path.dirname(target) === run) rmSync(shortcutOf(run));
  if (!hasEnded)
    throw hostError(
      `these processes do not end: ${processesOf(run)
        .map(({ pid }) => pid)
        .join(', ')}`,
    );
}

/** Removes the directories beside `run` whose runs could not, as after a reboot. Returns their paths. */
export async function removeAbandoned(run: string): Promise<string[]> {
  const scratch = path.dirname(run);
  const removed = [];
  // A shared scratch directory may be closed to listing.
  for (const name of await unlessAbsent(fs.readdir(scratch), [], 'EACCES')) {
    if (!name.startsWith(RUN_PREFIX)) continue;
    const other = path.join(scratch, name);
    const found = await unlessAbsent(fs.lstat(other), null);
    if (!found?.isDirectory() || found.uid !== process.getuid?.()) continue;
    const [pid, host, boot] = (readIfThere(path.join(other, RUN_OWNER)) ?? '').trim().split(' ');
    const isInUse = boot === readIfThere(BOOT_ID)?.trim() && isAlive(Number(pid));
    if (host !== os.hostname() || isInUse) continue;
    await endRun(other);
    await fs.rm(other, { recursive: true, force: true });
    removed.push(other);
  }
  return removed;
}
