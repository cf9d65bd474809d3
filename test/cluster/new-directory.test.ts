/**
 * Creating a cluster in a directory, and undoing that: other files stay untouched, and of two processes the
 * first gets it.
 */
import assert from 'node:assert/strict';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { assertEmpty, makeDirectories, NewClusterDirectory } from '../../src/cluster/files/new-directory.js';

describe('the directory of a new cluster', () => {
  let dir: string;
  const at = (name: string): string => path.join(dir, name);

  beforeEach(() => (dir = mkdtempSync(path.join(os.tmpdir(), 'oa-folder-'))));
  afterEach(() => rmSync(dir, { recursive: true, force: true }));

  it('belongs to the first process: a second is refused, and removes nothing', () => {
    const first = NewClusterDirectory.claim(at('a/b'));
    mkdirSync(at('a/b/storage'));
    assert.throws(() => NewClusterDirectory.claim(at('a/b')), {
      code: 'CLUSTER_BUSY',
      message: `another process (PID: ${process.pid}) is creating a cluster in "${at('a/b')}"`,
    });
    assert.deepEqual(readdirSync(at('a/b')), ['run', 'storage']);
    first.complete();
    assert.throws(() => assertEmpty(at('a/b')), { code: 'CLUSTER_NOT_EMPTY' });
  });

  it('is removed with the directories above it that were made for it, and with its directories elsewhere', () => {
    mkdirSync(at('before'));
    mkdirSync(at('elsewhere'));
    const directory = NewClusterDirectory.claim(at('before/a/b'));
    directory.add(at('elsewhere'));
    writeFileSync(at('before/a/b/cluster.db'), '');
    directory.undo();
    assert.deepEqual(readdirSync(dir), ['before']);
    assert.deepEqual(readdirSync(at('before')), []);
  });

  it('stays when it was there before, as a link too, and so do the files of other programs', () => {
    mkdirSync(at('disk'));
    symlinkSync(at('disk'), at('data'));
    NewClusterDirectory.claim(at('data')).undo();
    assert.equal(readlinkSync(at('data')), at('disk'));
    assert.deepEqual(readdirSync(at('disk')), []);
    const directory = NewClusterDirectory.claim(at('new'));
    writeFileSync(at('new/notes'), 'mine');
    directory.undo();
    assert.deepEqual(readdirSync(at('new')), ['notes']);
  });

  it('is not created through a dangling link, and the link stays', () => {
    symlinkSync(at('not-mounted'), at('data'));
    for (const claim of [
      assertEmpty,
      NewClusterDirectory.claim,
      (root: string) => makeDirectories(root, 0o700),
    ])
      assert.throws(() => claim(at('data')), { code: 'CLUSTER_DIR', message: /perhaps not mounted/ });
    assert.throws(() => makeDirectories(at('data/below'), 0o700), { code: 'CLUSTER_DIR' });
    assert.equal(readlinkSync(at('data')), at('not-mounted'));
    assert.equal(existsSync(at('not-mounted')), false);
  });
});
