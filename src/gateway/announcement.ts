/**
 * The file with which a gateway for all branches tells the programs of its cluster where clients reach it. While it
 * runs, the URLs of branches lead there.
 */
import { existsSync, readdirSync, realpathSync } from 'node:fs';
import path from 'node:path';
import { jsonOrNull, makeSubdirectory, readIfThere, removeFile } from '../base/absent-files.js';
import { replaceFileNow } from '../base/replace-file.js';
import { runsWith } from '../base/daemon/pid-file.js';

export interface Announcement {
  /** The address that it listens on, and its port for writers. */
  readonly listen: { readonly host: string; readonly port: number };
  /** Its --advertise. */
  readonly advertise: { readonly host: string; readonly port: number } | null;
  readonly domain: string | null;
  readonly hasSqlPort: boolean;
}

interface Stored extends Announcement {
  readonly pid: number;
  /** Its last argument as the system shows it, because pids are reused. */
  readonly argument: string;
  /** A copy of the cluster's directory must not hand out the original's gateway. */
  readonly runDir: string;
  readonly sinceMs: number;
}

const FILE_NAME = /^branches-gateway-.*\.json$/;

/** Returns the function that withdraws it. Throws the file system's error. */
export function announce(runDir: string, announcement: Announcement): () => void {
  const { host, port } = announcement.listen;
  const file = path.join(runDir, `branches-gateway-${encodeURIComponent(host)}-${port}.json`);
  makeSubdirectory(runDir, 0o700);
  const stored: Stored = {
    ...announcement,
    pid: process.pid,
    argument: readIfThere('/proc/self/cmdline')?.split('\0').at(-2) ?? '',
    runDir: realpathSync(runDir),
    sinceMs: Date.now(),
  };
  replaceFileNow(file, JSON.stringify(stored), { isDurable: false });
  return () => removeFile(file);
}

/** Lists the gateways that run: those with an SQL port first, and then the oldest first. */
export function announcedGateways(runDir: string): Announcement[] {
  return (existsSync(runDir) ? readdirSync(runDir) : [])
    .filter((name) => FILE_NAME.test(name))
    .flatMap((name) => read(path.join(runDir, name)) ?? [])
    .filter(
      (one) => one.runDir === realpathSync(runDir) && runsWith(one.pid, (word) => word === one.argument),
    )
    .sort((a, b) => Number(b.hasSqlPort) - Number(a.hasSqlPort) || a.sinceMs - b.sinceMs);
}

const read = (file: string): Stored | null => jsonOrNull(readIfThere(file));
