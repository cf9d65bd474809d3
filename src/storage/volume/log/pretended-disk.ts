/**
 * The disk under a storage node's WAL, simulated according to the lab's switches (engine/lab/switches.ts).
 */
import { nodeFs, type LogFs } from '../../../engine/log/index.js';
import type { StorageSwitches } from '../../../engine/lab/switches.js';
import { DelayLine } from '../../../base/time/delay-line.js';

const ZEROS = Buffer.alloc(1024 * 1024);

/** `fileBytes`: the size that a WAL file grows to. */
export function logDisk({ syncUs, logInPlace }: StorageSwitches, fileBytes: number): LogFs {
  const disk = { ...nodeFs };
  if (syncUs !== null) {
    const line = new DelayLine(syncUs);
    disk.datasync = () => line.wait();
    disk.syncDir = () => line.wait();
  }
  if (logInPlace)
    disk.open = async (path, flags) => {
      const fd = await nodeFs.open(path, flags);
      if (flags === 'wx+' && path.endsWith('.log')) await fill(fd, fileBytes);
      return fd;
    };
  return disk;
}

/** Recovery treats zeros after the last write as an unused tail. */
async function fill(fd: number, bytes: number): Promise<void> {
  for (let at = 0; at < bytes; at += ZEROS.length) {
    const part = ZEROS.subarray(0, Math.min(ZEROS.length, bytes - at));
    if ((await nodeFs.writev(fd, [part], at)) < part.length) throw new Error('short write to a WAL file');
  }
  await nodeFs.datasync(fd);
}
