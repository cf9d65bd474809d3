/** RocksDB writes by the name of its directory, so its process must end before another directory of that name is harmed. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';

describe('a process whose page store is replaced', () => {
  let directory: string;

  beforeEach(() => void (directory = mkdtempSync(path.join(os.tmpdir(), 'aurora-moved-'))));
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  for (const [action, when] of [
    ['flush', 'before its next flush'],
    ['exit', 'before an exit closes the store'],
    ['wait', 'as soon as the kernel reports the rename'],
  ] as const)
    it(`ends ${when}`, function () {
      if (process.platform !== 'linux') return this.skip();
      this.timeout(60_000);
      const child = path.join(import.meta.dirname, 'moved-store-child.ts');
      const { signal, stderr } = spawnSync(process.execPath, ['--import', 'tsx', child, directory, action]);
      assert.deepEqual(readdirSync(path.join(directory, 'outer/node/pages')), []);
      assert.equal(signal, 'SIGKILL', String(stderr));
    });
});
