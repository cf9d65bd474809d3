/** Identifies the boot, the mount, the directory and the programs of a run (HostIdentity in rule.ts). */
import { closeSync, openSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import path from 'node:path';
import { ownRelease } from '../../base/package-root.js';
import type { PgInstall } from '../../postgres/install.js';
import type { HostIdentity } from './rule.js';

/** These have a directory in sysfs for each mounted device. Its inode number is new at each mount. */
const IN_SYSFS = ['ext4', 'xfs', 'f2fs'];
/** The index of starttime in /proc/PID/stat, among the fields after the program's name. */
const START_TIME_FIELD = 19;
/** Of the maps and the list of buffers. Builds between two releases may have the same version. */
const CACHE_FORMAT = 3;

export function programsOf({ bindir, version, runAs }: PgInstall): string {
  const program = path.join(bindir, 'postgres');
  const { size, ctimeMs } = statSync(program, { throwIfNoEntry: false }) ?? {};
  return [CACHE_FORMAT, ownRelease(), version, program, size, ctimeMs, runAs?.uid ?? process.getuid?.()].join(
    ' ',
  );
}

/** `dataDir` is a real path. It is identified by its file `witness`, whose ctime no copy can set. */
export function surroundingsOf(dataDir: string, witness: string, programs: string): HostIdentity {
  return {
    boot: orNull(() => readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim()),
    mount: orNull(() => superblockOf(dataDir)) ?? orNull(() => mountOf(dataDir)),
    directory: orNull(() => {
      const { ino, ctimeNs } = statSync(path.join(dataDir, witness), { bigint: true });
      return `${dataDir} ${ino} ${ctimeNs}`;
    }),
    programs,
  };
}

/** Unsynced writes live as long as the superblock does, whichever containers come and go meanwhile. */
function superblockOf(dir: string): string | null {
  const { dev } = statSync(dir, { bigint: true });
  const [major, minor] = [(dev >> 8n) & 0xfffn, (dev & 0xffn) | ((dev >> 12n) & 0xfff00n)];
  const device = path.basename(readlinkSync(`/sys/dev/block/${major}:${minor}`));
  for (const type of IN_SYSFS) {
    const found = statSync(`/sys/fs/${type}/${device}`, { throwIfNoEntry: false });
    if (found) return `${type} ${device} ${found.ino}`;
  }
  return null;
}

/** For other file systems: the mount, in this container, which is known by the start of its first process. */
function mountOf(dir: string): string | null {
  const fd = openSync(dir, 'r');
  try {
    const id = /^mnt_id:\s*(\d+)$/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'latin1'))?.[1];
    const init = readFileSync('/proc/1/stat', 'latin1');
    const started = init.slice(init.lastIndexOf(')') + 2).split(' ')[START_TIME_FIELD];
    return id && started ? `${statSync(dir).dev} ${id} ${started}` : null;
  } finally {
    closeSync(fd);
  }
}

/** What the kernel does not tell is unknown, and the rule decides what follows from that. */
function orNull(find: () => string | null): string | null {
  try {
    return find();
  } catch (err) {
    if (typeof (err as NodeJS.ErrnoException).errno === 'number') return null;
    throw err;
  }
}
