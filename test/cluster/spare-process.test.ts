/** A compute's process that is spawned before its start. */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { spawnSpare, startDaemon } from '../../src/cluster/daemons/daemon-process.js';
import { gone } from '../../src/net/daemon/pid-file.js';

describe('a spare process', () => {
  let runDir: string;
  beforeEach(() => (runDir = mkdtempSync(path.join(os.tmpdir(), 'oa-spare-'))));
  afterEach(() => rmSync(runDir, { recursive: true, force: true }));

  it('begins even if its command has stopped waiting before it is loaded', async () => {
    const spec = { name: 'compute-a', runDir, logFile: path.join(runDir, 'a.log') };
    const drop = spawnSpare(spec);
    const { pid } = await startDaemon({ ...spec, kind: 'compute', config: {} }, 30_000, 'spawned').finally(
      drop,
    );
    assert.ok(await gone(pid, 50_000));
    // Only a process that has begun reads its configuration, and refuses this one.
    assert.match(readFileSync(spec.logFile, 'utf8'), /volumeId/);
  });
});
