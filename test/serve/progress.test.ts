/** A start removes only what an earlier one has left half made, and never a directory in which a daemon has run. */
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { assertUsable, clearUnfinished, recordProgress } from '../../src/cluster/hosts/serving/progress.js';
import { useDirectory } from '../helpers/fixture.js';

describe('a directory that was being made', () => {
  const temp = useDirectory('for each test');
  const put = (...files: string[]): void => {
    for (const file of files) {
      mkdirSync(path.dirname(temp.path(file)), { recursive: true });
      writeFileSync(temp.path(file), '');
    }
  };
  const left = (): string[] => readdirSync(temp.dir).sort();
  const HALF = ['run/initdb.pid', 'secret', 'storage/1/pages'];

  beforeEach(() => {
    put('serve/serve.lock', 'lost+found/file');
  });

  it('is emptied if a start has recorded that it was building it', () => {
    recordProgress(temp.dir, { step: 'building' });
    put(...HALF, 'cluster.db');
    assert.equal(clearUnfinished(temp.dir), false);
    assert.deepEqual(left(), ['lost+found', 'serve']);
  });

  it('loses its temporary directory too, if the guard of that was killed with it', () => {
    put('lost+found/aurora-new-1/pgdata/PG_VERSION');
    for (const name of ['aurora-new-1', 'aurora-new-1', 'file']) {
      recordProgress(temp.dir, { step: 'building', scratch: temp.path('lost+found', name) });
      clearUnfinished(temp.dir);
      assert.deepEqual(readdirSync(temp.path('lost+found')), ['file']);
    }
  });

  it('is kept once a daemon has run in it', () => {
    recordProgress(temp.dir, { step: 'building' });
    put(...HALF, 'cluster.db', 'log/storage-1.log');
    assert.equal(clearUnfinished(temp.dir), true);
    rmSync(temp.path('cluster.db'));
    assert.throws(() => clearUnfinished(temp.dir), { code: 'CLUSTER_NOT_EMPTY' });
    assert.ok(left().includes('storage'));
  });

  it('is refused if a person has begun it, which may have been a restore', () => {
    put(...HALF, 'cluster.db');
    assert.throws(() => clearUnfinished(temp.dir), { code: 'CLUSTER_NOT_EMPTY' });
  });

  it('is refused, and not touched, if it holds something else', () => {
    rmSync(temp.path('serve'), { recursive: true });
    assertUsable(temp.dir);
    put('PG_VERSION');
    assert.throws(() => assertUsable(temp.dir), { code: 'CLUSTER_NOT_EMPTY' });
  });
});
