/** The files that a cluster keeps for a full disk. e2e/small-disk runs the commands that use them. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import path from 'node:path';
import { branchDirectory, clusterLayout } from '../../src/cluster/directory/layout.js';
import { keepSpareSpace, useSpareSpace } from '../../src/cluster/directory/spare-space.js';

describe('the spare space of a cluster', () => {
  const { statfsSync } = fs;
  let root: string;

  function pretend(disk: Partial<fs.StatsFs>): void {
    Object.assign(fs, { statfsSync: (dir: string) => ({ ...statfsSync(dir), ...disk }) });
    syncBuiltinESMExports();
  }

  before(() => (root = fs.mkdtempSync(path.join(os.tmpdir(), 'oa-spare-'))));
  after(() => {
    Object.assign(fs, { statfsSync });
    syncBuiltinESMExports();
    fs.rmSync(root, { recursive: true });
  });

  it('is given out in portions while bytes or inodes are lacking, and is made again afterwards', () => {
    const layout = clusterLayout(root);
    const count = (): number => fs.readdirSync(path.join(layout.run, 'spare-space')).length;
    fs.mkdirSync(layout.run);
    fs.writeFileSync(layout.manifest, '');
    keepSpareSpace(layout);
    useSpareSpace(layout);
    assert.equal(count(), 32);
    pretend({ bavail: 0 });
    useSpareSpace(layout);
    keepSpareSpace(layout);
    assert.equal(count(), 28);
    pretend({ files: 100, ffree: 0 });
    useSpareSpace(clusterLayout(branchDirectory(layout, randomUUID())));
    assert.equal(count(), 24);
    pretend({});
    keepSpareSpace(layout);
    assert.equal(count(), 32);
  });
});
