/**
 * RocksDB on a disk without a free byte: it refuses to write, keeps reading, loses nothing that was flushed, and writes again
 * once it is opened again.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { LOADER } from '../../helpers/loader.js';
import { SmallDisk } from '../../helpers/small-disk.js';
import { useDirectory } from '../../helpers/fixture.js';

describe('the page store on a full disk', function () {
  this.timeout(120_000);
  const temp = useDirectory('for each test');

  it('refuses writes, still reads, and continues after it was reopened', async () => {
    const dir = temp.path('disk');
    mkdirSync(dir);
    const disk = await SmallDisk.create(dir, temp.dir, 64);
    const program = path.join(import.meta.dirname, '../../helpers/full-store.ts');
    const child = spawn(process.execPath, [...LOADER, program, path.join(dir, 'pages')], {
      stdio: ['pipe', 'pipe', 'inherit'],
      env: { ...process.env, ...disk.environment },
    });
    try {
      const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
      const next = async (): Promise<string> => ((await lines.next()).value as string | undefined) ?? 'ended';
      assert.equal(await next(), 'ready');
      disk.fill();
      child.stdin.write('fill\n');
      assert.equal(await next(), 'full');
      disk.empty();
      child.stdin.write('empty\n');
      assert.match(await next(), /^whole \d+ space NODE_DISK_FULL$/);
    } finally {
      if (child.exitCode === null) {
        child.kill('SIGKILL');
        await once(child, 'exit');
      }
      disk.destroy();
    }
  });
});
