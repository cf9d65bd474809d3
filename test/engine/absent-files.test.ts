import assert from 'node:assert/strict';
import { closeSync, existsSync, openSync, rmSync } from 'node:fs';
import { makeWithParents } from '../../src/base/absent-files.js';
import { useDirectory } from '../helpers/fixture.js';

describe('makeWithParents', () => {
  const temp = useDirectory('for each test');

  it('creates parents below an open directory, and fails once that has been deleted', function () {
    if (process.platform !== 'linux') return this.skip();
    const fd = openSync(temp.dir, 'r');
    try {
      const below = `/proc/${process.pid}/fd/${fd}/a/b`;
      for (let i = 0; i < 2; i++) makeWithParents(below, 0o700);
      assert.ok(existsSync(temp.path('a/b')));
      rmSync(temp.dir, { recursive: true });
      assert.throws(() => makeWithParents(below, 0o700), { code: 'ENOENT' });
    } finally {
      closeSync(fd);
    }
  });
});
