/** Both bindings keep the same contract, and a store moves between hosts with different ones. This process has nxtedition. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { renameSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { LOADER } from '../../helpers/loader.js';
import { isDbError } from '../../../src/engine/errors.js';
import type { BindingName } from '../../../src/engine/pages/rocksdb/binding.js';
import { loadNxtedition } from '../../../src/engine/pages/rocksdb/nxtedition.js';
import {
  fill,
  inChild,
  key,
  needBothBindings,
  numbers,
  rethrow,
  scratchForEach,
  SIZES,
  writeAndBeKilled,
} from './bindings.js';

describe('harper beside nxtedition', function () {
  this.timeout(240_000);
  needBothBindings();
  const scratch = scratchForEach();
  const read = (binding: BindingName): unknown => {
    const { status, stdout, stderr } = inChild('read', scratch.dir, binding);
    assert.equal(status, 0, stderr);
    return JSON.parse(stdout);
  };

  it('passes the tests of the contract, and those of disk space', () => {
    const mocha = createRequire(import.meta.url).resolve('mocha/bin/mocha.js');
    const files = ['contract.test.ts', '../pages/full-disk.test.ts', '../pages/space-returned.test.ts'].map(
      (file) => path.join(import.meta.dirname, file),
    );
    const { status, stdout, stderr } = spawnSync(
      process.execPath,
      [...LOADER, mocha, '--no-config', '--timeout=60000', '--fail-zero', '--forbid-pending', ...files],
      {
        cwd: path.resolve(import.meta.dirname, '../../..'),
        env: { ...process.env, AURORA_ROCKSDB: 'harper' },
        encoding: 'utf8',
      },
    );
    assert.equal(status, 0, stdout + stderr);
  });

  it("reads nxtedition's tables, range tombstones and WAL, and keeps the store when it comes back", async () => {
    const db = await scratch.open();
    fill(db, 10_000, 20_000);
    await db.openAgain(null);
    db.deleteRange(key(10_100), key(19_900), rethrow);
    await db.close();
    const theirs = [...numbers(10_000, 10_100), ...numbers(19_900, 20_000)];
    const rows = [...writeAndBeKilled(scratch.dir, 'nxtedition'), ...theirs];
    assert.deepEqual(read('harper'), { binding: 'harper', rows });
    writeAndBeKilled(scratch.dir, 'harper');
    assert.deepEqual(read('nxtedition'), { binding: 'harper', rows });
  });

  it('finds its store after a crash while it forced RocksDB to close', () => {
    const rows = writeAndBeKilled(scratch.dir, 'harper');
    renameSync(scratch.dir, `${scratch.dir}.closing`);
    assert.deepEqual(read('nxtedition'), { binding: 'harper', rows });
  });

  it('leaves a store that nxtedition refuses, also in earlier releases, and does not treat as damaged', async () => {
    const rows = writeAndBeKilled(scratch.dir, 'harper');
    await assert.rejects(
      scratch.open(),
      (err) => isDbError(err, 'NODE_STORE_OPEN') && /AURORA_ROCKSDB=harper/.test(err.hint!),
    );
    await assert.rejects(
      loadNxtedition().open(scratch.dir, { ...SIZES, onError: assert.ifError }),
      /^Error: Invalid argument: Column families not opened: needs-a-later-release-of-openaurora$/,
    );
    assert.deepEqual(read('harper'), { binding: 'harper', rows });
  });
});
