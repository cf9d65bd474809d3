/** A daemon's process that is spawned before its start. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { startDaemon, withSpares } from '../../src/cluster/daemons/daemon-process.js';
import { clusterLayout, daemonLogFile } from '../../src/cluster/directory/layout.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { childrenOf } from '../../lab/servers/processor-time.js';

describe('a spare process', () => {
  let root: string;
  beforeEach(() => {
    root = mkdtempSync(path.join(os.tmpdir(), 'oa-spare-'));
    mkdirSync(clusterLayout(root).run);
  });
  afterEach(() => rmSync(root, { recursive: true, force: true }));

  // The command line of a process is empty while its shell starts the program, so it cannot tell a spare.
  let others: number[];
  beforeEach(() => void (others = childrenOf(process.pid)));
  const spares = (): number[] => childrenOf(process.pid).filter((pid) => !others.includes(pid));

  for (const kind of ['compute', 'storage'] as const) {
    const name = `${kind}-a`;

    it(`begins even if its command has stopped waiting before it is loaded: ${kind}`, async () => {
      const layout = clusterLayout(root);
      const spec = { kind, name, runDir: layout.run, logFile: daemonLogFile(layout, name), config: {} };
      const pid = await withSpares(root, [name], async () => {
        const before = spares();
        const started = await startDaemon(spec, 30_000, 'spawned');
        assert.deepEqual([started.pid], before);
        return started.pid;
      });
      assert.ok(await gone(pid, 50_000));
      // Only a process that has begun reads its configuration, and refuses this one.
      assert.match(readFileSync(spec.logFile, 'utf8'), /volumeId/);
    });

    it(`is spawned once, and ended if the work fails before its start: ${kind}`, async () => {
      let pids: number[] = [];
      const work = (): Promise<never> => ((pids = spares()), Promise.reject(new Error('refused')));
      await assert.rejects(
        withSpares(root, [name], () => withSpares(root, [name], work)),
        /refused/,
      );
      assert.equal(pids.length, 1);
      assert.ok(await gone(pids[0]!, 50_000));
      assert.equal(readFileSync(daemonLogFile(clusterLayout(root), name), 'utf8'), '');
    });
  }
});
