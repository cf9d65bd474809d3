/** No signal reaches a process that has merely got the pid of one of ours. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { gone } from '../../src/base/daemon/pid-file.js';
import { processOf, signalGroup, signalOrphans, signalTo } from '../../src/base/daemon/signals.js';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));

describe('signals', () => {
  for (const send of [signalTo, signalGroup])
    it(`${send.name}() spares a later process with the same pid, and nobody waits for that`, async () => {
      const child = spawn('sleep', ['600'], { detached: true });
      const exited = once(child, 'exit');
      const known = processOf(child.pid)!;
      const earlier = { ...known, startTime: String(Number(known.startTime) - 1) };
      send(earlier, 'SIGKILL');
      signalOrphans(known.pid, 'SIGKILL');
      const waits = [await gone(earlier, 0), await gone(known, 0)];
      send(known, 'SIGTERM');
      assert.deepEqual(await exited, [null, 'SIGTERM']);
      assert.deepEqual(waits, [true, false]);
    });

  it('a process is known by the time at which it started', () => {
    const [uptime] = readFileSync('/proc/uptime', 'utf8').split(' ');
    const ticks = Number(processOf(process.pid)!.startTime);
    assert.ok(ticks > 0 && ticks <= Math.ceil(Number(uptime) * 100), `${ticks} ticks after ${uptime} s`);
  });

  it('are sent to other processes only where their identity is checked', () => {
    // Not these: a signal to the process itself or its group, and the signal 0, which only asks.
    const sends = /(process\.|[^.\w])kill\((?!\)|process\.pid,|0,|\w+, 0\)|\w+: |0\))/;
    const files = globSync('{src,commands,lab,bin,bench}/**/*.{ts,js,c}', { cwd: ROOT });
    assert.deepEqual(files.filter((file) => sends.test(readFileSync(ROOT + file, 'utf8'))).sort(), [
      'src/base/daemon/signals.ts',
      'src/preload/activator/process.c',
      // It first asks the postmaster's own pipe whether that is alive.
      'src/preload/base/lost.c',
    ]);
  });
});
