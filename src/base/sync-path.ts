/** Makes a file's contents durable, or the names in a directory. */
import { closeSync, fsyncSync, openSync, promises as fs } from 'node:fs';

export async function syncPath(file: string): Promise<void> {
  const handle = await fs.open(file, 'r');
  await handle.sync().finally(() => handle.close());
}

/** Blocks the thread until the disk has answered. */
export function syncPathNow(file: string): void {
  const fd = openSync(file, 'r');
  try {
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}
