/** RocksDB writes by the name of its directory, so its process must end before another directory of that name is harmed. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { useDirectory } from '../helpers/fixture.js';

describe('a process whose page store is replaced', () => {
  const temp = useDirectory('for each test');

  for (const [action, when] of [
    ['flush', 'before its next flush'],
    ['exit', 'before an exit closes the store'],
    ['wait', 'as soon as the kernel reports the rename'],
  ] as const)
    it(`ends ${when}`, function () {
      if (process.platform !== 'linux') return this.skip();
      this.timeout(60_000);
      const child = path.join(import.meta.dirname, 'moved-store-child.ts');
      const { signal, stderr } = spawnSync(process.execPath, ['--import', 'tsx', child, temp.dir, action]);
      assert.deepEqual(readdirSync(temp.path('outer/node/pages')), []);
      assert.equal(signal, 'SIGKILL', String(stderr));
    });
});
