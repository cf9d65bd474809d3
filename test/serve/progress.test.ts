/** A start removes only what an earlier one has left half made, and never a directory in which a daemon has run. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { assertUsable, clearUnfinished, recordProgress } from '../../src/serve/forming/progress.js';

describe('a directory that was being made', () => {
  let root: string;
  const put = (...files: string[]): void => {
    for (const file of files) {
      mkdirSync(path.dirname(path.join(root, file)), { recursive: true });
      writeFileSync(path.join(root, file), '');
    }
  };
  const left = (): string[] => readdirSync(root).sort();
  const HALF = ['run/initdb.pid', 'secret', 'storage/1/pages'];

  beforeEach(() => {
    root = mkdtempSync(path.join(os.tmpdir(), 'oa-progress-'));
    put('serve/serve.lock', 'lost+found/file');
  });
  afterEach(() => rmSync(root, { recursive: true, force: true }));

  it('is emptied if a start has recorded that it was building it', () => {
    recordProgress(root, { step: 'building' });
    put(...HALF, 'cluster.db');
    assert.equal(clearUnfinished(root), false);
    assert.deepEqual(left(), ['lost+found', 'serve']);
  });

  it('loses its temporary directory too, if the guard of that was killed with it', () => {
    put('lost+found/aurora-new-1/pgdata/PG_VERSION');
    for (const name of ['aurora-new-1', 'aurora-new-1', 'file']) {
      recordProgress(root, { step: 'building', scratch: path.join(root, 'lost+found', name) });
      clearUnfinished(root);
      assert.deepEqual(readdirSync(path.join(root, 'lost+found')), ['file']);
    }
  });

  it('is kept once a daemon has run in it', () => {
    recordProgress(root, { step: 'building' });
    put(...HALF, 'cluster.db', 'log/storage-1.log');
    assert.equal(clearUnfinished(root), true);
    rmSync(path.join(root, 'cluster.db'));
    assert.throws(() => clearUnfinished(root), { code: 'CLUSTER_NOT_EMPTY' });
    assert.ok(left().includes('storage'));
  });

  it('is refused if a person has begun it, which may have been a restore', () => {
    put(...HALF, 'cluster.db');
    assert.throws(() => clearUnfinished(root), { code: 'CLUSTER_NOT_EMPTY' });
  });

  it('is refused, and not touched, if it holds something else', () => {
    rmSync(path.join(root, 'serve'), { recursive: true });
    assertUsable(root);
    put('PG_VERSION');
    assert.throws(() => assertUsable(root), { code: 'CLUSTER_NOT_EMPTY' });
  });
});
