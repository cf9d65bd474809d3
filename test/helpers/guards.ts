/** Shows that a test reaches the guard that it was written for (src/base/guards.ts), and not an earlier one. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';

/**
 * Call it in a suite, before the hooks that start daemons. The result asserts that a guard was reached since the
 * present test began.
 */
export function watchGuards(): (name: string) => void {
  let file: string;
  before(() => {
    process.env['OA_TEST_GUARDS'] = file = path.join(os.tmpdir(), `oa-guards-${randomUUID()}`);
  });
  beforeEach(() => writeFileSync(file, ''));
  after(() => {
    delete process.env['OA_TEST_GUARDS'];
    rmSync(file, { force: true });
  });
  return (name) =>
    assert.ok(readFileSync(file, 'utf8').split('\n').includes(name), `the guard "${name}" was not reached`);
}
