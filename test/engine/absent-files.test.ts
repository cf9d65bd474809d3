import assert from 'node:assert/strict';
import { closeSync, existsSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { makeWithParents } from '../../src/base/absent-files.js';

describe('makeWithParents', () => {
  it('creates parents below an open directory, and fails once that has been deleted', function () {
    if (process.platform !== 'linux') return this.skip();
    const directory = mkdtempSync(path.join(os.tmpdir(), 'aurora-parents-'));
    const fd = openSync(directory, 'r');
    try {
      const below = `/proc/${process.pid}/fd/${fd}/a/b`;
      for (let i = 0; i < 2; i++) makeWithParents(below, 0o700);
      assert.ok(existsSync(path.join(directory, 'a/b')));
      rmSync(directory, { recursive: true });
      assert.throws(() => makeWithParents(below, 0o700), { code: 'ENOENT' });
    } finally {
      closeSync(fd);
      rmSync(directory, { recursive: true, force: true });
    }
  });
});
